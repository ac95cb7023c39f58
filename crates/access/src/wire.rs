//! The protobuf form of this crate's values, for the API and for the controller's log.

use std::time::Duration;

use highwater_proto::internal::v1 as internal;
use highwater_proto::v1;
use internal::alter_policy_command::Change as WireChange;
use v1::alter_user_request::{self as user_request, Action};

use crate::{
    Actor, Change, Delta, Effect, Error, Explanation, Host, Limit, Limits, Mechanism, Operation,
    Outcome, Pattern, Principal, Quota, QuotaChange, QuotaEntity, QuotaKind, ResourceType, Rule,
    RuleFilter, RulesChange, Scope, User, UserAction, Verdict, Verifier,
};

/// A value with a form in messages.
pub trait Wire: Sized {
    /// That form.
    type Message;

    /// Its message.
    fn encode(&self) -> Self::Message;

    /// The value of a message.
    ///
    /// # Errors
    /// Which field is missing or malformed.
    fn decode(message: Self::Message) -> Result<Self, Error>;
}

impl<T: Wire> Wire for Vec<T> {
    type Message = Vec<T::Message>;

    fn encode(&self) -> Self::Message {
        self.iter().map(T::encode).collect()
    }

    fn decode(messages: Self::Message) -> Result<Self, Error> {
        messages.into_iter().map(T::decode).collect()
    }
}

impl<T: Wire> Wire for Option<T> {
    type Message = Option<T::Message>;

    fn encode(&self) -> Self::Message {
        self.as_ref().map(T::encode)
    }

    fn decode(message: Self::Message) -> Result<Self, Error> {
        message.map(T::decode).transpose()
    }
}

/// Values that are enums or strings in messages.
macro_rules! scalars {
    ($message:ty, $encode:expr, $decode:expr; $($value:ty),+) => {$(
        impl Wire for $value {
            type Message = $message;

            fn encode(&self) -> $message {
                $encode(self)
            }

            fn decode(message: $message) -> Result<Self, Error> {
                $decode(message)
            }
        }
    )+};
}

scalars!(i32, |value: &Self| value.code().into(), Self::from_code;
    Effect, Operation, ResourceType, Verdict);
scalars!(i32, |value: &Self| value.code().into(), |code: i32| Ok(Self::from_code(code)?);
    Mechanism);
scalars!(String, Self::to_string, |text: String| text.parse(); Host, Principal, QuotaKind);

/// How a field is converted: `same` is copied, `bytes` changes its container, `wire` has a form of
/// its own, `required` is a message that is empty if absent, `any` is an enum with 0 for
/// `None`, and `set` is a list in the message.
macro_rules! field {
    (encode same $value:expr) => {
        Clone::clone(&$value)
    };
    (decode same $value:expr) => {
        $value
    };
    (encode bytes $value:expr) => {
        $value.clone().into()
    };
    (decode bytes $value:expr) => {
        $value.to_vec()
    };
    (encode wire $value:expr) => {
        $value.encode()
    };
    (decode wire $value:expr) => {
        Wire::decode($value)?
    };
    (encode required $value:expr) => {
        Some($value.encode())
    };
    (decode required $value:expr) => {
        Wire::decode($value.unwrap_or_default())?
    };
    (encode any $value:expr) => {
        $value.encode().unwrap_or(0)
    };
    (decode any $value:expr) => {
        Wire::decode(Some($value).filter(|code| *code != 0))?
    };
    (encode set $value:expr) => {
        $value.iter().map(Wire::encode).collect()
    };
    (decode set $value:expr) => {
        Vec::decode($value)?.into_iter().collect()
    };
}

/// Structs whose fields have the names of their message's fields.
macro_rules! records {
    ($($record:ty as $message:ty { $($field:ident: $how:ident),+ })+) => {$(
        impl Wire for $record {
            type Message = $message;

            #[allow(clippy::needless_update, reason = "some messages have further fields")]
            fn encode(&self) -> $message {
                Self::Message { $($field: field!(encode $how self.$field),)+ ..Default::default() }
            }

            fn decode(message: $message) -> Result<Self, Error> {
                Ok(Self { $($field: field!(decode $how message.$field)),+ })
            }
        }
    )+};
}

