//! What an app knows of the inputs that it has or had.

use serde::{Deserialize, Deserializer};

use crate::{INPUTS_KEY, PLAN_KEY, Plan};

impl Plan {
    /// The keys that [`Plan::from_records`] may ask for.
    pub const KEYS: &[&str] = &[PLAN_KEY, INPUTS_KEY];

    /// The plan in an app's plan topic, where `value_of` gives the last value of a key. After a
    /// reset it has only [`Plan::before_reset`].
    pub fn from_records<'de, D: Deserializer<'de>>(
        value_of: impl Fn(&str) -> Option<D>,
    ) -> Result<Self, D::Error> {
        if let Some(plan) = value_of(PLAN_KEY) {
            return Self::deserialize(plan);
        }
        let before_reset = match value_of(INPUTS_KEY) {
            Some(inputs) => Vec::deserialize(inputs)?,
            None => Vec::new(),
        };
        Ok(Self {
            before_reset,
            ..Self::default()
        })
    }
}
