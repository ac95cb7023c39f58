//! Tells access tokens from the other JWTs that an issuer signs with the same keys (RFC 8725,
//! sections 3.11 and 3.12).
//!
//! Few issuers mark access tokens as RFC 9068 asks, so a token passes unless it shows that it is
//! something else.

use serde_json::Value;

/// What a token is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Access,
    /// It tells an application who has signed in (OpenID Connect).
    Id,
    /// A logout token, a refresh token, a security event, a proof and the like.
    Other,
}

impl Kind {
    pub(super) fn of(header: &Value, claims: &Value) -> Self {
        let media_type = media_type(header["typ"].as_str().unwrap_or_default());
        // Keycloak and Amazon Cognito name the kind in a claim.
        let named = claims["typ"].as_str().or(claims["token_use"].as_str());
        let named = named.unwrap_or_default().to_ascii_lowercase();
        let explicit = media_type.strip_suffix("+jwt");
        let has = |name| !claims[name].is_null();
        match (explicit, named.as_str()) {
            (_, "refresh" | "offline" | "logout") => Self::Other,
            _ if claims["events"].is_object() => Self::Other,
            (Some("id_token" | "id"), _) | (_, "id") => Self::Id,
            (Some(explicit), _) if explicit == "at" || explicit.ends_with("-at") => Self::Access,
            (Some(_), _) => Self::Other,
            // Some access tokens repeat the nonce of the ID token that they came with.
            (None, "bearer" | "access") => Self::Access,
            _ if has("scope") || has("scp") => Self::Access,
            _ if has("nonce") => Self::Id,
            _ => Self::Access,
        }
    }
}

/// A value of `typ` in the form in which it is compared (RFC 7515, section 4.1.9).
pub(super) fn media_type(name: &str) -> String {
    let name = name.to_ascii_lowercase();
    name.trim_start_matches("application/").to_owned()
}
