//! Authorizes changes by the cluster's newest policy. A broker that is behind would otherwise let a
//! user go on with a right or a password that was taken away.

use std::sync::Arc;

use highwater_access::{Method, Policy, Verifier};
use highwater_cluster::ControllerClient;
use highwater_net::access::{Caller, Permission, Resource};
use highwater_net::login::session_expired;
use highwater_proto::ApiError;

/// Checks that the caller has `permission` by the newest policy.
///
/// # Errors
/// As [`confirm_by`].
pub(crate) async fn confirm(
    controller: &ControllerClient,
    caller: &Caller,
    permission: Permission,
    resource: Resource<'_>,
) -> Result<(), ApiError> {
    confirm_by(controller, caller, || caller.may(permission, resource)).await
}

/// Passes `check` by this broker's policy, so that a refusal needs no controller, and again if the
/// cluster has a newer one.
///
/// # Errors
/// Those of `check` and of [`await_newest`].
pub(crate) async fn confirm_by<T>(
    controller: &ControllerClient,
    caller: &Caller,
    check: impl Fn() -> Result<T, ApiError>,
) -> Result<T, ApiError> {
    // No policy binds a local client.
    match caller.authorizer().is_enforcing() && caller.login().method != Method::Local {
        true => confirm_with_newest_image(controller, caller, check).await,
        false => check(),
    }
}

/// The same for a change that is planned on the newest image, whoever asks.
///
/// # Errors
/// As [`confirm_by`].
pub(crate) async fn confirm_with_newest_image<T>(
    controller: &ControllerClient,
    caller: &Caller,
    check: impl Fn() -> Result<T, ApiError>,
) -> Result<T, ApiError> {
    let authorizer = caller.authorizer();
    let known = authorizer.policy();
    let checked = check()?;
    await_newest(controller, caller).await?;
    match Arc::ptr_eq(&known, &authorizer.policy()) {
        true => Ok(checked),
        false => check(),
    }
}

/// Waits until this broker has the cluster's newest policy, and returns that.
///
/// # Errors
/// `SESSION_EXPIRED` if the caller's password is not valid by that, and those of the controller.
pub(crate) async fn await_newest(
    controller: &ControllerClient,
    caller: &Caller,
) -> Result<Arc<Policy>, ApiError> {
    let newest = controller.newest_image(caller.deadline()).await?;
    // A relayed caller has none: the broker that relays it checks its password.
    match caller.password().is_some() && stored_password(caller, newest.policy()).is_none() {
        true => Err(session_expired()),
        false => Ok(Arc::clone(newest.policy())),
    }
}

/// What `policy` stores of the password that the caller has shown, if that is still valid.
pub(crate) fn stored_password<'a>(caller: &Caller, policy: &'a Policy) -> Option<&'a Verifier> {
    let shown = caller.password()?;
    let user = policy.user(caller.login().principal.name())?;
    let mut valid = user.valid_verifiers(shown.mechanism, caller.authorizer().now_ms());
    valid.find(|one| one.stored_key == shown.stored_key)
}
