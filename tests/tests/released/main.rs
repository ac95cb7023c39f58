//! What was released keeps working: programs, settings and data. Each release adds what it brought;
//! nothing is ever taken away or changed here to make a test pass.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod access_policy;
mod api;
mod breaks;
mod client;
mod data;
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
