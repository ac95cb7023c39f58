//! Users, access rules and quotas in the controller's messages.

use highwater_access::wire::Wire;
use highwater_access::{Actor, Change, Delta, Rule};

use crate::codec::Codec;

/// Values that a message must have.
macro_rules! required {
    ($($value:ty as $inner:ty),+) => {$(
        impl Codec for $value {
            type Wire = Option<<$inner as Wire>::Message>;

            fn encode(&self) -> Self::Wire {
                Some(<$inner as Wire>::encode(self))
            }

            fn decode(message: Self::Wire) -> Result<Self, String> {
                let message = message.ok_or(concat!(stringify!($inner), " is missing"))?;
                let value = <$inner as Wire>::decode(message);
                value.map(Self::from).map_err(|error| error.to_string())
            }
        }
    )+};
}

required!(Actor as Actor, Box<Change> as Change, Box<Delta> as Delta);

impl Codec for Vec<Rule> {
    type Wire = <Self as Wire>::Message;

    fn encode(&self) -> Self::Wire {
        Wire::encode(self)
    }

    fn decode(rules: Self::Wire) -> Result<Self, String> {
        Wire::decode(rules).map_err(|error| error.to_string())
    }
}
