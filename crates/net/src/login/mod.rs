//! Authentication: from a credential to a session, for both protocols.
//!
//! A credential is a SASL exchange, an `authorization` header, or the connection itself: its
//! certificate, or the fact that it is local. A client that presents one of the first two is judged
//! by it alone, so a certificate never makes up for a wrong password.

mod authenticator;
mod exchange;
mod failures;
mod header;
mod key_source;
mod origin;
mod passwords;
mod sessions;
mod tokens;

pub use authenticator::{Authenticator, Sources};
pub use exchange::{Exchange, Step};
pub use header::SessionToken;
pub use key_source::check_key_files;
pub(crate) use origin::Origin;
pub use sessions::{Session, session_expired};

use crate::budget::Budget;

/// The largest message that a client without a login may send.
pub const MAX_MESSAGE_BYTES: u32 = 32 << 10;

/// The memory for one request of such a client. It is apart from the broker's budget, which
/// strangers must not be able to use up.
pub fn separate_budget() -> Budget {
    Budget::new(64 * u64::from(MAX_MESSAGE_BYTES))
}
