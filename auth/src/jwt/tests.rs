use proptest::prelude::*;
use serde_json::json;

use super::testing::{AUDIENCE, ISSUER, Issuer};
use super::*;
use crate::scram::Hash;

const OURS: Issuer = Issuer("ours");
const NOW_MS: i64 = 1_000_000;

fn verify_with(key_set: &str, token: &Secret) -> Result<Claims, Error> {
    let policy = Policy {
        issuer: ISSUER.into(),
        audience: AUDIENCE.into(),
        user_claim: "sub".into(),
        groups_claim: "realm.roles".into(),
        clock_skew_ms: 30_000,
    };
    policy.verify(token, &KeySet::parse(key_set.as_bytes()).unwrap(), NOW_MS)
}

fn verify(token: &Secret) -> Result<Claims, Error> {
    verify_with(&OURS.key_set(), token)
}

fn claims() -> Value {
    json!({"iss": ISSUER, "aud": AUDIENCE, "sub": "ada", "exp": 2000})
}

fn with_claim(name: &str, value: Value) -> Result<Claims, Error> {
    let mut claims = claims();
    claims[name] = value;
    verify(&OURS.sign(&json!({"alg": "EdDSA"}), &claims))
}

#[test]
fn tokens_that_openssl_signed_are_accepted_with_each_algorithm() {
    let vectors = include_str!("openssl_vectors.json");
    let parsed: Value = serde_json::from_str(vectors).unwrap();
    for algorithm in [
        "RS256", "RS384", "RS512", "PS256", "ES256", "ES384", "EdDSA",
    ] {
        let token = parsed["tokens"][algorithm].as_str().unwrap().into();
        assert_eq!(verify_with(vectors, &token).expect(algorithm).user, "ada");
        assert_eq!(verify(&token), Err(Error::UnknownKey));
    }
}

#[test]
fn missing_and_wrong_claims_are_named() {
    for name in ["iss", "aud", "exp", "sub", "nbf"] {
        for value in [Value::Null, json!(["other"]), json!({})] {
            assert_eq!(with_claim(name, value), Err(Error::Claim(name.into())));
        }
    }
    assert!(with_claim("iss", json!("https://issuer.test.example")).is_err());
    assert!(with_claim("aud", json!(["other", AUDIENCE])).is_ok());
}

#[test]
fn groups_come_from_nested_and_dotted_claims() {
    let nested = with_claim("realm", json!({"roles": ["ops", "dev"]}));
    assert_eq!(nested.unwrap().groups, ["ops", "dev"]);
    assert_eq!(
        with_claim("realm.roles", json!("ops")).unwrap().groups,
        ["ops"]
    );
    assert!(with_claim("realm.roles", json!([1])).is_err());
}

#[test]
fn clocks_may_differ_by_the_skew() {
    assert_eq!(
        with_claim("exp", json!(970.5)).unwrap().valid_until_ms,
        NOW_MS + 500
    );
    assert_eq!(with_claim("exp", json!(970)), Err(Error::Expired(30)));
    assert!(with_claim("nbf", json!(1030)).is_ok());
    assert_eq!(with_claim("nbf", json!(1600)), Err(Error::NotYetValid(600)));
    assert!(with_claim("exp", json!(1e300)).is_ok());
    assert!(with_claim("exp", json!(-1e300)).is_err());
}

#[test]
fn a_token_cannot_choose_a_weaker_algorithm() {
    let set: Value = serde_json::from_str(&OURS.key_set()).unwrap();
    let public_key = BASE64
        .decode(set["keys"][0]["x"].as_str().unwrap())
        .unwrap();
    for algorithm in ["none", "HS256", "RS256"] {
        let token = OURS.sign(&json!({"alg": algorithm}), &claims());
        let (signed, real) = token.expose().rsplit_once('.').unwrap();
        for signature in [
            "",
            real,
            &BASE64.encode(Hash::Sha256.sign(&public_key, signed)),
        ] {
            assert_eq!(
                verify(&format!("{signed}.{signature}").into()),
                Err(Error::Signature)
            );
        }
    }
    let critical = OURS.sign(&json!({"alg": "EdDSA", "crit": ["b64"]}), &claims());
    assert_eq!(verify(&critical), Err(Error::Malformed));
}

#[test]
fn a_key_set_needs_a_public_key_for_signatures() {
    let for_encryption = OURS.key_set().replace("\"kty\"", "\"use\":\"enc\",\"kty\"");
    let symmetric = r#"{"keys":[{"kty":"oct","k":"AA"}]}"#;
    for json in ["", "[]", r#"{"keys":[]}"#, symmetric, &for_encryption] {
        assert!(KeySet::parse(json.as_bytes()).is_err(), "{json}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn a_changed_token_is_refused(at in 0..1000_usize, noise in "[.=A-Zä]{0,2}") {
        let token = OURS.token("ada", 2 * NOW_MS);
        let mut changed = token.expose().to_owned();
        let at = at % changed.len();
        changed.replace_range(at..=at, &noise);
        prop_assert_eq!(changed == token.expose(), verify(&changed.as_str().into()).is_ok());
    }
}
