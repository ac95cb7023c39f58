//! Tests of the whole mirror, between clusters in memory.

mod faults;
mod histories;
