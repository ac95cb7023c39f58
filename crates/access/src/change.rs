//! Policy changes: how they are requested, stored and answered.

use crate::{Quota, QuotaKind, Rule, RuleFilter, User, UserAction};

/// What a client asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// A change of the user with this name.
    User(String, UserAction),
    /// A change of rules.
    Rules(RulesChange),
    /// A change of one entity's limits.
    Quota(QuotaChange),
}

/// Rules to remove and to add atomically, so that no client is refused in between.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RulesChange {
    /// Removes the rules that any of these selects, unless they are in `add`.
    pub remove: Vec<RuleFilter>,
    /// Adds these.
    pub add: Vec<Rule>,
}

/// Limits to set and to remove. The entity's other limits stay.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QuotaChange {
    /// The entity, and its new limits.
    pub set: Quota,
    /// The limits to remove.
    pub remove: Vec<QuotaKind>,
}

/// The requester of a change. It is stored with the change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Actor {
    /// The client's principal.
    pub principal: String,
    /// Its IP address; empty for a local client.
    pub address: String,
    /// The time of the broker that it asked, in milliseconds since the Unix epoch.
    pub at_ms: i64,
}

/// The difference between two policies.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Delta {
    /// The mask key, if it is set by this change.
    pub mask_key: Vec<u8>,
    /// New and changed users.
    pub users: Vec<User>,
    /// Names of deleted users.
    pub removed_users: Vec<String>,
    /// Rules that end.
    pub removed_rules: Vec<Rule>,
    /// New rules.
    pub added_rules: Vec<Rule>,
    /// All limits of each entity that changed.
    pub quotas: Vec<Quota>,
}

impl Delta {
    /// Whether nothing changes.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// The outcome of a change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    /// Rules that were removed.
    pub removed_rules: Vec<Rule>,
    /// Rules that were added and did not exist before.
    pub added_rules: Vec<Rule>,
    /// Brokers on which the change is in force, unless [`Self::has_caveat`].
    pub in_force_on: Vec<u32>,
    /// Brokers that are down or behind. They apply the change when they catch up.
    pub pending_on: Vec<u32>,
    /// Human-readable notes for the caller.
    pub warnings: Vec<String>,
}

impl Outcome {
    /// How a caveat begins. Brokers and clients of different versions agree on it.
    const CAVEAT: &str = "do not rely on this: ";

    /// Adds a warning that the change is stored but may lack its effect.
    pub fn add_caveat(&mut self, why: &str) {
        self.warnings.push(format!("{}{why}", Self::CAVEAT));
    }

    /// Whether a warning says that the change may lack its effect, even on brokers that have it.
    pub fn has_caveat(&self) -> bool {
        let mut warnings = self.warnings.iter();
        warnings.any(|warning| warning.starts_with(Self::CAVEAT))
    }
}