records! {
    Verifier as v1::PasswordVerifier {
        mechanism: wire, salt: bytes, iterations: same, stored_key: bytes, server_key: bytes,
        valid_until_ms: same
    }
    User as v1::User { name: same, is_admin: same, is_blocked: same, verifiers: wire }
    Pattern as v1::NamePattern { name: same, is_prefix: same }
    Scope as internal::NameScope { allowed: set, denied: set }
    Rule as v1::AccessRule {
        principal: wire, resource_type: wire, pattern: required, operation: wire, effect: wire,
        host: wire
    }
    RuleFilter as v1::RuleFilter {
        principal: wire, resource_type: any, name: same, is_prefix: same, applies_to: same,
        operation: any, effect: any, host: wire
    }
    RulesChange as v1::AlterRulesRequest { remove: wire, add: wire }
    Explanation as v1::ExplainAccessResponse {
        verdict: wire, rule: wire, closest: wire, is_enforced: same
    }
    QuotaEntity as v1::QuotaEntity { user: same, client_id: same, ip: same }
    Quota as v1::Quota { entity: required, limits: wire }
    QuotaChange as v1::AlterQuotaRequest { set: required, remove: wire }
    Outcome as v1::AlterAccessResponse {
        removed_rules: wire, added_rules: wire, in_force_on: same, pending_on: same, warnings: same
    }
    Actor as internal::Actor { principal: same, address: same, at_ms: same }
    Delta as internal::PolicyDelta {
        mask_key: bytes, users: wire, removed_users: same, removed_rules: wire, added_rules: wire,
        quotas: wire
    }
}

impl Wire for Limits {
    type Message = Vec<v1::QuotaLimit>;

    fn encode(&self) -> Self::Message {
        let limits = self.iter().map(|(kind, limit)| v1::QuotaLimit {
            key: kind.encode(),
            value: limit.get(),
        });
        limits.collect()
    }

    fn decode(messages: Self::Message) -> Result<Self, Error> {
        let mut limits = Self::new();
        for v1::QuotaLimit { key, value } in messages {
            if limits.insert(key.parse()?, Limit::new(value)?).is_some() {
                return Err(Error::Invalid(format!("{key} is given twice")));
            }
        }
        Ok(limits)
    }
}

impl Wire for UserAction {
    type Message = Option<Action>;

    fn encode(&self) -> Option<Action> {
        Some(match self {
            Self::Create {
                is_admin,
                verifiers,
                only_if_first,
            } => Action::Create(user_request::Create {
                is_admin: *is_admin,
                verifiers: verifiers.encode(),
                only_if_first: *only_if_first,
            }),
            Self::SetPassword { verifiers, grace } => {
                Action::SetPassword(user_request::SetPassword {
                    verifiers: verifiers.encode(),
                    grace_ms: grace.as_millis().try_into().unwrap_or(u64::MAX),
                })
            }
            Self::EditVerifiers { set, remove } => {
                Action::EditVerifiers(user_request::EditVerifiers {
                    set: set.encode(),
                    remove: remove.encode(),
                })
            }
            Self::SetBlocked(is_blocked) => Action::SetBlocked(*is_blocked),
            Self::SetAdmin(is_admin) => Action::SetAdmin(*is_admin),
            Self::Delete => Action::Delete(user_request::Delete {}),
        })
    }

    fn decode(action: Option<Action>) -> Result<Self, Error> {
        let action = action.ok_or_else(|| Error::invalid("`action` is missing"))?;
        Ok(match action {
            Action::Create(create) => Self::Create {
                is_admin: create.is_admin,
                verifiers: Wire::decode(create.verifiers)?,
                only_if_first: create.only_if_first,
            },
            Action::SetPassword(new) => Self::SetPassword {
                verifiers: Wire::decode(new.verifiers)?,
                grace: Duration::from_millis(new.grace_ms),
            },
            Action::EditVerifiers(edit) => Self::EditVerifiers {
                set: Wire::decode(edit.set)?,
                remove: Wire::decode(edit.remove)?,
            },
            Action::SetBlocked(is_blocked) => Self::SetBlocked(is_blocked),
            Action::SetAdmin(is_admin) => Self::SetAdmin(is_admin),
            Action::Delete(_) => Self::Delete,
        })
    }
}

impl Wire for Change {
    type Message = WireChange;

    fn encode(&self) -> WireChange {
        match self {
            Self::User(name, action) => WireChange::User(v1::AlterUserRequest {
                name: name.clone(),
                action: action.encode(),
            }),
            Self::Rules(change) => WireChange::Rules(change.encode()),
            Self::Quota(change) => WireChange::Quota(change.encode()),
        }
    }

    fn decode(change: WireChange) -> Result<Self, Error> {
        Ok(match change {
            WireChange::User(user) => Self::User(user.name, Wire::decode(user.action)?),
            WireChange::Rules(change) => Self::Rules(Wire::decode(change)?),
            WireChange::Quota(change) => Self::Quota(Wire::decode(change)?),
        })
    }
}
