//! Stored users, and how they change.

use std::time::Duration;

use highwater_auth::Secret;
use highwater_auth::scram::{DEFAULT_ITERATIONS, SALT_BYTES, Verifier};

use crate::{Error, Mechanism};

/// Random bytes: one salt for each mechanism.
pub type Salts = [[u8; SALT_BYTES]; 2];

/// A stored user. Users of certificates and tokens need no entry unless they are administrators or
/// blocked.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct User {
    /// Its name, without `User:`.
    pub name: String,
    /// Whether it may do everything.
    pub is_admin: bool,
    /// Whether it is refused, whatever its credential.
    pub is_blocked: bool,
    /// For each mechanism at most the current password and the previous one. Both have the same
    /// salt and iterations, because a server sends these before it knows which password is used.
    pub verifiers: Vec<Verifier>,
}

impl User {
    /// The verifiers of a mechanism that have not expired.
    pub fn valid_verifiers(
        &self,
        mechanism: Mechanism,
        now_ms: i64,
    ) -> impl Iterator<Item = &Verifier> {
        self.verifiers
            .iter()
            .filter(move |one| one.mechanism == mechanism && one.is_valid_at(now_ms))
    }

    /// The verifier of the newest password.
    pub fn current_verifier(&self, mechanism: Mechanism) -> Option<&Verifier> {
        self.valid_verifiers(mechanism, i64::MAX).next()
    }

    /// The verifiers of a password that can be valid beside the current one. `salts` are used for
    /// the mechanisms that have none yet.
    pub fn next_verifiers(&self, password: &Secret, salts: Salts) -> Vec<Verifier> {
        let derive = |(mechanism, salt): (Mechanism, [u8; SALT_BYTES])| {
            let current = self.current_verifier(mechanism);
            let (salt, iterations) = current.map_or((&salt[..], DEFAULT_ITERATIONS), |one| {
                (&one.salt[..], one.iterations)
            });
            Verifier::from_password(mechanism, password, salt, iterations)
        };
        Mechanism::ALL.into_iter().zip(salts).map(derive).collect()
    }

    /// The user as clients see it: without keys, and without expired passwords.
    pub fn redacted(&self, now_ms: i64) -> Self {
        let mut user = self.clone();
        user.verifiers.retain(|one| one.is_valid_at(now_ms));
        for verifier in &mut user.verifiers {
            verifier.stored_key.clear();
            verifier.server_key.clear();
        }
        user
    }

    /// Replaces the password and keeps the current one until `end_ms`. Repeating it can only
    /// bring that end forward, so a retry does not push out the password that programs still use.
    fn rotate(&mut self, new: &[Verifier], end_ms: i64) -> Result<(), Error> {
        if new.iter().all(|one| self.verifiers.contains(one)) {
            for old in &mut self.verifiers {
                old.valid_until_ms = old.valid_until_ms.map(|end| end.min(end_ms));
            }
            return Ok(());
        }
        self.verifiers.retain(|old| old.valid_until_ms.is_none());
        for old in &mut self.verifiers {
            let new = new.iter().find(|new| new.mechanism == old.mechanism);
            if new.is_some_and(|new| (&new.salt, new.iterations) != (&old.salt, old.iterations)) {
                return Err(Error::invalid(
                    "a rotation must keep salt and iterations: describe the user and derive the \
                     new verifiers from its current ones",
                ));
            }
            old.valid_until_ms = Some(end_ms);
        }
        self.verifiers.extend_from_slice(new);
        Ok(())
    }

    fn edit_verifiers(&mut self, set: &[Verifier], remove: &[Mechanism]) -> Result<(), Error> {
        for mechanism in remove {
            let removed = self
                .verifiers
                .extract_if(.., |old| old.mechanism == *mechanism);
            if removed.count() == 0 {
                return Err(Error::UnknownVerifier(self.name.clone(), *mechanism));
            }
        }
        self.verifiers
            .retain(|old| set.iter().all(|new| new.mechanism != old.mechanism));
        self.verifiers.extend_from_slice(set);
        Ok(())
    }
}

