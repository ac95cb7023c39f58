//! An issuer of tokens, for tests.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine as _};
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use serde_json::{Value, json};

use crate::Secret;

/// The `iss` of the tokens.
pub const ISSUER: &str = "https://issuer.test";
/// The `aud` of the tokens.
pub const AUDIENCE: &str = "highwater";

/// Signs with a key that follows from its id.
#[derive(Clone, Copy, Debug)]
pub struct Issuer(pub &'static str);

impl Issuer {
    /// The JSON Web Key Set with its key.
    pub fn key_set(self) -> String {
        let x = BASE64.encode(self.key().public_key());
        json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "kid": self.0, "x": x}]}).to_string()
    }

    /// A token of `user` that expires at `expiry_ms` since the Unix epoch.
    pub fn token(self, user: &str, expiry_ms: i64) -> Secret {
        let claims = json!({"iss": ISSUER, "aud": AUDIENCE, "sub": user, "exp": expiry_ms / 1000});
        self.sign(&json!({"alg": "EdDSA", "kid": self.0}), &claims)
    }

    /// A token with any header and claims.
    pub fn sign(self, header: &Value, claims: &Value) -> Secret {
        let signed = [header, claims]
            .map(|part| BASE64.encode(part.to_string()))
            .join(".");
        let signature = BASE64.encode(self.key().sign(signed.as_bytes()));
        format!("{signed}.{signature}").into()
    }

    fn key(self) -> Ed25519KeyPair {
        let seed = Secret::from(self.0).fingerprint();
        Ed25519KeyPair::from_seed_unchecked(&seed).expect("any 32 bytes are a seed")
    }
}
