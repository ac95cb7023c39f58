//! What people type into a terminal and read on it: amounts with their units, counts, tables and
//! progress bars.

mod amount;
mod progress;
mod quantity;
mod table;
mod visible;

pub use amount::{Size, Time};
pub use progress::Progress;
pub use quantity::{
    PartitionCount, counted, human_bytes, parse_at_least_one, parse_count, parse_digits,
    parse_partition,
};
pub use table::{Summary, Table, section};
pub use visible::visible;
