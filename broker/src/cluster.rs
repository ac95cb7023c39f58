//! Requests to the controller, coordinators and partition leaders.

mod controller_client;
mod coordination;
mod leaders;
mod member_owners;
mod partitions;
mod producer_ids;
mod ranges;
mod transaction_commands;
mod transaction_completion;
mod transaction_remnants;
mod transaction_steps;
mod unwritable;
mod watermarks;

pub(crate) use controller_client::{ControllerClient, unexpected};
pub(crate) use coordination::{Coordination, coordinator_of};
pub(crate) use leaders::Leaders;
pub(crate) use member_owners::MemberOwners;
pub(crate) use partitions::{Partitions, UnderReplicated};
pub(crate) use producer_ids::ProducerIds;
pub(crate) use ranges::{Ranges, exported, fetch_range, is_verified_whole};
pub(crate) use transaction_commands::{
    COMPLETION_WAIT, NumberHook, SentCommand, ask_about_transaction,
};
pub(crate) use transaction_completion::settle_later;
pub(crate) use transaction_remnants::{Traces, remnants_in};
pub(crate) use transaction_steps::TransactionSteps;
pub(crate) use watermarks::{MAX_QUESTIONS, Watermarks, high_watermark, measure_lags};
