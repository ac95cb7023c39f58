//! What people type into a terminal and read on it: amounts with their units, counts, mistyped
//! names, tables and progress bars.

mod amount;
mod near_names;
mod progress;
mod quantity;
mod table;
mod visible;

pub use amount::{Size, Time};
pub use near_names::{is_slip, near_names};
pub use progress::Progress;
pub use quantity::{
    PartitionCount, counted, human_bytes, parse_at_least_one, parse_count, parse_digits,
    parse_partition,
};
pub use table::{Summary, Table, section};
pub use visible::visible;
