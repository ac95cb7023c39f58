//! Passwords, checked against the verifiers that the cluster stores.
//!
//! Unknown users, blocked users and wrong passwords take the same steps and get the same answer.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use highwater_access::Policy;
use highwater_auth::Secret;
use highwater_auth::scram::{Hash, Verifier};
use highwater_proto::Reason;
use highwater_proto::task::spawn_blocking;
use highwater_storage::mutex::lock;
use tokio::sync::Semaphore;

use super::failures::Failure;
use super::sessions::Identity;

/// Passwords that are hashed at once, so that logins cannot take all cores.
const HASHING_THREADS: usize = 2;
/// Passwords that wait for that.
const HASHING_QUEUE: usize = 64;
const MAX_CACHED: usize = 10_000;

/// What a password is compared with, for a name that a client claims.
pub(super) struct Account {
    name: String,
    /// Never empty. All have the same hash, salt and iterations.
    pub(super) verifiers: Vec<Verifier>,
    /// The cause of the failure if none fits.
    cause: &'static str,
}

impl Account {
    /// With the verifiers of the first of `hashes` for which the user has any, or with a decoy.
    pub(super) fn find(policy: &Policy, name: &str, hashes: &[Hash], now_ms: i64) -> Self {
        let user = policy.user(name);
        let valid = |hash: &Hash| {
            let stored = user?.valid_verifiers(*hash, now_ms);
            Some(Vec::from_iter(stored.cloned())).filter(|all| !all.is_empty())
        };
        let decoy = || vec![Verifier::decoy(hashes[0], policy.mask_key(), name)];
        let (verifiers, cause) = match (user, hashes.iter().find_map(valid)) {
            (None, _) => (decoy(), "unknown_user"),
            (Some(user), _) if user.is_blocked => (decoy(), "blocked"),
            (_, None) => (decoy(), "no_password_for_mechanism"),
            (_, Some(verifiers)) => (verifiers, "wrong_password"),
        };
        Self {
            name: name.to_owned(),
            verifiers,
            cause,
        }
    }

    /// The outcome for a password that fitted this verifier, or none.
    pub(super) fn outcome(&self, fitted: Option<&Verifier>) -> Result<Identity, Failure> {
        let failure = Failure::new(self.cause, "the user name or the password is wrong");
        match fitted {
            Some(_) => Ok(Identity {
                verifier: fitted.cloned(),
                ..Identity::user(&self.name)?
            }),
            // An unknown name is not recorded: it may be a password in the wrong field.
            None if self.cause == "unknown_user" => Err(failure),
            None => Err(failure.of_user(&self.name)),
        }
    }
}

/// Checks passwords that clients send as they are.
#[derive(Debug)]
pub(super) struct PlainPasswords {
    threads: Arc<Semaphore>,
    queue: Semaphore,
    /// The verifiers of correct passwords, keyed by an HMAC of name and password under `cache_key`.
    cache: Mutex<HashMap<Vec<u8>, Verifier>>,
    cache_key: Secret,
}

impl PlainPasswords {
    pub(super) fn new() -> Self {
        Self {
            threads: Arc::new(Semaphore::new(HASHING_THREADS)),
            queue: Semaphore::new(HASHING_THREADS + HASHING_QUEUE),
            cache: Mutex::default(),
            cache_key: Secret::random(),
        }
    }

    pub(super) async fn check(
        &self,
        account: Account,
        password: Secret,
    ) -> Result<Identity, Failure> {
        let user_key = Hash::Sha256.sign(self.cache_key.expose().as_bytes(), &account.name);
        let key = Hash::Sha256.sign(&user_key, password.expose());
        let fitting = |hashed: &Verifier| account.verifiers.iter().find(|one| one.matches(hashed));
        let cached = || lock(&self.cache).get(&key).and_then(fitting);
        if let Some(verifier) = cached() {
            return account.outcome(Some(verifier));
        }
        let _queued = self.queue.try_acquire().map_err(busy)?;
        let thread = Arc::clone(&self.threads)
            .acquire_owned()
            .await
            .map_err(busy)?;
        // After a restart, many clients queue up with the same password.
        if let Some(verifier) = cached() {
            return account.outcome(Some(verifier));
        }
        let like = account.verifiers[0].clone();
        // The task holds the permit, because hashing continues if the client disconnects.
        let hashing = spawn_blocking(move || {
            (
                Verifier::from_password(like.mechanism, &password, &like.salt, like.iterations),
                thread,
            )
        });
        let (hashed, _thread) = hashing.await.map_err(busy)?;
        let identity = account.outcome(fitting(&hashed))?;
        let mut cache = lock(&self.cache);
        if cache.len() >= MAX_CACHED {
            cache.clear();
        }
        cache.insert(key, hashed);
        Ok(identity)
    }
}

fn busy(_: impl std::error::Error) -> Failure {
    let message = "too many passwords are being checked: try again, or use SCRAM";
    Failure::temporary("busy", Reason::Throttled, message)
}
