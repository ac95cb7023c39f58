//! What a client sends to log in: SASL's messages, tokens and certificates.

use std::sync::LazyLock;

use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine};
use highwater_auth::certificate::{Mapping, Names};
use highwater_auth::jwt::testing::{AUDIENCE, ISSUER, Issuer};
use highwater_auth::jwt::{KeySet, Policy};
use highwater_auth::revocation::RevocationLists;
use highwater_auth::scram::{Client, ClientFirst, Hash, Server, Verifier};
use highwater_auth::{Secret, sasl, tls};
use serde_json::{Value, json};

use crate::parts;

const HASH: Hash = Hash::Sha256;
const SALTED: &[u8] = &[7; 32];
const NOW_MS: i64 = 1_700_000_000_000;
const SIGNER: Issuer = Issuer("one");

static KEYS: LazyLock<KeySet> =
    LazyLock::new(|| KeySet::parse(SIGNER.key_set().as_bytes()).expect("our own keys"));

fn verifier(salted: &[u8]) -> [Verifier; 1] {
    [Verifier::from_salted_password(HASH, salted, b"salt", 4096)]
}

/// The parts of the input are a first message of any mechanism, and the second of SCRAM.
pub(crate) fn sasl(input: &[u8]) -> bool {
    let [first, second] = parts::first(input);
    let plain = sasl::decode_plain(first).map(|(user, password)| {
        let sent = sasl::encode_plain(user, &password);
        let again = sasl::decode_plain(sent.expose().as_bytes()).expect("our own message");
        assert_eq!((again.0, again.1.expose()), (user, password.expose()));
    });
    let bearer = sasl::decode_bearer(first).map(|(_, token)| {
        let sent = sasl::encode_bearer(&token);
        let again = sasl::decode_bearer(sent.expose().as_bytes()).expect("our own message");
        assert_eq!(again.1.expose(), token.expose());
    });
    let client = Client::new(HASH, "ada", "abc");
    let challenge = client.challenge(first).map(|challenge| {
        assert!((4096..=1_000_000).contains(&challenge.iterations));
        let (_, proof) = client.respond(&challenge, SALTED);
        assert!(proof.check(second).is_err(), "a server forged its proof");
    });
    let scram = ClientFirst::parse(first).map(|first| {
        check_login(first.user());
        // No seed knows this password.
        let verifiers = verifier(&[8; 32]);
        let server = Server::new(first, &verifiers[0], "xyz");
        let verified = server.verify(second, &verifiers);
        assert!(
            !matches!(verified, Ok(Some(_))),
            "a client forged its proof"
        );
    });
    plain.or(bearer).or(challenge).or(scram).is_ok()
}

/// A user of any name logs in with the right password. Returns the first three messages.
fn check_login(user: &str) -> [String; 3] {
    let (client, verifiers) = (Client::new(HASH, user, "abc"), verifier(SALTED));
    let greeting = client.first_message();
    let first = ClientFirst::parse(greeting.as_bytes()).expect("our own message");
    assert_eq!(first.user(), user);
    let server = Server::new(first, &verifiers[0], "xyz");
    let sent = server.challenge().to_owned();
    let challenge = client.challenge(sent.as_bytes()).expect("our own message");
    let (reply, proof) = client.respond(&challenge, SALTED);
    let verified = server.verify(reply.as_bytes(), &verifiers);
    let (_, last) = verified.ok().flatten().expect("the right password");
    assert_eq!(proof.check(last.as_bytes()), Ok(()));
    [greeting, sent, reply]
}

pub(crate) fn sasl_seeds() -> Vec<Vec<u8>> {
    let [greeting, challenge, reply] = check_login("a,d=a");
    let secret = Secret::from("secret");
    vec![
        sasl::encode_plain("ada", &secret).expose().into(),
        sasl::encode_bearer(&secret).expose().into(),
        parts::join([greeting, reply]),
        parts::join([&challenge, "v=AAAA"]),
        b"y,a=ada,n=ada,r=abc,ext=1".to_vec(),
    ]
}

fn policies() -> [Policy; 2] {
    let lax = Policy {
        issuers: vec![ISSUER.to_owned()],
        audiences: Some(vec![AUDIENCE.to_owned()]),
        required_type: String::new(),
        required_scopes: Vec::new(),
        accepts_id_tokens: false,
        user_claim: "sub".to_owned(),
        groups_claim: "groups".to_owned(),
        clock_skew_ms: 30_000,
    };
    let strict = Policy {
        required_type: "at+jwt".to_owned(),
        required_scopes: vec!["read".to_owned()],
        groups_claim: "realm.roles".to_owned(),
        ..lax.clone()
    };
    [lax, strict]
}

