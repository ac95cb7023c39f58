//! Programs and settings of the last release keep working, and the stored data of every release
//! opens whole.

mod access_policy;
mod breaks;
mod data;
mod feature_level_10;
mod feature_level_2;
mod feature_level_4;
mod feature_level_5;
mod feature_level_6;
mod feature_level_7;
mod feature_level_8;
mod feature_level_9;
mod format_2;
mod format_3;
mod lists;
mod passing_states;
mod protos;
mod references;
mod releases;
mod tasks;
mod transactions;
mod upgrade;
mod with_bucket;
