//! Harness of the whole-system tests of Highwater: real processes, faults, checkers.
//!
//! A test starts a broker as a process of its own ([`process`]), puts load on it ([`workload`]),
//! does something terrible to it, and lets the checker decide whether the clients saw anything that
//! must not be:
//!
//! Several brokers are a [`cluster`], whose brokers reach each other through a [`network`] that a
//! test can cut.
//!
//! - [`stamp`]: records that carry their own writer, sequence and partition.
//! - [`history`]: every client's requests and answers, in real-time order.
//! - [`checker`]: the promises (docs: `Rule`), pure.
//! - [`topic_model`]: the same for the state of topics.
//! - [`group_diary`]: the same for who reads what in a consumer group.
//!
//! [`ordeal`] is all of it together, for as long as one likes, with an operator who follows the
//! manual.

pub mod checker;
pub mod cluster;
pub mod data_files;
pub mod group_diary;
pub mod history;
pub mod network;
pub mod ordeal;
pub mod page_cache;
pub mod process;
mod skip;
mod socket_owner;
pub mod stamp;
pub mod topic_model;
pub mod workload;

pub use skip::skip;

#[cfg(doctest)]
#[doc = include_str!("../../docs/build/transactions.md")]
struct TransactionsPage;
