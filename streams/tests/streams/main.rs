//! Apps as their authors see them: in the test driver, and on brokers.

#![allow(clippy::unwrap_used)]

mod brokers;
mod fixture;
mod joins;
mod mistakes;
mod patterns;
mod pictures;
mod tables;
mod time;
