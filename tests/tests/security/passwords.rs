//! Logins by password, and the first administrator.

use std::os::unix::fs::PermissionsExt as _;

use highwater_broker::{Broker, Clock};
use highwater_client::{Client, Credentials};
use highwater_kit::eventually;
use highwater_proto::v1::alter_user_request::{Action, Delete, SetPassword};
use serde_json::Value;
use tempfile::NamedTempFile;

use crate::security::stage::{
    HOUR_MS, WithHeader, alter_ada, builder, create_ada, end_of, log_in, refusal, verifiers,
    with_methods,
};
use crate::security::tls::round_trip;

/// `ada:old`
pub(crate) const BASIC: &str = "Basic YWRhOm9sZA==";

fn each_mechanism(user: &str, password: &str) -> [Credentials; 3] {
    [
        Credentials::scram,
        Credentials::scram_sha_512,
        Credentials::plain,
    ]
    .map(|new| new(user, password))
}

#[tokio::test]
async fn only_the_audit_log_tells_wrong_passwords_from_unknown_and_blocked_users() {
    let audit = NamedTempFile::new().unwrap();
    let broker = builder("scram,plain").configure(|config| config.audit.file = audit.path().into());
    let broker = broker.start().await.unwrap();
    create_ada(&broker, "old").await;
    assert!(refusal(Client::connect(broker.address()).await).contains("scram,plain"));
    let is_refused = async |user, password| {
        for credentials in each_mechanism(user, password) {
            let message = refusal(log_in(&broker, credentials).await);
            assert!(
                message.contains("the user name or the password is wrong"),
                "{message}"
            );
        }
    };
    is_refused("ada", "wrong").await;
    is_refused("nobody", "old").await;
    alter_ada(&broker, Action::SetBlocked(true)).await;
    is_refused("ada", "old").await;
    broker.shutdown().await;

    let text = std::fs::read_to_string(&audit).unwrap();
    let lines = text
        .lines()
        .map(|line| serde_json::from_str::<Value>(line).unwrap());
    let causes = lines
        .filter(|line| line["method"] == "plain")
        .map(|line| line["cause"].clone());
    assert_eq!(
        Vec::from_iter(causes),
        ["wrong_password", "unknown_user", "blocked"]
    );
}

#[tokio::test]
async fn both_passwords_log_in_during_a_rotation_and_one_after_it() {
    let clock = Clock::default();
    let broker = builder("scram,plain")
        .clock(clock.clone())
        .start()
        .await
        .unwrap();
    create_ada(&broker, "old").await;
    let rotation = SetPassword {
        verifiers: verifiers("new"),
        grace_ms: HOUR_MS.into(),
    };
    alter_ada(&broker, Action::SetPassword(rotation)).await;
    let (old, new) = (each_mechanism("ada", "old"), each_mechanism("ada", "new"));
    for credentials in old.iter().chain(&new) {
        let client = log_in(&broker, credentials.clone()).await.unwrap();
        assert_eq!(client.who_am_i().await.unwrap().principal, "User:ada");
    }
    let basic = WithHeader::new(&broker, BASIC);
    basic.principal().await.unwrap();

    clock.pass_ms(HOUR_MS);
    refusal(basic.principal().await);
    for (old, new) in old.into_iter().zip(new) {
        refusal(log_in(&broker, old).await);
        log_in(&broker, new).await.unwrap();
    }
}

#[tokio::test]
async fn blocking_deleting_and_a_new_password_end_a_users_streams() {
    let reset = SetPassword {
        verifiers: verifiers("new"),
        grace_ms: 0,
    };
    for action in [
        Action::SetBlocked(true),
        Action::Delete(Delete {}),
        Action::SetPassword(reset),
    ] {
        let broker = builder("scram,plain").start().await.unwrap();
        create_ada(&broker, "old").await;
        let client = log_in(&broker, Credentials::scram("ada", "old"))
            .await
            .unwrap();
        round_trip(&client).await.unwrap();
        let stream = WithHeader::new(&broker, BASIC).watch().await;
        alter_ada(&broker, action).await;
        end_of(stream).await;
        refusal(client.who_am_i().await);
    }
}

#[tokio::test]
async fn methods_that_are_off_and_malformed_headers_are_refused() {
    let broker = builder("scram").start().await.unwrap();
    create_ada(&broker, "old").await;
    assert!(refusal(WithHeader::new(&broker, BASIC).principal().await).contains("accepts: scram"));
    refusal(log_in(&broker, Credentials::plain("ada", "old")).await);

    let broker = builder("plain").start().await.unwrap();
    create_ada(&broker, "old").await;
    let mut client = WithHeader::new(&broker, BASIC);
    client.principal().await.unwrap();
    for header in [
        "",
        "Basic",
        "Basic !",
        "Basic YWRh",
        "Basic /w==",
        "Bearer a.b.c",
        "Digest x",
    ] {
        client.1 = header.to_owned();
        refusal(client.principal().await);
    }

    let open = builder("").start().await.unwrap();
    assert!(
        refusal(log_in(&open, Credentials::scram("ada", "old")).await)
            .contains("no authentication")
    );
}

#[tokio::test]
async fn the_first_administrator_comes_from_a_file_or_by_the_local_socket() {
    let (data, file) = (tempfile::tempdir().unwrap(), NamedTempFile::new().unwrap());
    let start = || {
        let builder = with_methods(Broker::builder().in_memory().data_dir(data.path()), "scram");
        builder
            .configure(|config| config.auth.first_admin_file = file.path().into())
            .start()
    };
    // The second start leaves the user as it is, and replaces the socket.
    for content in ["root:a:b\n", "root:changed"] {
        std::fs::write(&file, content).unwrap();
        let broker = start().await.unwrap();
        let credentials = Credentials::scram("root", "a:b");
        let root = eventually(async || log_in(&broker, credentials.clone()).await.ok()).await;
        assert!(root.who_am_i().await.unwrap().is_admin);

        let local = Client::builder()
            .local_socket(data.path())
            .connect("local:1")
            .await
            .unwrap();
        let identity = local.who_am_i().await.unwrap();
        assert_eq!((&*identity.method, identity.is_admin), ("local", true));
        let socket = data.path().join("admin.sock").metadata().unwrap();
        assert_eq!(socket.permissions().mode() & 0o777, 0o600);
        broker.shutdown().await;
    }
}
