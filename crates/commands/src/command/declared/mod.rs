//! `highwater diff` and `highwater apply`: topics as files say them.
//!
//! [`mod@file`] parses the declarations, [`plan`] computes the steps from the current state to
//! them, and [`report`] formats the steps; none of these does I/O. [`survey`] reads the cluster's
//! state and validates the steps; only [`apply`] executes them.

pub(crate) mod apply;
pub(crate) mod diff;
mod file;
mod plan;
mod report;
mod request;
mod sources;
mod survey;
