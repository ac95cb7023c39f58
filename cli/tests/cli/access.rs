//! What the commands about access say, on a broker that enforces its rules.

use std::time::{Duration, Instant};

use highwater_broker::{Broker, Config};
use highwater_client::{Client, Credentials, Record};
use highwater_streams::{App, Backend, Topic};
use serde_json::Value;
use tempfile::NamedTempFile;

use crate::explain::stage::Cluster;
use crate::support::highwater;

const PASSWORD: &str = "correct horse battery";
/// Lets a broker start with the method `token`.
const KEY_SET: &str = r#"{"keys": [{"kty": "OKP", "crv": "Ed25519", "kid": "k",
    "x": "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}"#;

fn first_admin() -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    std::fs::write(&file, format!("admin:{PASSWORD}")).unwrap();
    file
}

/// The exit status, stdout and stderr of a command line. `_` in it stands for a space.
fn run_at(broker: &str, user: &str, password: &str, line: &str) -> (i32, String, String) {
    let output = highwater()
        .env("HIGHWATER_PASSWORD", password)
        .args(["--brokers", broker, "--user", user])
        .args(line.split(' ').map(|word| word.replace('_', " ")))
        .output()
        .unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    let status = output.status.code().unwrap();
    (status, text(output.stdout), text(output.stderr))
}

/// A broker with the users `admin` and `ada`, and the topics `secret` and `orders`.
struct Guarded {
    broker: Broker,
    adas_password: String,
    _first_admin: NamedTempFile,
}

impl Guarded {
    async fn start() -> Self {
        Self::start_with(|_| ()).await
    }

    async fn start_with(change: impl FnOnce(&mut Config)) -> Self {
        let first_admin = first_admin();
        let builder = Broker::builder().in_memory().configure(|config| {
            config.auth.methods = "scram".into();
            config.auth.first_admin_file = first_admin.path().to_owned();
            change(config);
        });
        let mut guarded = Self {
            broker: builder.start().await.unwrap(),
            adas_password: String::new(),
            _first_admin: first_admin,
        };
        let (_, created, _) = guarded.run("user create ada --format json");
        let created: Value = serde_json::from_str(&created).unwrap();
        guarded.adas_password = created["password"].as_str().unwrap().to_owned();
        for topic in ["secret", "orders"] {
            assert_eq!(guarded.run(&format!("topic create {topic}")).0, 0);
        }
        guarded
    }

    fn run_as(&self, user: &str, password: &str, line: &str) -> (i32, String, String) {
        run_at(self.broker.address(), user, password, line)
    }

    fn run(&self, line: &str) -> (i32, String, String) {
        self.run_as("admin", PASSWORD, line)
    }

    #[track_caller]
    fn assert_in_force(&self, line: &str) {
        let (status, said, notes) = self.run(line);
        assert_eq!(status, 0, "{line}: {notes}");
        assert!(said.contains("in force on 1"), "{line}: {said}{notes}");
    }

