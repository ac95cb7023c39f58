//! Signed JSON Web Tokens (RFC 7519), checked against the public keys of their issuer.
//!
//! The type of the key limits the algorithm, so a token cannot choose `none` or HMAC. No claim is
//! read before the signature is verified, and keys or URLs inside a token are never used.

mod keys;
mod kind;
#[cfg(any(test, feature = "testing"))]
pub mod testing;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine as _};
use ring::digest;
use serde_json::Value;

use self::keys::ALGORITHMS;
use self::kind::{Kind, media_type};
use crate::Secret;

pub use keys::KeySet;

/// The claims that hold scopes: RFC 8693's, and that of Entra ID and Okta.
const SCOPE_CLAIMS: [&str; 2] = ["scope", "scp"];

/// What a token must say.
#[derive(Clone, Debug)]
pub struct Policy {
    /// `iss` must be one of these.
    pub issuers: Vec<String>,
    /// `aud` must have one of these; `None`: it is not checked.
    pub audiences: Option<Vec<String>>,
    /// The value of `typ` in the header; empty: any that does not name another kind of token.
    pub required_type: String,
    /// Scopes that it must have, all of them.
    pub required_scopes: Vec<String>,
    /// Whether the ID tokens of OpenID Connect are accepted too.
    pub accepts_id_tokens: bool,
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
    /// Whether it holds only with the client's certificate.
    pub is_bound: bool,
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
    /// It names an algorithm that is not accepted.
    #[error(
        "the token is signed with `{0}`, which is not supported: have the issuer use one of {all}",
        all = ALGORITHMS.join(", ")
    )]
    Algorithm(String),
    /// Its key is in the set, and cannot be used.
    #[error(
        "the token's key in auth.token.keys is not supported: have the issuer sign with RSA of \
         2048 to 8192 bits, P-256, P-384 or Ed25519"
    )]
    UnsupportedKey,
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
    /// It is an ID token.
    #[error(
        "the token is an ID token: log in with an access token, or have the operator set \
         auth.token.accept_id_tokens"
    )]
    IdToken,
    /// It is neither an access token nor an ID token.
    #[error("the token is not an access token, by its `typ` or `events`: log in with one")]
    OtherKind,
    /// Its header lacks this type.
    #[error("the token's header lacks `typ: {0}`, which auth.token.required_type asks for")]
    Type(String),
    /// It lacks this scope.
    #[error("the token lacks the scope `{0}`: ask the issuer for a token with it")]
    Scope(String),
    /// It is valid only with proof of a key, and the client has given none.
    #[error(
        "the token is bound to a key (`cnf`): connect with the client certificate that it was \
         issued for, or get a bearer token. DPoP is not supported"
    )]
    Bound,
    /// The issuer has left the groups out of it.
    #[error(
        "the token's groups are unknown: its issuer left out the claim `{0}`, as Entra ID does \
         above 200 groups. Have the issuer send only the groups that are assigned to the \
         application, or use roles"
    )]
    GroupsLeftOut(String),
}

impl Error {
    /// The check that failed: the name of a claim or of a header field, or `format` or `signature`.
    pub fn check(&self) -> &str {
        match self {
            Self::Malformed => "format",
            Self::Algorithm(_) => "alg",
            Self::UnknownKey | Self::UnsupportedKey => "kid",
            Self::Signature => "signature",
            Self::Claim(name) | Self::GroupsLeftOut(name) => name,
            Self::Expired(_) => "exp",
            Self::NotYetValid(_) => "nbf",
            Self::IdToken | Self::OtherKind | Self::Type(_) => "typ",
            Self::Scope(_) => "scope",
            Self::Bound => "cnf",
        }
    }
}

/// A token that is refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// Why.
    pub error: Error,
    /// Whose it is, if its signature is right and it names a user.
    pub user: Option<String>,
}

impl Policy {
    /// Checks a token at `now_ms` since the Unix epoch. `certificate` is the one that the client
    /// has proven to hold, as DER.
    pub fn verify(
        &self,
        token: &Secret,
        certificate: Option<&[u8]>,
        keys: &KeySet,
        now_ms: i64,
    ) -> Result<Claims, Refusal> {
        let signed = signed_parts(token.expose(), keys);
        let (header, claims) = signed.map_err(|error| Refusal { error, user: None })?;
        let user = find(&claims, &self.user_claim).as_str().map(str::to_owned);
        let check = || {
            self.check_parties(&claims)?;
            self.check_purpose(&header, &claims)?;
            check_binding(&claims["cnf"], certificate)?;
            Ok(Claims {
                valid_until_ms: self.valid_until_ms(&claims, now_ms)?,
                groups: self.groups(&claims)?,
                is_bound: !claims["cnf"].is_null(),
                user: user.clone().ok_or_else(|| wrong(&self.user_claim))?,
            })
        };
        check().map_err(|error| Refusal { error, user })
    }

