//! What each kind of step does. Every module has functions that make its nodes for the graph.
//!
//! A table travels between steps as events with the value `Option<V>`, where `None` deletes.

pub(crate) mod calls;
pub(crate) mod expiry;
pub(crate) mod fold;
pub(crate) mod foreign_key;
pub(crate) mod join;
pub(crate) mod lookup;
pub(crate) mod moved;
pub(crate) mod pattern;
pub(crate) mod process;
pub(crate) mod regroup;
pub(crate) mod reorder;
mod row_times;
pub(crate) mod sink;
pub(crate) mod source;
pub(crate) mod stateless;
pub(crate) mod suppress;
pub(crate) mod table_join;
mod time_order;
pub(crate) mod versioned;
mod versions;
pub(crate) mod window;

/// The output with a step's results.
pub(crate) const RESULTS: usize = 0;
/// The output with its late events.
pub(crate) const LATE: usize = 1;
