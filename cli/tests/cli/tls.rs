//! What `tls dev-ca` and `cluster init` make, used by a broker and by the command line.

use std::path::Path;
use std::process::Output;

use crate::support::highwater;
use highwater_broker::Broker;

/// Runs the command line on another thread: the broker lives on this one's runtime.
async fn run(arguments: &[&str]) -> Output {
    let mut command = highwater();
    command.args(arguments);
    let ran = tokio::task::spawn_blocking(move || command.output().unwrap());
    ran.await.unwrap()
}

/// A broker with TLS for clients and brokers, by the files in `certificates`.
async fn start(certificates: &Path) -> Broker {
    let file = |name: &str| certificates.join(name);
    let (certificate, key, ca) = (file("broker-1.pem"), file("broker-1.key"), file("ca.pem"));
    let builder = Broker::builder().in_memory().peer_address("127.0.0.1:0");
    let builder = builder.configure(|config| {
        (config.server.client.tls, config.server.peer.tls) = (true, true);
        config.server.tls.certificate = certificate;
        config.server.tls.key = key;
        config.server.tls.peer_ca = ca.clone();
        config.server.tls.client_ca = ca;
    });
    builder.start().await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_with_certificates_for_development_is_talked_to_with_those_of_the_client() {
    let directory = tempfile::tempdir().unwrap();
    let certificates = directory.path().join("certs");
    let place = certificates.to_str().unwrap();
    let made = run(&["tls", "dev-ca", place]).await;
    assert!(made.status.success(), "{made:?}");
    let broker = start(&certificates).await;

    let asked = ["cluster", "brokers", "--brokers", broker.address()];
    let plain = run(&asked).await;
    let told = String::from_utf8_lossy(&plain.stderr);
    assert_eq!(plain.status.code(), Some(1), "{told}");
    assert!(
        told.contains("requires TLS") && told.contains("--tls-ca FILE"),
        "{told}"
    );

    let file = |name: &str| format!("{place}/{name}");
    let (ca, certificate, key) = (file("ca.pem"), file("client.pem"), file("client.key"));
    let trusting = [&asked[..], &["--tls-ca", &ca]].concat();
    let without = run(&trusting).await;
    let told = String::from_utf8_lossy(&without.stderr);
    assert!(told.contains("--tls-certificate FILE"), "{told}");

    let shown = ["--tls-certificate", &certificate, "--tls-key", &key];
    let known = run(&[&trusting[..], &shown].concat()).await;
    assert!(known.status.success(), "{known:?}");
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_profile_logs_in_to_its_own_cluster_only() {
    let directory = tempfile::tempdir().unwrap();
    let home = directory.path();
    let run = |arguments: &str| {
        let mut command = highwater();
        command
            .env_remove("HIGHWATER_PROFILE")
            .env("XDG_CONFIG_HOME", home);
        let output = command
            .current_dir(home)
            .args(arguments.split(' '))
            .output()
            .unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    let says = |arguments: &str, expected: &str| {
        let output = run(arguments);
        assert!(output.contains(expected), "{arguments}: {output}");
    };
    says(
        "cluster init . --broker 1@b1,2@b1",
        "--brokers b1:7410,b1:7510",
    );
    says("cluster init .", "it is there already");
    says("cluster init . --if-not-exists", "profile create");
    let generated = highwater_config::Layers::new().file(home.join("broker-2/broker.toml"));
    assert!(!generated.load().unwrap().config().insecure);

    let builder = Broker::builder()
        .in_memory()
        .data_dir(home.join("data"))
        .configure(|config| {
            config.auth.methods = "scram".into();
            config.auth.first_admin_file = home.join("broker-1/first-admin");
        });
    let (broker, open) =
        tokio::try_join!(builder.start(), Broker::builder().in_memory().start()).unwrap();
    says(
        &format!("profile create p --brokers {}", broker.address()),
        "is used",
    );
    says("whoami", "requires authentication");
    says("whoami --local data", "User:local");
    says(
        "whoami --local admin",
        "the data directory of a running broker",
    );
    says(
        "profile set user=admin password_file=admin/password",
        "is changed",
    );
    says("profile set token_file=token", "only one of");
    says("whoami --mechanism scram-sha-512", "User:admin");
    let output = run("user passwd admin --new-password-file admin/metrics-token");
    assert!(!output.contains("error"), "{output}");
    says("whoami", "the password is wrong");
    says("whoami --password-file admin/metrics-token", "User:admin");
    assert!(!run("whoami").contains("open to all users"));
    let mode = std::os::unix::fs::PermissionsExt::from_mode(0o644);
    std::fs::set_permissions(home.join("admin/metrics-token"), mode).unwrap();
    for expected in [
        "metrics-token holds a secret and is open to all users",
        "User:admin",
    ] {
        says("whoami --password-file admin/metrics-token", expected);
    }
    says("whoami --user other", "the password is missing");
    says("whoami --token-command false", "the token command failed");
    says(
        &format!("whoami --brokers {}", open.address()),
        "User:ANONYMOUS",
    );
}
