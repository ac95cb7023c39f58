use base64::prelude::{BASE64_STANDARD as BASE64, Engine as _};
use proptest::prelude::*;

use super::*;

/// Runs an exchange, in which `network` sees each message with its number and may change it.
/// `None` if either side refuses.
fn exchange(
    salted: &[u8],
    verifiers: &[Verifier],
    mut network: impl FnMut(usize, &mut Vec<u8>),
) -> Option<()> {
    let mut send = |number, message: &str| {
        let mut bytes = message.as_bytes().to_vec();
        network(number, &mut bytes);
        bytes
    };
    let client = Client::new(verifiers[0].mechanism, "user", "rOprNGfwEbeRWgbNEkqO");
    let first = ClientFirst::parse(&send(0, &client.first_message())).ok()?;
    let server = Server::new(first, &verifiers[0], "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0");
    let challenge = send(1, server.challenge());
    let (reply, expected) = client.respond(&client.challenge(&challenge).ok()?, salted);
    let (_, last) = server.verify(&send(2, &reply), verifiers).ok()??;
    expected.check(&send(3, &last)).ok()
}

fn verifier(hash: Hash, salted: &[u8]) -> Verifier {
    Verifier::from_salted_password(hash, salted, b"salt", 4096)
}

fn messages(salted: &[u8], verifiers: &[Verifier]) -> Vec<String> {
    let mut seen = Vec::new();
    let record = |_, bytes: &mut Vec<u8>| seen.push(String::from_utf8(bytes.clone()).unwrap());
    exchange(salted, verifiers, record).unwrap();
    seen
}

#[test]
fn the_example_of_rfc_7677_is_reproduced() {
    let (password, salt) = (
        "pencil".into(),
        BASE64.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap(),
    );
    let salted = Hash::Sha256.salted_password(&password, &salt, 4096);
    let verifier = Verifier::from_password(Hash::Sha256, &password, &salt, 4096);
    let nonce = "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
    let expected = [
        "n,,n=user,r=rOprNGfwEbeRWgbNEkqO",
        &format!("{nonce},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096"),
        &format!("c=biws,{nonce},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="),
        "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=",
    ];
    assert_eq!(messages(&salted, &[verifier]), expected);
}

#[test]
fn each_changed_byte_of_each_message_fails_the_exchange() {
    for hash in Hash::ALL {
        let verifiers = [verifier(hash, b"right")];
        for (number, message) in messages(b"right", &verifiers).iter().enumerate() {
            for at in 0..message.len() {
                for mask in [1, 0x20, 0x80, b'n' ^ b'y'] {
                    let outcome = exchange(b"right", &verifiers, |sent, bytes| {
                        if sent == number {
                            bytes[at] ^= mask;
                        }
                    });
                    assert_eq!(outcome, None, "{message} at {at}");
                }
            }
        }
    }
}

#[test]
fn a_recorded_exchange_cannot_be_replayed() {
    let verifiers = [verifier(Hash::Sha256, b"right")];
    let recorded = messages(b"right", &verifiers);
    let first = ClientFirst::parse(recorded[0].as_bytes()).unwrap();
    let server = Server::new(first, &verifiers[0], "another");
    let refusal = server.verify(recorded[2].as_bytes(), &verifiers).err();
    let foreign = "the final SCRAM message does not belong to this exchange";
    assert_eq!(refusal.map(|refusal| refusal.0), Some(foreign));
}

#[test]
fn both_passwords_work_during_a_rotation_and_one_after_it() {
    let both = [b"new", b"old"].map(|salted| verifier(Hash::Sha512, salted));
    let accepted = |verifiers| {
        [b"new", b"old", b"bad"].map(|salted| exchange(salted, verifiers, |_, _| {}).is_some())
    };
    assert_eq!(accepted(&both), [true, true, false]);
    assert_eq!(accepted(&both[..1]), [true, false, false]);
}

#[test]
fn an_unknown_user_has_a_stable_salt_and_fails_at_the_proof() {
    let decoy = |key: &[u8], user| Verifier::decoy(Hash::Sha256, key, user);
    assert_eq!(decoy(b"key", "ada").salt, decoy(b"key", "ada").salt);
    assert_ne!(decoy(b"key", "ada").salt, decoy(b"key", "bob").salt);
    assert_ne!(decoy(b"key", "ada").salt, decoy(b"other", "ada").salt);
    let mut last = 0;
    let outcome = exchange(&[0; 32], &[decoy(b"key", "user")], |number, _| {
        last = number
    });
    assert_eq!((outcome, last), (None, 2));
}

#[test]
fn the_client_refuses_foreign_nonces_and_extreme_iteration_counts() {
    let client = Client::new(Hash::Sha512, "ada", "n");
    assert!(client.challenge(b"r=n1,s=,i=4096").is_ok());
    for challenge in ["", "r=x,s=,i=4096", "r=n1,s=,i=1", "r=n1,s=,i=4000000000"] {
        let refusal = client.challenge(challenge.as_bytes()).err().unwrap();
        assert!(refusal.0.contains("invalid SCRAM challenge"), "{challenge}");
    }
}

proptest! {
    #[test]
    fn noise_logs_nobody_in(
        number in 0..3_usize,
        at in 0..120_usize,
        noise in "([nrcpsiam]=|,|=|biws|ä|\0){1,6}",
    ) {
        let outcome = exchange(b"right", &[verifier(Hash::Sha256, b"right")], |sent, bytes| {
            if sent == number {
                let at = at % (bytes.len() + 1);
                bytes.splice(at..at, noise.bytes());
            }
        });
        prop_assert_eq!(outcome, None);
    }
}
