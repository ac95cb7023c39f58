//! The examples against a broker with TLS and logins.

use std::fs::File;

use highwater_broker::Broker;
use highwater_client::access::NewUser;
use highwater_client::{Client, NewTopic};

use crate::examples::TOPIC;
use crate::examples::language::{GO, Language, PYTHON};

async fn logs_in(language: Language) {
    let Some(program) = language.program() else {
        return;
    };
    let folder = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| {
        let path = folder.path().join(name);
        std::fs::write(&path, text).unwrap();
        path
    };
    let identity = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let certificate = write("broker.pem", &identity.cert.pem());
    let broker = Broker::builder().in_memory().configure(|config| {
        config.server.client.tls = true;
        config.server.tls.certificate.clone_from(&certificate);
        config.server.tls.key = write("broker.key", &identity.signing_key.serialize_pem());
        config.server.tls.handshake_timeout_ms = 600_000;
        config.auth.login_timeout_ms = 600_000;
        config.auth.methods = "plain".to_owned();
        config.auth.super_users = "User:ada".to_owned();
    });
    let broker = broker.start().await.unwrap();
    let local = Client::builder().connector(broker.connector());
    let admin = local.connect(broker.address()).await.unwrap().admin();
    admin.create_topic(NewTopic::new(TOPIC)).await.unwrap();
    admin
        .create_user(NewUser::new("ada").password("right"))
        .await
        .unwrap();

    for (password, expected) in [
        ("right", "2 records produced"),
        ("wrong", "AUTHENTICATION_FAILED"),
    ] {
        let output = program
            .command("produce", broker.address(), &[TOPIC])
            .env("HIGHWATER_TLS_CA", &certificate)
            .envs([("HIGHWATER_USER", "ada"), ("HIGHWATER_PASSWORD", password)])
            .stdin(File::open(write("lines", "a\nb\n")).unwrap())
            .output();
        assert!(format!("{output:?}").contains(expected), "{output:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_python_example_logs_in() {
    logs_in(PYTHON).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_go_example_logs_in() {
    logs_in(GO).await;
}
