//! The commands of `highwater` that administer a cluster, and what all commands share.
//!
//! `command` has one file for each command, all of one shape: `Options` that clap fills, `run` that
//! talks to the broker, and how its answer looks as text and as JSON. What they share is in modules
//! that do no input or output of their own, and in `context`, which knows whom to ask and where to
//! answer. The shapes of the JSON outputs are a promise to programs: docs/reference/json.md lists
//! them.
//!
//! This crate is not optimised. Work that is done for each record belongs in another one.

pub mod broker_address;
mod bulk;
mod certificates;
mod command;
mod completer;
mod config_value;
mod confirm;
pub mod context;
mod dead_record;
mod diagnosis_table;
pub mod embedded;
pub mod exit_status;
pub mod explain;
pub mod failure;
pub mod group_names;
pub mod interrupts;
mod json_object;
pub mod last_records;
pub mod login_options;
pub mod offset_spec;
pub mod output_pipe;
pub mod ownership;
pub mod pair;
mod partition_growth;
pub mod positions;
pub mod profile;
mod retention_change;
pub mod schema_json;
mod selection;
mod text_file;
pub mod tls_options;
pub mod topic_names;
mod view;
mod wrong_port;

pub use command::profile::completer as profile_completer;
pub use command::{Command, dead_letters};
