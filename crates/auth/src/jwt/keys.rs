//! The public keys of an issuer, from a JSON Web Key Set (RFC 7517).

use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine as _};
use ring::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm};
use serde_json::Value;

use super::Error;
use crate::Malformed;

/// The values of `alg` that are accepted. `Ed25519` is RFC 9864's name for `EdDSA` with that curve.
pub(super) const ALGORITHMS: [&str; 10] = [
    "RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "EdDSA", "Ed25519",
];
/// The lengths of an RSA modulus that are accepted.
const RSA_BYTES: std::ops::RangeInclusive<usize> = 256..=1024;
/// Keys that are tried for one token: bounds the work for a token without a key id.
const MAX_TRIED: usize = 8;

/// Keys that sign tokens.
#[derive(Debug)]
pub struct KeySet {
    keys: Vec<Key>,
    /// The ids of the keys that cannot be used.
    skipped: Vec<String>,
}

#[derive(Debug)]
struct Key {
    id: Option<String>,
    /// The only algorithm that the key may be used with, if the issuer names one.
    algorithm: Option<String>,
    material: Material,
}

#[derive(Debug)]
enum Material {
    Rsa(RsaPublicKeyComponents<Vec<u8>>),
    P256(Vec<u8>),
    P384(Vec<u8>),
    Ed25519(Vec<u8>),
}

impl KeySet {
    /// Reads a key set, and skips keys for encryption and those of unsupported types. A set without
    /// keys is valid: its issuer has withdrawn them all.
    ///
    /// # Errors
    /// It is not a key set.
    pub fn parse(json: &[u8]) -> Result<Self, Malformed> {
        let invalid = Malformed("it is not a JSON Web Key Set, an object with an array `keys`");
        let json = json.strip_prefix("\u{feff}".as_bytes()).unwrap_or(json);
        let set: Value = serde_json::from_slice(json).map_err(|_| invalid)?;
        let (mut keys, mut skipped) = (Vec::new(), Vec::new());
        for key in set["keys"].as_array().ok_or(invalid)? {
            match Key::parse(key) {
                Some(key) => keys.push(key),
                None => skipped.extend(key["kid"].as_str().map(str::to_owned)),
            }
        }
        Ok(Self { keys, skipped })
    }

    /// Checks that some token could be accepted.
    ///
    /// # Errors
    /// The set has no key that can be used.
    pub fn check_usable(&self) -> Result<(), Malformed> {
        if self.keys.is_empty() {
            return Err(Malformed(
                "it has no RSA, P-256, P-384 or Ed25519 key for signatures",
            ));
        }
        Ok(())
    }

    pub(super) fn check_id(&self, id: &str) -> Result<(), Error> {
        if self.keys.iter().any(|key| key.id.as_deref() == Some(id)) {
            Ok(())
        } else if self.skipped.iter().any(|skipped| skipped == id) {
            Err(Error::UnsupportedKey)
        } else {
            Err(Error::UnknownKey)
        }
    }

    pub(super) fn verify(
        &self,
        id: Option<&str>,
        algorithm: &str,
        text: &[u8],
        proof: &[u8],
    ) -> bool {
        self.keys
            .iter()
            .filter(|key| id.is_none() || key.id.as_deref() == id)
            .filter(|key| key.algorithm.as_ref().is_none_or(|only| only == algorithm))
            .take(MAX_TRIED)
            .any(|key| key.material.verify(algorithm, text, proof))
    }
}

impl Key {
    fn parse(key: &Value) -> Option<Self> {
        if key.get("use").is_some_and(|usage| usage != "sig") {
            return None;
        }
        let bytes = |name: &str| {
            BASE64
                .decode(key[name].as_str()?.trim_end_matches('='))
                .ok()
        };
        // Some issuers write a sign byte, which ring refuses.
        let number = |name| -> Option<Vec<u8>> {
            Some(
                bytes(name)?
                    .into_iter()
                    .skip_while(|byte| *byte == 0)
                    .collect(),
            )
        };
        let uncompressed_point = || Some([vec![4], bytes("x")?, bytes("y")?].concat());
        let material = match (key["kty"].as_str()?, key["crv"].as_str()) {
            ("RSA", _) => Material::Rsa(RsaPublicKeyComponents {
                n: number("n").filter(|n| RSA_BYTES.contains(&n.len()))?,
                e: number("e")?,
            }),
            ("EC", Some("P-256")) => Material::P256(uncompressed_point()?),
            ("EC", Some("P-384")) => Material::P384(uncompressed_point()?),
            ("OKP", Some("Ed25519")) => Material::Ed25519(bytes("x")?),
            _ => return None,
        };
        Some(Self {
            id: key["kid"].as_str().map(str::to_owned),
            algorithm: key["alg"].as_str().map(str::to_owned),
            material,
        })
    }
}

impl Material {
    fn verify(&self, algorithm: &str, text: &[u8], proof: &[u8]) -> bool {
        let rsa = |key: &RsaPublicKeyComponents<_>, scheme| key.verify(scheme, text, proof).is_ok();
        let curve = |key, scheme: &'static dyn VerificationAlgorithm| {
            UnparsedPublicKey::new(scheme, key)
                .verify(text, proof)
                .is_ok()
        };
        match (self, algorithm) {
            (Self::Rsa(key), "RS256") => rsa(key, &signature::RSA_PKCS1_2048_8192_SHA256),
            (Self::Rsa(key), "RS384") => rsa(key, &signature::RSA_PKCS1_2048_8192_SHA384),
            (Self::Rsa(key), "RS512") => rsa(key, &signature::RSA_PKCS1_2048_8192_SHA512),
            (Self::Rsa(key), "PS256") => rsa(key, &signature::RSA_PSS_2048_8192_SHA256),
            (Self::Rsa(key), "PS384") => rsa(key, &signature::RSA_PSS_2048_8192_SHA384),
            (Self::Rsa(key), "PS512") => rsa(key, &signature::RSA_PSS_2048_8192_SHA512),
            (Self::P256(key), "ES256") => curve(key, &signature::ECDSA_P256_SHA256_FIXED),
            (Self::P384(key), "ES384") => curve(key, &signature::ECDSA_P384_SHA384_FIXED),
            (Self::Ed25519(key), "EdDSA" | "Ed25519") => curve(key, &signature::ED25519),
            _ => false,
        }
    }
}
