//! The record that keeps an app from running on state that may be wrong.
//!
//! The evidence for such state can vanish, as when the app catches up. So whoever finds it stores
//! the cause in the plan topic. A reset, a restore and `highwater app resume` remove that record.

/// The key of the cause, which is a JSON string. No instance starts while this record exists.
pub const HALT_KEY: &str = "halt";