/// A change of one user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UserAction {
    /// Creates it.
    Create {
        /// Whether it may do everything.
        is_admin: bool,
        /// Its password, if it has one.
        verifiers: Vec<Verifier>,
        /// Do nothing if the cluster has ever had a user.
        only_if_first: bool,
    },
    /// Gives it a new password.
    SetPassword {
        /// The new password.
        verifiers: Vec<Verifier>,
        /// How long the current one stays valid.
        grace: Duration,
    },
    /// Changes single mechanisms, as Kafka's tools do. Creates the user, or deletes one of which
    /// nothing is left; its rules stay.
    EditVerifiers {
        /// These replace the verifiers of their mechanisms.
        set: Vec<Verifier>,
        /// The verifiers of these are removed.
        remove: Vec<Mechanism>,
    },
    /// Blocks or unblocks it. Blocking creates the entry if there is none.
    SetBlocked(bool),
    /// Makes it an administrator, or an ordinary user.
    SetAdmin(bool),
    /// Deletes it and its rules.
    Delete,
}

impl UserAction {
    /// What it is called in the audit log.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Create { is_admin: true, .. } => "create-admin",
            Self::Create { .. } => "create",
            Self::SetPassword { grace, .. } if !grace.is_zero() => "rotate",
            Self::SetPassword { .. } => "set-password",
            Self::EditVerifiers { .. } => "edit-credentials",
            Self::SetBlocked(true) => "block",
            Self::SetBlocked(false) => "unblock",
            Self::SetAdmin(true) => "promote",
            Self::SetAdmin(false) => "demote",
            Self::Delete => "delete",
        }
    }

    /// The user after the action; `None` if it is gone.
    pub(crate) fn apply(
        &self,
        name: &str,
        before: Option<&User>,
        now_ms: i64,
    ) -> Result<Option<User>, Error> {
        let name = name.to_owned();
        let mut user = match (before, self) {
            (Some(_), Self::Create { .. }) => return Err(Error::UserExists(name)),
            (Some(user), _) => user.clone(),
            (None, Self::Create { .. } | Self::EditVerifiers { .. } | Self::SetBlocked(true)) => {
                User {
                    name,
                    ..User::default()
                }
            }
            (None, _) => return Err(Error::UnknownUser(name)),
        };
        match self {
            Self::Create {
                is_admin,
                verifiers,
                ..
            } => {
                user.is_admin = *is_admin;
                user.verifiers = checked(verifiers)?.to_vec();
            }
            Self::SetPassword { verifiers, .. } if verifiers.is_empty() => {
                return Err(Error::invalid("a new password needs at least one verifier"));
            }
            Self::SetPassword { verifiers, grace } => match i64::try_from(grace.as_millis())
                .unwrap_or(i64::MAX)
            {
                0 => user.verifiers = checked(verifiers)?.to_vec(),
                grace_ms => user.rotate(checked(verifiers)?, now_ms.saturating_add(grace_ms))?,
            },
            Self::EditVerifiers { set, remove } => {
                user.edit_verifiers(checked(set)?, remove)?;
                if user.verifiers.is_empty() && !user.is_admin && !user.is_blocked {
                    return Ok(None);
                }
            }
            Self::SetBlocked(is_blocked) => user.is_blocked = *is_blocked,
            Self::SetAdmin(is_admin) => user.is_admin = *is_admin,
            Self::Delete => return Ok(None),
        }
        Ok(Some(user))
    }
}

fn checked(verifiers: &[Verifier]) -> Result<&[Verifier], Error> {
    for (at, one) in verifiers.iter().enumerate() {
        one.check()?;
        if verifiers[..at]
            .iter()
            .any(|other| other.mechanism == one.mechanism)
        {
            return Err(Error::Invalid(format!("{} is given twice", one.mechanism)));
        }
    }
    Ok(verifiers)
}
