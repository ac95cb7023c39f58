//! What each kind of step does. Every module has functions that make its nodes for the graph.
//!
//! A table travels between steps as events with the value `Option<V>`, where `None` deletes.

pub(crate) mod calls;
pub(crate) mod deduplicate;
pub(crate) mod expiry;
pub(crate) mod fold;
pub(crate) mod foreign_key;
mod held;
pub(crate) mod join;
pub(crate) mod latest;
pub(crate) mod lookup;
pub(crate) mod moved;
pub(crate) mod pattern;
pub(crate) mod process;
pub(crate) mod regroup;
mod row_times;
pub(crate) mod sink;
pub(crate) mod sort_by_time;
pub(crate) mod source;
pub(crate) mod stateless;
pub(crate) mod stored_rows;
pub(crate) mod suppress;
pub(crate) mod table_join;
mod version_1;
pub(crate) mod versioned;
mod versions;
pub(crate) mod window;

/// The output with a step's results.
pub(crate) const RESULTS: usize = 0;
/// The output with its late events.
pub(crate) const LATE: usize = 1;

/// What an operator with two inputs puts before the paths of its results. A sorter releases the
/// right input first.
const RIGHT: u8 = 0;
const LEFT: u8 = 1;
