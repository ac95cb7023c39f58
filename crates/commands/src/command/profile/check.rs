//! Validation of a profile before it is saved.

use std::path::PathBuf;

use crate::broker_address;
use crate::failure::Failure;
use crate::login_options::LoginOptions;
use crate::profile::Profile;
use crate::tls_options::TlsOptions;

/// Validates a profile and makes its paths absolute. `what` prefixes errors.
pub(super) fn checked(profile: Profile, what: &str) -> Result<Profile, Failure> {
    if profile.brokers.is_empty() {
        return Err(Failure::misuse(what, "no brokers are named")
            .remedy("name some: --brokers HOST:PORT,.."));
    }
    for broker in &profile.brokers {
        broker_address::parse(broker).map_err(|problem| Failure::misuse(what, problem))?;
    }
    let tls = TlsOptions {
        tls: profile.tls,
        tls_ca: profile.tls_ca,
        tls_certificate: profile.tls_certificate,
        tls_key: profile.tls_key,
    };
    // Files that cannot be used now will not be better later.
    tls.read()?;
    profile.login.check()?;
    let absolute = |path: Option<PathBuf>| {
        let path = path.map(std::path::absolute).transpose();
        path.map_err(|error| Failure::new(what, error))
    };
    Ok(Profile {
        brokers: profile.brokers,
        tls: tls.tls,
        tls_ca: absolute(tls.tls_ca)?,
        tls_certificate: absolute(tls.tls_certificate)?,
        tls_key: absolute(tls.tls_key)?,
        login: LoginOptions {
            password_file: absolute(profile.login.password_file)?,
            token_file: absolute(profile.login.token_file)?,
            ..profile.login
        },
    })
}
