//! The identity of a client.

use core::net::IpAddr;
use std::borrow::Borrow;
use std::fmt;
use std::str::FromStr;
use std::sync::{Arc, LazyLock};

use crate::error::{Error, check_name, shown};
use crate::named_enum::named_enum;

/// The wildcard principal. Its rules apply to all clients, including anonymous ones.
pub(crate) const EVERYBODY: &str = "User:*";
const ANONYMOUS: &str = "User:ANONYMOUS";

/// `User:NAME` or `Group:NAME`. Parsing also accepts `User:*` and `User:ANONYMOUS`, for rules.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Principal(Arc<str>);

impl Principal {
    /// The user that a credential names.
    ///
    /// # Errors
    /// The name is empty, too long, reserved, or has control characters.
    pub fn user(name: &str) -> Result<Self, Error> {
        Self::of_type("User", name)
    }

    /// A group that a token names.
    ///
    /// # Errors
    /// As [`user`](Self::user).
    pub fn group(name: &str) -> Result<Self, Error> {
        Self::of_type("Group", name)
    }

    /// A client without a credential.
    pub fn anonymous() -> Self {
        static SHARED: LazyLock<Arc<str>> = LazyLock::new(|| ANONYMOUS.into());
        Self(Arc::clone(&SHARED))
    }

    /// The name without its type.
    pub fn name(&self) -> &str {
        self.0.split_once(':').map_or("", |(_, name)| name)
    }

    /// The name, unless this is a group.
    pub fn user_name(&self) -> Option<&str> {
        self.0.strip_prefix("User:")
    }

    /// `TYPE:NAME`.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    fn of_type(kind: &str, name: &str) -> Result<Self, Error> {
        check_name("the name of a user or group", name)?;
        if matches!(name, "*" | "ANONYMOUS") {
            return Err(Error::Invalid(format!("the name `{name}` is reserved")));
        }
        Ok(Self(format!("{kind}:{name}").into()))
    }
}

impl FromStr for Principal {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        match text.split_once(':') {
            _ if matches!(text, EVERYBODY | ANONYMOUS) => Ok(Self(text.into())),
            Some((kind @ ("User" | "Group"), name)) => Self::of_type(kind, name),
            _ => Err(Error::Invalid(format!(
                "`{}` is not a principal: write User:NAME or Group:NAME",
                shown(text)
            ))),
        }
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Borrow<str> for Principal {
    fn borrow(&self) -> &str {
        &self.0
    }
}

named_enum! {
    /// How a client proved who it is.
    Method as "login method" {
        /// It did not.
        None = 0 "none",
        /// With a TLS certificate.
        Certificate = 1 "certificate",
        /// With a password, by SCRAM.
        Scram = 2 "scram",
        /// By sending a password.
        Plain = 3 "plain",
        /// With a signed token.
        Token = 4 "token",
        /// By using the local socket, or by running inside the broker's process.
        Local = 5 "local",
    }
}

/// A client whose credential was accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Login {
    /// The user.
    pub principal: Principal,
    /// The groups that its token names.
    pub groups: Vec<Principal>,
    /// Where it connects from; `None` for a local client.
    pub address: Option<IpAddr>,
    /// How it logged in.
    pub method: Method,
    /// Whether the way it came in makes it an administrator, whatever the policy says of its name.
    pub is_admin: bool,
}

impl Login {
    /// A client without a credential.
    pub fn anonymous(address: Option<IpAddr>) -> Self {
        Self {
            address,
            ..Self::of(Principal::anonymous())
        }
    }

    /// A principal of which nothing else is known.
    pub fn of(principal: Principal) -> Self {
        Self {
            principal,
            groups: Vec::new(),
            address: None,
            method: Method::None,
            is_admin: false,
        }
    }

    /// The user and its groups.
    pub fn principals(&self) -> impl Iterator<Item = &Principal> {
        std::iter::once(&self.principal).chain(&self.groups)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_principal_is_split_at_the_first_colon() {
        let principal: Principal = "User:system:serviceaccount:a".parse().unwrap();
        assert_eq!(principal.name(), "system:serviceaccount:a");
        for bad in ["ada", "user:ada", "User:", "Group:*", "User:a\nb"] {
            bad.parse::<Principal>().unwrap_err();
        }
    }

    #[test]
    fn only_rules_may_use_the_reserved_names() {
        for name in ["*", "ANONYMOUS"] {
            Principal::user(name).unwrap_err();
            format!("User:{name}").parse::<Principal>().unwrap();
        }
    }
}
