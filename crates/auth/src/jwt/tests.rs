use proptest::prelude::*;
use serde_json::json;

use super::testing::{AUDIENCE, ISSUER, Issuer};
use super::*;
use crate::scram::Hash;

const OURS: Issuer = Issuer("ours");
const NOW_MS: i64 = 1_000_000;

fn policy() -> Policy {
    Policy {
        issuers: vec![ISSUER.into()],
        audiences: Some(vec![AUDIENCE.into()]),
        required_type: String::new(),
        required_scopes: Vec::new(),
        accepts_id_tokens: false,
        user_claim: "sub".into(),
        groups_claim: "realm.roles".into(),
        clock_skew_ms: 30_000,
    }
}

fn verify_with(key_set: &str, token: &Secret) -> Result<Claims, Error> {
    let keys = KeySet::parse(key_set.as_bytes()).unwrap();
    let outcome = policy().verify(token, None, &keys, NOW_MS);
    outcome.map_err(|refusal| refusal.error)
}

/// What `policy` says of a token with this `typ` and these further claims, from a client whose
/// certificate is the bytes `abc`.
fn judge(policy: &Policy, media_type: Option<&str>, further: Value) -> Result<Vec<String>, Error> {
    let mut claims = claims();
    for (name, value) in further.as_object().unwrap() {
        claims[name] = value.clone();
    }
    let token = OURS.sign(&json!({"alg": "EdDSA", "typ": media_type}), &claims);
    let keys = KeySet::parse(OURS.key_set().as_bytes()).unwrap();
    let outcome = policy.verify(&token, Some(b"abc"), &keys, NOW_MS);
    outcome.map(|claims| claims.groups).map_err(|refusal| {
        assert_eq!(refusal.user.as_deref(), Some("ada"));
        refusal.error
    })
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
        "RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "EdDSA",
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
    let longer = with_claim("iss", json!("https://issuer.test.example"));
    assert_eq!(longer, Err(Error::Claim("iss".into())));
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
    let numbers = with_claim("realm.roles", json!([1]));
    assert_eq!(numbers, Err(Error::Claim("realm.roles".into())));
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
    let ancient = with_claim("exp", json!(-1e300));
    assert!(matches!(ancient, Err(Error::Expired(_))), "{ancient:?}");
}