    fn check_parties(&self, claims: &Value) -> Result<(), Error> {
        if !self.issuers.iter().any(|issuer| claims["iss"] == **issuer) {
            return Err(wrong("iss"));
        }
        let named = strings(&claims["aud"]).unwrap_or_default();
        match &self.audiences {
            Some(ours) if !ours.iter().any(|one| named.contains(one)) => Err(wrong("aud")),
            _ => Ok(()),
        }
    }

    fn check_purpose(&self, header: &Value, claims: &Value) -> Result<(), Error> {
        let required = &self.required_type;
        if !required.is_empty()
            && header["typ"].as_str().map(media_type) != Some(media_type(required))
        {
            return Err(Error::Type(required.clone()));
        }
        // A type that the operator asks for is that of access tokens, whatever its name.
        let header = if required.is_empty() {
            header
        } else {
            &Value::Null
        };
        match Kind::of(header, claims) {
            Kind::Id if !self.accepts_id_tokens => return Err(Error::IdToken),
            Kind::Other => return Err(Error::OtherKind),
            Kind::Access | Kind::Id => {}
        }
        let granted = SCOPE_CLAIMS.map(|name| words(&claims[name]).unwrap_or_default());
        let granted = granted.concat();
        let mut scopes = self.required_scopes.iter();
        match scopes.find(|scope| !granted.contains(scope)) {
            Some(scope) => Err(Error::Scope(scope.clone())),
            None => Ok(()),
        }
    }

    fn valid_until_ms(&self, claims: &Value, now_ms: i64) -> Result<i64, Error> {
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
        Ok(valid_until_ms)
    }

    /// Groups that are left out are unknown, not empty: a rule may deny something to one of them.
    fn groups(&self, claims: &Value) -> Result<Vec<String>, Error> {
        let name = self.groups_claim.as_str();
        if name.is_empty() {
            return Ok(Vec::new());
        }
        // OpenID Connect Core, section 5.6.2; `hasgroups` is the short form of Entra ID.
        let outermost = name.split('.').next().unwrap_or(name);
        let is_elsewhere = |name: &str| !claims["_claim_names"][name].is_null();
        let is_hinted =
            name == "groups" && claims[name].is_null() && !claims["hasgroups"].is_null();
        if is_elsewhere(name) || is_elsewhere(outermost) || is_hinted {
            return Err(Error::GroupsLeftOut(name.to_owned()));
        }
        // The name of a group may have spaces, and that of a scope may not.
        let split = if SCOPE_CLAIMS.contains(&name) {
            words
        } else {
            strings
        };
        split(find(claims, name)).ok_or_else(|| wrong(name))
    }
}

fn wrong(claim: &str) -> Error {
    Error::Claim(claim.to_owned())
}

/// The header and the claims of a token whose signature is right.
fn signed_parts(token: &str, keys: &KeySet) -> Result<(Value, Value), Error> {
    let decode = |part| BASE64.decode(part).map_err(|_| Error::Malformed);
    let parse =
        |part| serde_json::from_slice::<Value>(&decode(part)?).map_err(|_| Error::Malformed);
    let (signed, signature) = token.rsplit_once('.').ok_or(Error::Malformed)?;
    let (header, claims) = signed.split_once('.').ok_or(Error::Malformed)?;
    let header = parse(header)?;
    let (Some(algorithm), None) = (header["alg"].as_str(), header.get("crit")) else {
        return Err(Error::Malformed);
    };
    if !ALGORITHMS.contains(&algorithm) {
        let name = algorithm.chars().filter(char::is_ascii_graphic).take(16);
        return Err(Error::Algorithm(name.collect()));
    }
    let id = header["kid"].as_str();
    id.map_or(Ok(()), |id| keys.check_id(id))?;
    if !keys.verify(id, algorithm, signed.as_bytes(), &decode(signature)?) {
        return Err(Error::Signature);
    }
    Ok((header, parse(claims)?))
}

/// The only proof of a key that a client can give here is its certificate (RFC 8705, section 3).
fn check_binding(confirmation: &Value, certificate: Option<&[u8]>) -> Result<(), Error> {
    let is_named =
        |der| confirmation["x5t#S256"] == BASE64.encode(digest::digest(&digest::SHA256, der));
    if confirmation.is_null() || certificate.is_some_and(is_named) {
        return Ok(());
    }
    Err(Error::Bound)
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

/// Likewise, with each string taken as a list that spaces separate.
fn words(claim: &Value) -> Option<Vec<String>> {
    let lists = strings(claim)?;
    let words = lists.iter().flat_map(|list| list.split_ascii_whitespace());
    Some(words.map(str::to_owned).collect())
}

#[expect(clippy::cast_possible_truncation, reason = "the cast saturates")]
fn time_ms(seconds: &Value) -> Option<i64> {
    Some((seconds.as_f64()? * 1000.0) as i64)
}

#[cfg(test)]
mod tests;
