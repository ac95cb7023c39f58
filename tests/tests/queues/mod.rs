//! Queues as a program sees them, with the client crate and a broker in one process.

mod bad_input;
mod dead_letters;
mod log;
mod retries;
pub(crate) mod stage;
mod timing;
mod workers;
