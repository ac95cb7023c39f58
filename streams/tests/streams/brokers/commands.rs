//! What the commands that change an app leave alone, and what they refuse.

use std::sync::mpsc;

use highwater_broker::Broker;
use highwater_client::access::NewUser;
use highwater_client::{Client, Credentials};
use highwater_streams::{App, Error, Running, Topic, at};
use highwater_streams_plan::UNFINISHED;
use tokio::sync::oneshot;

use super::past::{attempt, attempt_as, change_plan, command};
use super::savepoints::Savepoint;
use super::{Cluster, app, in_time, until};
use crate::fixture::text;

/// Counts the events of `input` behind a moved topic.
fn counting(input: &str, output: &str) -> App {
    let app = app();
    let events = app.stream(&text(input)).key_by(String::clone);
    events.count().to(&Topic::json(output));
    app
}

#[tokio::test]
async fn an_output_stays_if_the_app_is_its_owner() {
    let no_limit = format!(" -c message.timestamp.after.max.ms={}", i64::MAX);
    for (output, more) in [
        ("app-totals", ""),
        ("app-order-state", ""),
        ("app-order-state", &no_limit),
    ] {
        let cluster = Cluster::new(1).await;
        command(
            &cluster,
            &format!("topic create {output} -c owner=app{more}"),
        )
        .await;
        cluster.send(&["a"]).await;
        cluster.run(counting("in", output)).await;
        let restore = Savepoint::make(&cluster).await;
        let reset = "app reset app --to latest";
        for line in [&restore.line("restore"), reset, reset, "app delete app"] {
            command(&cluster, line).await;
            assert_eq!(cluster.shown(output).await, "a=1");
        }
        let topics = cluster.client.admin().topics().await.unwrap();
        let names = Vec::from_iter(topics.iter().map(|topic| &*topic.name));
        assert_eq!(names, [output, "in"]);
    }
}

/// As the manual and `cluster recover` advise it.
#[tokio::test]
async fn an_app_whose_plan_is_lost_is_reset_once_that_topic_exists_again() {
    let cluster = Cluster::new(1).await;
    cluster.send(&["a", "a"]).await;
    cluster.run(counting("in", "out")).await;
    let client = Client::connect(cluster.brokers[0].address()).await.unwrap();
    let admin = client.admin().override_owner();
    admin.delete_topic("app-plan", None).await.unwrap();
    let create = "topic create app-plan -p 1 -c owner=app -c cleanup.policy=compact";
    for line in [create, "app reset app --to earliest"] {
        command(&cluster, line).await;
    }
    cluster.send(&["a"]).await;
    assert_eq!(cluster.run(counting("in", "out")).await.records, 3);
    assert_eq!(cluster.shown("out").await, "a=3");
}

#[tokio::test]
async fn a_topic_of_a_step_with_other_configs_is_saved_restored_and_discarded() {
    for topic in ["app-count-state", "app-count-moved"] {
        let cluster = Cluster::new(1).await;
        cluster.send(&["a"]).await;
        cluster.run(counting("in", "out")).await;
        let unset = "--unset message.timestamp.after.max.ms --override-owner";
        command(&cluster, &format!("topic alter {topic} {unset}")).await;
        let saved = Savepoint::make(&cluster).await;
        cluster.send(&["a"]).await;
        cluster.run(counting("in", "out")).await;
        for line in [&saved.line("restore"), "app reset app --to earliest"] {
            command(&cluster, line).await;
            cluster.run(counting("in", "out")).await;
            assert_eq!(cluster.shown("out").await, "a=2", "{line}");
        }
    }
}

/// A cluster with logins, and the client of a user who may do all with the app's own topics.
async fn cluster_with_operator() -> (Cluster, Client) {
    const PASSWORD: &str = "for this test";
    let first_admin = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&first_admin, format!("root:{PASSWORD}")).unwrap();
    let broker = Broker::builder().in_memory().configure(|config| {
        config.auth.methods = "scram".into();
        config.auth.first_admin_file = first_admin.path().to_owned();
    });
    let broker = broker.start().await.unwrap();
    let connect = async |user: &str| {
        let client = Client::builder().credentials(Credentials::scram(user, PASSWORD));
        client.connect(broker.address()).await.unwrap()
    };
    let client = connect("root").await;
    let user = NewUser::new("operator").password(PASSWORD);
    client.admin().create_user(user).await.unwrap();
    let operator = connect("operator").await;
    let cluster = Cluster {
        producer: client.producer().build().unwrap(),
        brokers: vec![broker],
        client,
    };
    command(&cluster, "grant operator all topic app-*").await;
    command(&cluster, "grant operator all group app*").await;
    (cluster, operator)
}

#[tokio::test]
async fn an_upgrade_needs_no_permission_for_a_retry_topic_that_does_not_exist() {
    let (cluster, operator) = cluster_with_operator().await;
    cluster.create("in", 1).await;
    for grant in ["in", "out", "copy", "app-retry.app-count-moved --deny"] {
        command(&cluster, &format!("grant operator all topic {grant}")).await;
    }
    cluster.send(&["a"]).await;
    let first = counting("in", "out").run_to_end_on(&operator);
    in_time(first).await.unwrap();

    // The repartition topic goes, so the upgrade looks for events that are left for it.
    let copying = app();
    copying.stream(&text("in")).to(&text("copy"));
    cluster.send(&["b"]).await;
    in_time(copying.run_to_end_on(&operator)).await.unwrap();
    assert_eq!(cluster.table("copy").await.len(), 1);
}

