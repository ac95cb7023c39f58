//! Signed JSON Web Tokens (RFC 7519), checked against the public keys of their issuer.
//!
//! The type of the key limits the algorithm, so a token cannot choose `none` or HMAC. No claim is
//! read before the signature is verified, and keys or URLs inside a token are never used.

mod keys;
#[cfg(any(test, feature = "testing"))]
pub mod testing;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine as _};
use serde_json::Value;

use crate::Secret;

pub use keys::KeySet;

/// What a token must say.
#[derive(Clone, Debug)]
pub struct Policy {
    /// The value of `iss`.
    pub issuer: String,
    /// One of the values of `aud`.
    pub audience: String,
    /// The claim with the user's name; with dots, the path to a nested one.
    pub user_claim: String,
    /// Likewise for the user's groups; empty: none.
    pub groups_claim: String,
    /// By how much the issuer's clock may differ.
    pub clock_skew_ms: i64,
}

/// What a valid token says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claims {
    /// The user's name.
    pub user: String,
    /// The user's groups.
    pub groups: Vec<String>,
    /// When it is no longer accepted, in milliseconds since the Unix epoch.
    pub valid_until_ms: i64,
}

/// Why a token is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// It cannot be parsed, or has a critical extension.
    #[error("the token is not a signed JWT that this broker can read")]
    Malformed,
    /// No key has the token's key id. Fetching the keys again may help.
    #[error("the token's key is not in auth.token.keys")]
    UnknownKey,
    /// No key verifies the signature.
    #[error("the token is not signed by a key in auth.token.keys")]
    Signature,
    /// A claim is missing or has another value.
    #[error(
        "the token's claim `{0}` is missing or does not match the broker's auth.token settings"
    )]
    Claim(String),
    /// `exp` passed so many seconds ago.
    #[error(
        "the token expired {0} s ago by the broker's clock: get a new one, or check the clocks"
    )]
    Expired(i64),
    /// `nbf` is so many seconds ahead.
    #[error("the token becomes valid in {0} s by the broker's clock: wait, or check the clocks")]
    NotYetValid(i64),
}

impl Policy {
    /// Checks a token at `now_ms` since the Unix epoch.
    pub fn verify(&self, token: &Secret, keys: &KeySet, now_ms: i64) -> Result<Claims, Error> {
        let claims = signed_claims(token.expose(), keys)?;
        let wrong = |name: &str| Error::Claim(name.to_owned());
        if claims["iss"] != *self.issuer {
            return Err(wrong("iss"));
        }
        if !strings(&claims["aud"]).is_some_and(|all| all.contains(&self.audience)) {
            return Err(wrong("aud"));
        }
        let expiry_ms = time_ms(&claims["exp"]).ok_or_else(|| wrong("exp"))?;
        let valid_until_ms = expiry_ms.saturating_add(self.clock_skew_ms);
        if now_ms >= valid_until_ms {
            return Err(Error::Expired(now_ms.saturating_sub(expiry_ms) / 1000));
        }
        if let Some(start) = claims.get("nbf") {
            let wait_ms = time_ms(start)
                .ok_or_else(|| wrong("nbf"))?
                .saturating_sub(now_ms);
            if wait_ms > self.clock_skew_ms {
                return Err(Error::NotYetValid(wait_ms / 1000));
            }
        }
        let user = find(&claims, &self.user_claim).as_str();
        let groups = match self.groups_claim.as_str() {
            "" => Vec::new(),
            name => strings(find(&claims, name)).ok_or_else(|| wrong(name))?,
        };
        Ok(Claims {
            user: user.ok_or_else(|| wrong(&self.user_claim))?.to_owned(),
            groups,
            valid_until_ms,
        })
    }
}

fn signed_claims(token: &str, keys: &KeySet) -> Result<Value, Error> {
    let decode = |part| BASE64.decode(part).map_err(|_| Error::Malformed);
    let parse =
        |part| serde_json::from_slice::<Value>(&decode(part)?).map_err(|_| Error::Malformed);
    let (signed, signature) = token.rsplit_once('.').ok_or(Error::Malformed)?;
    let (header, claims) = signed.split_once('.').ok_or(Error::Malformed)?;
    let header = parse(header)?;
    let (Some(algorithm), None) = (header["alg"].as_str(), header.get("crit")) else {
        return Err(Error::Malformed);
    };
    if header["kid"].as_str().is_some_and(|id| !keys.has(id)) {
        return Err(Error::UnknownKey);
    }
    if !keys.verify(
        header["kid"].as_str(),
        algorithm,
        signed.as_bytes(),
        &decode(signature)?,
    ) {
        return Err(Error::Signature);
    }
    parse(claims)
}

/// Names of claims may have dots themselves, so the whole name is tried first.
fn find<'a>(claims: &'a Value, name: &str) -> &'a Value {
    let nested = || name.split('.').fold(claims, |value, key| &value[key]);
    claims.get(name).unwrap_or_else(nested)
}

/// A claim that has no, one or several strings.
fn strings(claim: &Value) -> Option<Vec<String>> {
    let values = match claim {
        Value::Null => &[],
        Value::Array(values) => values.as_slice(),
        one => std::slice::from_ref(one),
    };
    values
        .iter()
        .map(|value| value.as_str().map(str::to_owned))
        .collect()
}

#[expect(clippy::cast_possible_truncation, reason = "the cast saturates")]
fn time_ms(seconds: &Value) -> Option<i64> {
    Some((seconds.as_f64()? * 1000.0) as i64)
}

#[cfg(test)]
mod tests;