/// The parts of the input are the header and the claims of a token, and a set of keys.
pub(crate) fn token(input: &[u8]) -> bool {
    let [header, claims, keys] = parts::first(input);
    let other_keys = KeySet::parse(keys).ok();
    let unsigned = [header, claims, &[1; 64]].map(|part| BASE64_URL_SAFE_NO_PAD.encode(part));
    let policies = policies();
    for forged in [unsigned.join("."), String::from_utf8_lossy(header).into()] {
        let keys = other_keys.as_ref().unwrap_or(&KEYS);
        let verified = policies[0].verify(&forged.into(), None, keys, NOW_MS);
        // Whoever chooses the keys may choose one that verifies anything.
        if other_keys.is_none() {
            assert_eq!(verified.expect_err("no signature").user, None);
        }
    }
    let [Ok(header), Ok(claims)] = [header, claims].map(serde_json::from_slice::<Value>) else {
        return other_keys.is_some_and(|keys| keys.check_usable().is_ok());
    };
    let token = SIGNER.sign(&header, &claims);
    let verify = |policy: &Policy| policy.verify(&token, None, &KEYS, NOW_MS).ok();
    let accepted = policies.iter().filter_map(verify).inspect(|accepted| {
        assert_eq!(header["alg"], "EdDSA");
        assert_eq!(claims["iss"], ISSUER);
        assert_eq!(claims["sub"], accepted.user);
        assert!(claims["cnf"].is_null(), "a bound token without its key");
        let expiry_s = claims["exp"].as_f64().expect("an expiry");
        assert!(expiry_s >= 1_699_999_970.0 && accepted.valid_until_ms > NOW_MS);
    });
    accepted.count() > 0
}

pub(crate) fn token_seeds() -> Vec<Vec<u8>> {
    let header = json!({"alg": "EdDSA", "kid": "one", "typ": "application/at+jwt"}).to_string();
    let claims = json!({"iss": ISSUER, "aud": [AUDIENCE], "sub": "ada", "exp": 1_700_000_100});
    let extras = [
        json!({"groups": ["a", "b"], "nbf": 1_600_000_000.5, "cnf": null}),
        json!({"scope": "read write", "scp": ["x"], "realm": {"roles": "r"}, "hasgroups": true}),
        json!({"_claim_names": {"other": "src"}, "nonce": "n", "scope": "read", "azp": "app"}),
    ];
    let mut seeds = Vec::from(extras.map(|mut all| {
        for (name, value) in claims.as_object().into_iter().flatten() {
            all[name] = value.clone();
        }
        parts::join([&header, &all.to_string()])
    }));
    let vectors = include_str!("../../../crates/auth/src/jwt/openssl_vectors.json");
    let vectors: Value = serde_json::from_str(vectors).expect("JSON");
    let keys = vectors["keys"].as_array().into_iter().flatten();
    for (key, algorithm) in keys.zip(["RS256", "EdDSA", "ES256", "ES384"]) {
        let header = json!({"alg": algorithm, "kid": key["kid"]}).to_string();
        let keys = json!({"keys": [key]}).to_string();
        seeds.push(parts::join([&header, "", &keys]));
    }
    seeds
}

static MAPPINGS: LazyLock<[Mapping; 4]> = LazyLock::new(|| {
    let rules = ["CN", "DN", "URI", "RULE:^CN=([^,]*).*$/$1/L,DEFAULT"];
    rules.map(|rule| rule.parse().expect("a mapping"))
});

/// The input is a file with certificates, a key or revocation lists, or one of these in DER.
pub(crate) fn certificate(input: &[u8]) -> bool {
    let key = tls::private_key(input).map(|key| {
        let again = tls::private_key(tls::encode_key(&key).as_bytes());
        assert_eq!(again.ok(), Some(key));
    });
    let chain = tls::certificates(input).map(|chain| {
        let again = tls::certificates(tls::encode_certificates(&chain).as_bytes());
        assert_eq!(again.ok(), Some(chain));
    });
    let names = Names::of(&input.into()).map(|names| {
        let users = MAPPINGS.each_ref().map(|mapping| mapping.user(&names));
        assert!(
            users[1]
                .as_ref()
                .is_none_or(|it| *it == names.distinguished)
        );
    });
    let encoded = BASE64_STANDARD.encode(input);
    let list = format!("-----BEGIN X509 CRL-----\n{encoded}\n-----END X509 CRL-----\n");
    let lists = RevocationLists::parse(input).or_else(|_| RevocationLists::parse(list.as_bytes()));
    let lists = lists.map(|lists| assert!(lists.overdue(i64::MIN).is_empty()));
    key.is_ok() || chain.is_ok() || names.is_some() || lists.is_ok()
}

/// The samples that the tests of `highwater-auth` use, as far as they are sound.
pub(crate) fn certificate_seeds() -> Vec<Vec<u8>> {
    let samples = include_str!("../../../crates/auth/src/tls/openssl_samples.pem");
    let mut seeds = Vec::new();
    for block in samples.split("-----BEGIN").skip(1) {
        let text = format!("-----BEGIN{block}").into_bytes();
        let is_sound = tls::certificates(&text).is_ok()
            || tls::private_key(&text).is_ok()
            || RevocationLists::parse(&text).is_ok();
        if is_sound {
            let lines = block.lines().skip(1);
            let body: String = lines.take_while(|line| !line.starts_with('-')).collect();
            let der = BASE64_STANDARD.decode(body).ok();
            seeds.extend(der.filter(|_| !block.contains("PRIVATE KEY")));
            seeds.push(text);
        }
    }
    seeds
}