#[test]
fn a_token_cannot_choose_a_weaker_algorithm() {
    let set: Value = serde_json::from_str(&OURS.key_set()).unwrap();
    let public_key = BASE64
        .decode(set["keys"][0]["x"].as_str().unwrap())
        .unwrap();
    for (algorithm, error) in [
        ("none", Error::Algorithm("none".into())),
        ("HS256", Error::Algorithm("HS256".into())),
        ("RS256", Error::Signature),
    ] {
        let token = OURS.sign(&json!({"alg": algorithm}), &claims());
        let (signed, real) = token.expose().rsplit_once('.').unwrap();
        for signature in [
            "",
            real,
            &BASE64.encode(Hash::Sha256.sign(&public_key, signed)),
        ] {
            assert_eq!(
                verify(&format!("{signed}.{signature}").into()),
                Err(error.clone())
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
    for json in ["", "[]", "{}"] {
        let refusal = KeySet::parse(json.as_bytes()).err().unwrap();
        assert!(refusal.0.contains("not a JSON Web Key Set"), "{json}");
    }
    for json in [r#"{"keys":[]}"#, symmetric, &for_encryption] {
        let set = KeySet::parse(json.as_bytes()).unwrap();
        let refusal = set.check_usable().unwrap_err();
        assert!(refusal.0.ends_with("key for signatures"), "{json}");
    }
    let marked = format!("\u{feff}{}", OURS.key_set());
    verify_with(&marked, &OURS.token("ada", 2 * NOW_MS)).unwrap();
}

#[test]
fn an_unsupported_algorithm_or_key_is_named() {
    let token = OURS.sign(&json!({"alg": "ES512", "kid": "other"}), &claims());
    assert_eq!(verify(&token), Err(Error::Algorithm("ES512".into())));
    let short_rsa = r#"{"keys":[{"kty":"RSA","kid":"ours","n":"AQAB","e":"AQAB"}]}"#;
    for key_set in [short_rsa, &OURS.key_set().replace("Ed25519", "Ed448")] {
        let outcome = verify_with(key_set, &OURS.token("ada", 2 * NOW_MS));
        assert_eq!(outcome, Err(Error::UnsupportedKey));
    }
}

#[test]
fn a_token_with_a_wrong_signature_names_no_user() {
    let forged = Issuer("theirs").sign(&json!({"alg": "EdDSA"}), &claims());
    let keys = KeySet::parse(OURS.key_set().as_bytes()).unwrap();
    let refusal = policy().verify(&forged, None, &keys, NOW_MS).unwrap_err();
    assert_eq!(
        (refusal.error.check(), refusal.user.clone()),
        ("signature", None)
    );
}

#[test]
fn groups_that_the_issuer_left_out_are_unknown_and_not_empty() {
    let groups = |name: &str, further| {
        let groups_claim = name.to_owned();
        judge(
            &Policy {
                groups_claim,
                ..policy()
            },
            None,
            further,
        )
    };
    let overage = || json!({"_claim_names": {"groups": "src1"}});
    for (name, further) in [
        ("groups", overage()),
        ("groups", json!({"hasgroups": true})),
        ("realm.roles", json!({"_claim_names": {"realm": "src1"}})),
    ] {
        assert_eq!(
            groups(name, further),
            Err(Error::GroupsLeftOut(name.into()))
        );
    }
    for (name, further) in [("groups", json!({})), ("roles", overage()), ("", overage())] {
        assert_eq!(groups(name, further), Ok(Vec::new()));
    }
}

#[test]
fn scopes_are_split_at_spaces_and_names_of_groups_are_not() {
    for (name, expected) in [
        ("scope", &["a", "b"][..]),
        ("scp", &["a", "b"]),
        ("groups", &["a b"]),
    ] {
        let groups_claim = name.to_owned();
        let groups = judge(
            &Policy {
                groups_claim,
                ..policy()
            },
            None,
            json!({name: "a b"}),
        );
        assert_eq!(groups.unwrap(), expected);
    }
}

#[test]
fn access_tokens_pass_in_the_forms_that_issuers_give_them() {
    let thumbprint = "ungWv48Bz-pBQUDeXa4iI7ADYaOWF3qctBD_YfIAFa0";
    for (media_type, further) in [
        (
            Some("JWT"),
            json!({"typ": "Bearer", "nonce": "n", "azp": "app"}),
        ),
        (
            Some("JWT"),
            json!({"typ": "Bearer", "cnf": {"x5t#S256": thumbprint}}),
        ),
        (
            Some("JWT"),
            json!({"ver": "2.0", "roles": ["r"], "idtyp": "app"}),
        ),
        (Some("JWT"), json!({"scp": "read", "nonce": "n"})),
        (Some("JWT"), json!({"gty": "client-credentials"})),
        (Some("at+jwt"), json!({"nonce": "n"})),
        (Some("application/AT+JWT"), json!({})),
        (Some("JOSE"), json!({})),
        (None, json!({"kubernetes.io": {"namespace": "default"}})),
    ] {
        assert_eq!(
            judge(&policy(), media_type, further.clone()),
            Ok(Vec::new()),
            "{further}"
        );
    }
}

#[test]
fn tokens_of_other_kinds_are_refused() {
    let lenient = Policy {
        accepts_id_tokens: true,
        ..policy()
    };
    for (media_type, further, error) in [
        ("JWT", json!({"typ": "ID"}), Error::IdToken),
        ("JWT", json!({"token_use": "id"}), Error::IdToken),
        ("JWT", json!({"nonce": "n"}), Error::IdToken),
        (
            "JWT",
            json!({"typ": "Refresh", "scope": "a"}),
            Error::OtherKind,
        ),
        ("JWT", json!({"events": {"logout": {}}}), Error::OtherKind),
        ("logout+jwt", json!({}), Error::OtherKind),
        ("at+jwt", json!({"cnf": {"jkt": "k"}}), Error::Bound),
        (
            "at+jwt",
            json!({"cnf": {"x5t#S256": "other"}}),
            Error::Bound,
        ),
    ] {
        let passes = judge(&lenient, Some(media_type), further.clone()).is_ok();
        assert_eq!(passes, error == Error::IdToken, "{further}");
        assert_eq!(judge(&policy(), Some(media_type), further), Err(error));
    }
}

#[test]
fn a_type_and_scopes_can_be_required() {
    let strict = Policy {
        required_type: "at+jwt".into(),
        required_scopes: vec!["a".into(), "b".into()],
        ..policy()
    };
    let typed = Some("application/at+jwt");
    judge(&strict, typed, json!({"scope": "b c a"})).unwrap();
    judge(&strict, typed, json!({"scp": ["a", "b"]})).unwrap();
    let lacking = judge(&strict, typed, json!({"scope": "a bb"}));
    assert_eq!(lacking, Err(Error::Scope("b".into())));
    for media_type in [None, Some("JWT")] {
        let untyped = judge(&strict, media_type, json!({"scope": "a b"}));
        assert_eq!(untyped, Err(Error::Type("at+jwt".into())));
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
