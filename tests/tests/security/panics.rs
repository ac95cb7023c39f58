//! `unwrap` and the assertions put values into a panic's message. None may show a secret there.

use std::fmt::Debug;
use std::panic::{AssertUnwindSafe, catch_unwind};

use highwater_client::access::{Mechanism, NewUser, Secret, User, Verifier};
use highwater_client::{Client, Credentials, Tls};

use crate::security::stage::{builder, create_ada, log_in};

const SECRET: &str = "correct-horse";

#[tokio::test]
async fn a_panic_about_a_value_that_holds_a_secret_does_not_show_it() {
    let broker = builder("scram,plain").start().await.unwrap();
    create_ada(&broker, SECRET).await;
    let scram = Credentials::scram("ada", SECRET);
    let verifier = Verifier::from_password(Mechanism::Sha256, &SECRET.into(), b"salt", 4096);
    let user = User {
        verifiers: vec![verifier.clone()],
        ..User::default()
    };
    let values: [&dyn Debug; _] = [
        &Secret::from(SECRET),
        &Credentials::plain("ada", SECRET),
        &Credentials::token(SECRET),
        &Tls::new().identity_pem("certificate", SECRET),
        &Client::builder().credentials(scram.clone()),
        &NewUser::new("ada").password(SECRET),
        &user,
        &log_in(&broker, scram).await.unwrap(),
        &log_in(&broker, Credentials::plain("eve", SECRET))
            .await
            .unwrap_err(),
        &log_in(&broker, Credentials::token(SECRET))
            .await
            .unwrap_err(),
    ];
    let panic = catch_unwind(AssertUnwindSafe(|| panic!("{values:?}"))).unwrap_err();
    let message = panic.downcast::<String>().unwrap();
    assert!(message.contains("ada"));
    for secret in [SECRET, "hw1."] {
        assert!(!message.contains(secret));
    }
    let salted = Mechanism::Sha256.salted_password(&SECRET.into(), b"salt", 4096);
    for bytes in [
        SECRET.as_bytes(),
        &salted,
        &verifier.stored_key,
        &verifier.server_key,
    ] {
        assert!(!message.contains(format!("{bytes:?}").trim_matches(['[', ']'])));
    }
}
