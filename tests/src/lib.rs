//! Harness of the whole-system tests of Highwater: real processes, faults, checkers.
//!
//! A test starts brokers as processes of their own ([`highwater_kit`]), puts load on them
//! ([`workload`]), does something terrible to them, and lets the checker decide whether the clients
//! saw anything that must not be:
//!
//! - [`stamp`]: records that carry their own writer, sequence and partition.
//! - [`history`]: every client's requests and answers, in real-time order.
//! - [`checker`]: the promises (docs: `Rule`), pure.
//! - [`topic_model`]: the same for the state of topics.
//! - [`group_diary`]: the same for who reads what in a consumer group.
//!
//! The program `ordeal`, in `tests/ordeal`, runs faults for as long as one likes, with an operator
//! who follows the manual.

pub mod backup;
pub mod checker;
pub mod data_files;
pub mod group_diary;
pub mod history;
pub mod page_cache;
pub mod stamp;
pub mod topic_model;
pub mod workload;

#[cfg(doctest)]
#[doc = include_str!("../../docs/build/transactions.md")]
struct TransactionsPage;
