//! The protobuf form of this crate's values, for the API and for the controller's log.

use highwater_proto::internal::v1 as internal;
use highwater_proto::v1;
use highwater_proto::wire::{Wire, or_default, records, variants, zero_as_none};
use internal::alter_policy_command::Change as WireChange;
use v1::alter_user_request::{self as user_request, Action};

use crate::{
    Actor, Change, Delta, Effect, Explanation, Host, Operation, Outcome, Pattern, Principal, Quota,
    QuotaChange, QuotaEntity, QuotaKind, ResourceType, Rule, RuleFilter, RulesChange, Scope, User,
    UserAction, Verdict,
};

records! {
    User as v1::User { name, is_admin, is_blocked, verifiers with verifiers }
    Pattern as v1::NamePattern { name, is_prefix }
    Scope as internal::NameScope { allowed, denied }
    Rule as v1::AccessRule {
        principal, resource_type, pattern with or_default, operation, effect, host
    }
    RuleFilter as v1::RuleFilter {
        principal,
        resource_type with zero_as_none,
        name,
        is_prefix,
        applies_to,
        operation with zero_as_none,
        effect with zero_as_none,
        host
    }
    RulesChange as v1::AlterRulesRequest { remove, add; ignoring validate_only }
    Explanation as v1::ExplainAccessResponse { verdict, rule, closest, is_enforced }
    QuotaEntity as v1::QuotaEntity { user, client_id, ip }
    Quota as v1::Quota { entity with or_default, limits with limits }
    QuotaChange as v1::AlterQuotaRequest { set with or_default, remove; ignoring validate_only }
    Outcome as v1::AlterAccessResponse {
        removed_rules, added_rules, in_force_on, pending_on, warnings
    }
    Actor as internal::Actor { principal, address, at_ms }
    Delta as internal::PolicyDelta {
        mask_key, users, removed_users, removed_rules, added_rules, quotas
    }
}

variants! {
    UserAction as Action {
        Create { is_admin, verifiers with verifiers, only_if_first } as user_request::Create;
        SetPassword { verifiers with verifiers, grace: grace_ms } as user_request::SetPassword;
        EditVerifiers {
            set with verifiers,
            remove with mechanisms
        } as user_request::EditVerifiers;
        SetBlocked(is_blocked);
        SetAdmin(is_admin);
        Delete {} as user_request::Delete;
    } else "`action` is missing"
}

variants! {
    Change as WireChange {
        User(name, action) as v1::AlterUserRequest;
        Rules(change);
        Quota(change);
    } else "Change is missing"
}

/// Enums that are written as their codes.
macro_rules! codes {
    ($($value:ty),+) => {$(
        impl Wire<i32> for $value {
            fn encode(&self) -> i32 {
                self.code().into()
            }

            fn decode(code: i32) -> Result<Self, String> {
                Self::from_code(code).map_err(describe)
            }
        }
    )+};
}

codes!(Effect, Operation, ResourceType, Verdict);

/// Values that are written as text.
macro_rules! texts {
    ($($value:ty),+) => {$(
        impl Wire<String> for $value {
            fn encode(&self) -> String {
                self.to_string()
            }

            fn decode(text: String) -> Result<Self, String> {
                text.parse().map_err(describe)
            }
        }
    )+};
}

texts!(Host, Principal, QuotaKind);

fn describe(error: impl ToString) -> String {
    error.to_string()
}

/// A field adapter, because `Verifier` belongs to a crate that does not know protobuf.
mod verifiers {
    use super::{Wire, describe, v1};
    use crate::{Mechanism, Verifier};

    pub(super) fn encode(verifiers: &[Verifier]) -> Vec<v1::PasswordVerifier> {
        let encode = |verifier: &Verifier| v1::PasswordVerifier {
            mechanism: verifier.mechanism.code().into(),
            salt: verifier.salt.encode(),
            iterations: verifier.iterations,
            stored_key: verifier.stored_key.encode(),
            server_key: verifier.server_key.encode(),
            valid_until_ms: verifier.valid_until_ms,
        };
        verifiers.iter().map(encode).collect()
    }

    pub(super) fn decode(messages: Vec<v1::PasswordVerifier>) -> Result<Vec<Verifier>, String> {
        let mut verifiers = Vec::new();
        for message in messages {
            verifiers.push(Verifier {
                mechanism: Mechanism::from_code(message.mechanism).map_err(describe)?,
                salt: message.salt.to_vec(),
                iterations: message.iterations,
                stored_key: message.stored_key.to_vec(),
                server_key: message.server_key.to_vec(),
                valid_until_ms: message.valid_until_ms,
            });
        }
        Ok(verifiers)
    }
}

/// A field adapter, for the same reason as [`verifiers`].
mod mechanisms {
    use super::describe;
    use crate::Mechanism;

    pub(super) fn encode(mechanisms: &[Mechanism]) -> Vec<i32> {
        let code = |mechanism: &Mechanism| i32::from(mechanism.code());
        mechanisms.iter().map(code).collect()
    }

    pub(super) fn decode(codes: Vec<i32>) -> Result<Vec<Mechanism>, String> {
        let mut mechanisms = Vec::new();
        for code in codes {
            mechanisms.push(Mechanism::from_code(code).map_err(describe)?);
        }
        Ok(mechanisms)
    }
}

/// A field adapter for the limits of a quota, which refuses a repeated key.
mod limits {
    use super::{Wire, describe, v1};
    use crate::{Limit, Limits};

    pub(super) fn encode(limits: &Limits) -> Vec<v1::QuotaLimit> {
        let limits = limits.iter().map(|(kind, limit)| v1::QuotaLimit {
            key: kind.encode(),
            value: limit.get(),
        });
        limits.collect()
    }

    pub(super) fn decode(messages: Vec<v1::QuotaLimit>) -> Result<Limits, String> {
        let mut limits = Limits::new();
        for v1::QuotaLimit { key, value } in messages {
            let kind = key.parse().map_err(describe)?;
            let limit = Limit::new(value).map_err(describe)?;
            if limits.insert(kind, limit).is_some() {
                return Err(format!("{key} is given twice"));
            }
        }
        Ok(limits)
    }
}