    /// The command is accepted, with this note and without a claim of protection.
    #[track_caller]
    fn assert_doubted(&self, line: &str, note: &str) {
        let (status, said, notes) = self.run(line);
        assert_eq!(status, 0, "{line}: {notes}");
        assert!(said.contains("stored on 1"), "{line}: {said}");
        assert!(!said.contains("in force"), "{line}: {said}");
        assert!(notes.contains(note), "{line}: {notes}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_discard_of_dead_letters_discards_none() {
    let guarded = Guarded::start().await;
    let mut job = NamedTempFile::new().unwrap();
    std::io::Write::write_all(&mut job, b"job\n").unwrap();
    for topic in ["orders", "secret"] {
        let line = format!("produce {topic} {}", job.path().display());
        assert_eq!(guarded.run(&line).0, 0);
    }
    let rejecting = guarded.run("queue work g orders secret -e -- sh -c exit_65");
    assert_eq!(rejecting.0, 1, "{rejecting:?}");
    guarded.assert_in_force("grant ada all topic *");
    guarded.assert_in_force("grant ada all group *");
    guarded.assert_in_force("grant ada read topic secret --deny");

    let (status, _, notes) =
        guarded.run_as("ada", &guarded.adas_password, "queue dead g --discard");
    assert_ne!(status, 0);
    assert!(notes.contains("TOPIC_AUTHORIZATION_FAILED"), "{notes}");
    let (_, listed, _) = guarded.run("queue dead g");
    assert!(listed.contains("orders/0@0"), "{listed}");
    assert!(listed.contains("secret/0@0"), "{listed}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mistyped_block_or_rule_is_not_called_in_force() {
    let guarded = Guarded::start().await;
    for (line, note) in [
        ("user block Ada", "did you mean ada?"),
        ("user block Ada", "did you mean ada?"),
        ("user block user:ada", "did you mean User:ada?"),
        ("quota set Ada --requests 5", "did you mean ada?"),
        ("quota set admin --connections 9", "is an administrator"),
        ("revoke Ada read topic secret", "did you mean ada?"),
    ] {
        guarded.assert_doubted(line, note);
    }
    for (rule, note) in [
        ("user:ada read topic secret", "did you mean User:ada?"),
        ("group:ops all topic secret", "did you mean Group:ops?"),
        ("ada,bob read topic secret", "a comma does not separate"),
        ("Group:a,b read topic secret", "a comma does not separate"),
        ("ad* read topic secret", "only by itself"),
        ("ada_ read topic secret", "the space is part of the name"),
        ("ada read topic secret,orders", "no topic can be called"),
        ("ada read topic secrte", "did you mean secret?"),
        ("ada read group a,b", "a comma does not separate"),
        ("ada read topic secret --host 0.0.0.0", "0.0.0.0/0?"),
        ("admin read topic secret", "so deny ACLs do not apply"),
    ] {
        guarded.assert_doubted(&format!("grant {rule} --deny"), note);
    }
    let (status, _, notes) = guarded.run("explain adda read topic secret");
    assert_eq!(status, 3);
    assert!(notes.contains("did you mean ada?"), "{notes}");
    for line in [
        "grant ada read topic secret --deny",
        "grant * write topic future-* --deny",
        "revoke user:ada read topic secret --deny",
        "user block ada",
    ] {
        guarded.assert_in_force(line);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_super_user_is_not_demoted_silently() {
    let guarded = Guarded::start_with(|it| it.auth.super_users = "User:ada".into()).await;
    guarded.assert_doubted("user demote ada", "auth.super_users");
    let (_, users, _) = guarded.run("user list");
    assert!(users.contains("\nada    super-user  active"), "{users}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rule_for_a_group_is_in_force_only_where_logins_have_groups() {
    let keys = NamedTempFile::new().unwrap();
    std::fs::write(&keys, KEY_SET).unwrap();
    for (methods, claim, has_groups) in [
        ("scram", "groups", false),
        ("scram,token", "", false),
        ("scram,token", "groups", true),
    ] {
        let guarded = Guarded::start_with(|config| {
            config.auth.methods = methods.into();
            let token = &mut config.auth.token;
            (token.issuer, token.audience) = ("i".into(), "a".into());
            token.keys = keys.path().display().to_string();
            token.groups_claim = claim.into();
        })
        .await;
        let rule = "Group:cn=ops,o=example all topic * --deny";
        match has_groups {
            true => guarded.assert_in_force(&format!("grant {rule}")),
            false => guarded.assert_doubted(&format!("grant {rule}"), "auth.token.groups_claim"),
        }
        guarded.assert_in_force(&format!("revoke {rule}"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_is_not_in_force_while_another_broker_enforces_nothing() {
    let first_admin = first_admin();
    for (methods, enforce, why) in [
        ("scram", false, Some("auth.enforce is false")),
        ("", true, Some("auth.methods is empty")),
        ("scram", true, None),
    ] {
        let cluster = Cluster::start_with(|broker, config| {
            config.auth.methods = if broker == 3 { methods } else { "scram" }.into();
            config.auth.enforce = broker != 3 || enforce;
            if broker == 1 {
                config.auth.first_admin_file = first_admin.path().to_owned();
            }
        })
        .await;
        let run = |line| run_at(&cluster.addresses_of(&[1]), "admin", PASSWORD, line);
        assert_eq!(run("user create ada").0, 0);
        for line in ["grant ada read topic secret --deny", "user block ada"] {
            // A broker that has just started may count as down.
            let deadline = Instant::now() + Duration::from_secs(60);
            let (said, notes) = loop {
                let (status, said, notes) = run(line);
                assert_eq!(status, 0, "{line}: {notes}");
                if said.contains("on 3 of 3") && !notes.contains("did not say") {
                    break (said, notes);
                }
                assert!(Instant::now() < deadline, "{line}: {said}{notes}");
            };
            let state = why.map_or("in force on", |_| "stored on");
            assert!(said.contains(state), "{line}: {said}{notes}");
            if let Some(why) = why {
                let note = format!("broker 3 enforces nothing, because its {why}");
                assert!(notes.contains(&note), "{line}: {notes}");
                assert!(!notes.contains("broker 2"), "{line}: {notes}");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_rule_and_a_denied_describe_are_noted() {
    let guarded = Guarded::start().await;
    guarded.assert_in_force("grant ada read topic secret");
    guarded.assert_in_force("grant ada describe topic secret --deny");
    for (line, note) in [
        ("revoke ada read topic order", "there is no such ACL"),
        ("explain ada read topic secret", "also need describe"),
    ] {
        let (status, _, notes) = guarded.run(line);
        assert_eq!(status, 0, "{line}: {notes}");
        assert!(notes.contains(note), "{line}: {notes}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn revoke_names_the_rules_that_still_allow() {
    let guarded = Guarded::start().await;
    for rule in ["* --host 127.0.0.0/8", "secret", "orders"] {
        guarded.assert_in_force(&format!("grant ada read topic {rule}"));
    }
    guarded.assert_doubted(
        "revoke ada read topic secret",
        "read is still allowed: allow User:ada read topic * from 127.0.0.0/8",
    );
    guarded.assert_doubted(
        "revoke ada all topic *",
        "read is still allowed: allow User:ada read topic orders",
    );
    guarded.assert_in_force("grant * read topic ord*");
    guarded.assert_doubted("revoke ada read topic orders", "User:* read topic ord*");
    guarded.assert_in_force("grant ada all topic orders --deny");
    guarded.assert_in_force("revoke ada read topic orders");
    guarded.assert_doubted("revoke admin read topic orders", "is an administrator");
}

#[tokio::test(flavor = "multi_thread")]
async fn explain_says_when_the_answer_depends_on_the_address() {
    let guarded = Guarded::start().await;
    for rule in [
        "read topic secret --host 127.0.0.0/8",
        "write topic secret",
        "write topic secret --host 10.0.0.0/8 --deny",
    ] {
        guarded.assert_in_force(&format!("grant ada {rule}"));
    }
    for (question, expected, beginning, rule) in [
        ("read topic secret", 3, "it depends", "from 127.0.0.0/8"),
        ("write topic secret", 0, "it depends", "from 10.0.0.0/8"),
        ("write topic secret --from 10.0.0.1", 3, "no,", "deny"),
        ("read topic secret --from 127.0.0.1", 0, "yes,", "allow"),
        ("delete topic secret", 3, "no:", "no ACL"),
    ] {
        let (status, said, _) = guarded.run(&format!("explain ada {question}"));
        assert_eq!(status, expected, "{question}");
        assert!(said.starts_with(beginning) && said.contains(rule), "{said}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_that_every_broker_refuses_is_a_failure() {
    let guarded = Guarded::start().await;
    for line in ["cluster clients", "cluster slowlog"] {
        let (status, said, notes) = guarded.run_as("ada", &guarded.adas_password, line);
        assert_eq!((status, &*said), (1, ""), "{line}: {notes}");
        assert!(notes.contains("broker 1 refuses"), "{line}: {notes}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rights_on_the_cluster_count_for_creating_and_deleting_topics() {
    let guarded = Guarded::start().await;
    let assert_agreed = |operation: &str, topic: &str, is_allowed: bool| {
        let (status, said, _) = guarded.run(&format!("explain ada {operation} topic {topic}"));
        assert_eq!(status == 0, is_allowed, "{operation} {topic}: {said}");
        let consent = if operation == "delete" { " --yes" } else { "" };
        let line = format!("topic {operation} {topic}{consent}");
        let (status, _, told) = guarded.run_as("ada", &guarded.adas_password, &line);
        assert_eq!(status == 0, is_allowed, "{line}: {told}");
    };
    guarded.assert_in_force("grant ada describe topic *");
    guarded.assert_in_force("grant ada all cluster");
    for operation in ["create", "delete"] {
        guarded.assert_doubted(
            &format!("revoke ada {operation} topic orders"),
            &format!("{operation} is still allowed: allow User:ada all cluster"),
        );
    }
    let (_, _, notes) = guarded.run("explain ada delete topic orders");
    assert!(notes.contains("not trimming its records"), "{notes}");
    assert_agreed("delete", "orders", true);

    guarded.assert_in_force("grant ada delete topic secret --deny");
    guarded.assert_in_force("revoke ada delete topic secret");
    assert_agreed("delete", "secret", false);
    guarded.assert_doubted(
        "grant ada create topic new --deny",
        "create is still allowed",
    );
    assert_agreed("create", "new", true);

    guarded.assert_in_force("grant ada create,delete cluster --deny");
    guarded.assert_in_force("revoke ada create,delete topic new");
    assert_agreed("delete", "new", false);
    assert_agreed("create", "other", false);
}

#[tokio::test(flavor = "multi_thread")]
async fn explain_names_a_rule_on_the_cluster_that_depends_on_the_address() {
    let guarded = Guarded::start().await;
    guarded.assert_in_force("grant ada delete cluster --host 10.0.0.0/8");
    for (question, expected, beginning) in [
        ("delete topic orders", 3, "it depends"),
        ("delete topic orders --from 10.0.0.1", 0, "yes,"),
        ("describe topic orders", 3, "no:"),
    ] {
        let (status, said, _) = guarded.run(&format!("explain ada {question}"));
        assert_eq!(status, expected, "{question}");
        assert!(said.starts_with(beginning), "{said}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refusal_names_the_permission_that_the_command_needs() {
    let guarded = Guarded::start().await;
    for (line, permission) in [("produce secret", "write"), ("consume secret -e", "read")] {
        let (status, _, told) = guarded.run_as("ada", &guarded.adas_password, line);
        assert_eq!(status, 1, "{told}");
        let advice = format!("highwater explain USER {permission} topic secret");
        assert!(told.contains(&advice), "{told}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_app_starts_after_a_reset_only_if_that_did_all_or_nothing() {
    let guarded = Guarded::start().await;
    let client = Client::builder().credentials(Credentials::scram("admin", PASSWORD));
    let client = client.connect(guarded.broker.address()).await.unwrap();
    let producer = client.producer().build().unwrap();
    let sent = producer.send(Record::to("orders").key("k").value("v"));
    sent.await.unwrap().await.unwrap();
    let records_read = async || {
        let app = App::new("counts").workers(1).state(Backend::Memory);
        app.stream(&Topic::<String, _>::text("orders"))
            .count()
            .to(&Topic::json("secret"));
        let summary = app.run_to_end_on(&client).await;
        summary.map(|it| it.records).map_err(|it| it.to_string())
    };
    let reset = "app reset counts --to earliest";
    let adas_reset_fails_after = |grants: &[&str]| {
        for grant in grants {
            assert_eq!(guarded.run(&format!("grant ada {grant}")).0, 0, "{grant}");
        }
        let (status, _, said) = guarded.run_as("ada", &guarded.adas_password, reset);
        assert!(
            status != 0 && said.contains("run the command again"),
            "{said}"
        );
    };
    assert_eq!(records_read().await, Ok(1));

    adas_reset_fails_after(&["all topic *", "describe group counts"]);
    assert_eq!(records_read().await, Ok(0), "no offset was set");

    adas_reset_fails_after(&["all group counts", "delete topic * --deny"]);
    let refusal = records_read().await.unwrap_err();
    assert!(refusal.contains("has not finished"), "{refusal}");

    assert_eq!(guarded.run(reset).0, 0);
    assert_eq!(records_read().await, Ok(1));
}