#[tokio::test]
async fn no_command_passes_over_a_state_log_that_is_hidden_or_has_lost_its_owner() {
    let (cluster, operator) = cluster_with_operator().await;
    cluster.create("in", 1).await;
    cluster.send(&["a"]).await;
    let app = counting("in", "out");
    in_time(app.run_to_end_on(&cluster.client)).await.unwrap();
    let saved = Savepoint::make(&cluster).await;
    let (savepoint, restore) = (saved.line("savepoint") + "-2", saved.line("restore"));
    let assert_refused = async |client: &Client| {
        for line in [
            "app delete app",
            "app reset app --to earliest",
            &savepoint,
            &restore,
        ] {
            let failures = format!("{:?}", attempt_as(&cluster, client, line).await.failures);
            assert!(failures.contains("app-count-state"), "{line}: {failures}");
        }
    };
    command(&cluster, "grant operator all topic in").await;
    command(&cluster, "grant operator all topic app-count-state --deny").await;
    assert_refused(&operator).await;
    let disown = "topic alter app-count-state --unset owner --override-owner";
    command(&cluster, disown).await;
    assert_refused(&cluster.client).await;
}

#[tokio::test]
async fn no_command_passes_over_an_input_that_its_user_may_not_see() {
    let (cluster, operator) = cluster_with_operator().await;
    let run = async |input| {
        let app = counting(input, "out");
        in_time(app.run_to_end_on(&cluster.client)).await.unwrap()
    };
    cluster.create("in", 1).await;
    cluster.create("app-other", 1).await;
    cluster.send(&["a"]).await;
    // The second program leaves `in` as a former input.
    for input in ["in", "app-other"] {
        run(input).await;
        let saved = Savepoint::make(&cluster).await;
        let (savepoint, restore) = (saved.line("savepoint") + "-2", saved.line("restore"));
        for line in [&savepoint, &restore, "app reset app --to earliest"] {
            let failures = attempt_as(&cluster, &operator, line).await.failures;
            assert!(
                format!("{failures:?}").contains("describe"),
                "{line}: {failures:?}"
            );
        }
    }
    cluster.send(&["a"]).await;
    run("in").await;
    assert_eq!(cluster.shown("out").await, "a=2");
}

#[tokio::test]
async fn a_restore_does_without_a_deleted_input_only_if_a_pattern_has_matched_it() {
    for input in ["in*", "in-old"] {
        let cluster = Cluster::new(1).await;
        cluster.create("in-old", 1).await;
        cluster.send_to("in-old", "a", "a", at("10:00")).await;
        cluster.run(counting(input, "out")).await;
        let saved = Savepoint::make(&cluster).await;
        let admin = cluster.client.admin();
        admin.delete_topic("in-old", None).await.unwrap();
        let outcome = attempt(&cluster, &saved.line("restore")).await;
        assert_eq!(outcome.failures.is_empty(), input == "in*");
        let told = format!("{:?} {:?}", outcome.failures, outcome.notes);
        assert!(told.contains("in-old was deleted"), "{told}");
        cluster.send(&["a"]).await;
        cluster.run(counting("in*", "out")).await;
        assert_eq!(cluster.shown("out").await, "a=2");
    }
}

/// Starts a copy that stands still before it joins the group, until `meanwhile` has ended.
pub(super) async fn joining_after(
    cluster: &Cluster,
    app: App,
    meanwhile: impl Future<Output = ()>,
    then: impl AsyncFnOnce(Running) -> Result<(), Error> + Send + 'static,
) -> Result<(), Error> {
    let address = cluster.brokers[0].address().to_owned();
    let ((started, has_started), (thaw, thawed)) = (oneshot::channel(), mpsc::channel());
    let copy = tokio::task::spawn_blocking(move || {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_all().build().unwrap().block_on(async {
            let client = Client::connect(&address).await.unwrap();
            let copy = app.start(&client).await.unwrap();
            started.send(()).unwrap();
            thawed.recv().unwrap();
            then(copy).await
        })
    });
    has_started.await.unwrap();
    meanwhile.await;
    thaw.send(()).unwrap();
    copy.await.unwrap()
}

#[tokio::test]
async fn a_copy_that_was_out_of_the_group_does_not_join_during_a_restore() {
    let cluster = Cluster::new(1).await;
    cluster.send(&["a"]).await;
    cluster.run(counting("in", "out")).await;
    // A restore begins with these.
    let restore = async {
        change_plan(&cluster, |plan| plan.version = UNFINISHED).await;
        cluster.client.admin().delete_group("app").await.unwrap();
    };
    let end = async |mut copy: Running| in_time(copy.wait()).await.map(drop);
    let ended = joining_after(&cluster, counting("in", "out"), restore, end).await;
    let error = ended.unwrap_err().to_string();
    assert!(error.contains("has not finished"), "{error}");
    assert_eq!(cluster.shown("out").await, "a=1");
}

#[tokio::test]
async fn a_copy_that_was_out_of_the_group_during_a_restore_is_planned_anew() {
    const KEYS: [&str; 4] = ["a", "b", "c", "d"];
    let direct = || {
        let app = app();
        app.stream(&text("in")).count().to(&Topic::json("out"));
        app
    };
    let cluster = Cluster::new(1).await;
    cluster.send(&KEYS).await;
    cluster.run(direct()).await;
    let saved = Savepoint::make(&cluster).await;
    let restore = async {
        command(&cluster, &(saved.line("restore") + " --tasks 3")).await;
        cluster.send(&KEYS).await;
    };
    let read = async |mut copy: Running| {
        until(&mut copy, |status| status.summary.records == 4).await;
        copy.stop().await.map(drop)
    };
    let ended = joining_after(&cluster, direct(), restore, read).await;
    ended.unwrap();
    cluster.run(direct()).await;
    assert_eq!(cluster.shown("out").await, "a=2 b=2 c=2 d=2");
}
