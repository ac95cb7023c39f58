//! What health, `topic explain`, `cluster recover` and the metric say of a partition that takes no
//! records, and what a recovery makes of it.

use std::net::SocketAddr;
use std::process::Output;
use std::sync::Arc;
use std::time::Instant;

use highwater_broker::Broker;
use highwater_client::{
    Admin, Client, Moves, Reason, Reassignment, Record, TransactionOwner, TransactionState,
};
use highwater_kit::network::Network;
use highwater_kit::{PATIENCE, until};
use highwater_storage::fs::{Fault, FsOperation, SimFs};
use serde_json::{Value, json};

use super::faults::is_stored;
use super::scrub::{DAMAGED, damage};
use super::stage::{Cluster, Stage, attempt, metric, of_topic, run, seek, until_says};

/// A way in which partition 0 of `t` comes to take no records.
#[derive(Clone, Copy, Debug)]
enum Way {
    DiskFull,
    OnlyLogFailed,
    OnlyLogDamaged,
    TooFewInSync,
    OnlyReplicaDown,
    MajorityDown,
    CutOff,
    CacheLostAndDown,
    RebuildingAndDown,
    RebuildingAndLost,
    OnlyReplicaMovesToTheDead,
    MajorityMovesToTheDead,
}

/// What the tools say.
#[derive(Debug)]
struct Row {
    way: Way,
    /// A critical finding of `cluster health`.
    finding: &'static str,
    /// The cause in `topic explain`, which is stuck.
    cause: &'static str,
    /// What both say.
    words: &'static [&'static str],
    /// The brokers that `recover --dry-run` counts as lost, and whether a replica is left.
    recovery: Option<(&'static [u32], bool)>,
    /// What it says besides.
    note: &'static str,
    /// Whether `highwater_partitions_without_leader` counts it.
    is_counted: bool,
}

const LED: Row = Row {
    way: Way::DiskFull,
    finding: "DISK_FULL",
    cause: "disk_floor",
    words: &["storage.min_free_bytes"],
    recovery: None,
    note: "every partition has a leader",
    is_counted: false,
};

const LEADERLESS: Row = Row {
    way: Way::MajorityDown,
    finding: "NO_LEADER",
    cause: "no_quorum",
    words: &["broker 2 is down, broker 3 is down", "brokers 2, 3 back"],
    recovery: Some((&[2, 3], true)),
    note: "",
    is_counted: true,
};

const TABLE: &[Row] = &[
    LED,
    Row {
        way: Way::TooFewInSync,
        finding: "NOT_ENOUGH_REPLICAS",
        cause: "not_enough_in_sync",
        words: &["min.insync.replicas"],
        ..LED
    },
    Row {
        way: Way::OnlyLogFailed,
        finding: "LOG_FAILED",
        cause: "log_failed",
        words: &["No other broker holds the partition"],
        recovery: Some((&[1], false)),
        ..LEADERLESS
    },
    Row {
        way: Way::OnlyLogDamaged,
        finding: "LOG_DAMAGED",
        cause: "quarantined",
        words: &["No other broker holds the partition", "--accept-loss"],
        recovery: Some((&[1], false)),
        ..LEADERLESS
    },
    Row {
        way: Way::OnlyReplicaDown,
        words: &["its only replica is missing: broker 3 is down"],
        recovery: Some((&[3], false)),
        ..LEADERLESS
    },
    LEADERLESS,
    Row {
        way: Way::CutOff,
        cause: "election_overdue",
        words: &["check the network between their brokers"],
        note: "a recovery is no help now",
        ..LEADERLESS
    },
    Row {
        way: Way::CacheLostAndDown,
        words: &["broker 2 may have lost cached records", "broker 3 back"],
        recovery: Some((&[3], true)),
        ..LEADERLESS
    },
    Row {
        way: Way::RebuildingAndDown,
        words: &["on broker 2 is being rebuilt", "bring broker 3 back"],
        ..LEADERLESS
    },
    Row {
        way: Way::RebuildingAndLost,
        words: &["on broker 3 was lost", "waiting does not help"],
        ..LEADERLESS
    },
    Row {
        way: Way::OnlyReplicaMovesToTheDead,
        words: &["its move", "broker 4 is down", "cluster recover t"],
        recovery: Some((&[4], true)),
        ..LEADERLESS
    },
    Row {
        way: Way::MajorityMovesToTheDead,
        words: &["its move", "brokers 4, 5 back", "cluster recover t"],
        recovery: Some((&[4, 5], true)),
        ..LEADERLESS
    },
];

#[tokio::test(flavor = "multi_thread")]
async fn all_tools_agree_on_each_way_in_which_a_partition_takes_no_records() {
    for row in TABLE {
        let scene = provoke(row.way).await;
        let what = format!("the tools to agree on {:?}", row.way);
        until(&what, async || {
            let checked = row.check(&scene).await;
            checked.inspect_err(|problem| println!("{problem}")).is_ok()
        })
        .await;
    }
}

/// So many brokers, all of which are controllers, and the network between them.
async fn cluster_of(brokers: u32) -> (Cluster, Network) {
    if brokers == 3 {
        return Cluster::start_with_passages().await;
    }
    let mut cluster = Cluster::new(brokers, brokers, |id, config| {
        // So that the second replica of a partition goes to broker 4.
        config.rack = if id == 4 { "b" } else { "a" }.to_owned();
        config.groups.coordinators = 1;
        config.cluster.controller_voters = config.cluster.seeds().len();
    });
    let network = cluster.network();
    cluster.start_all(&Vec::from_iter(1..=brokers)).await;
    (cluster, network)
}

/// Brokers in trouble.
enum Scene {
    One(Box<Stage>),
    Many(Cluster, #[expect(dead_code, reason = "kept open")] Network),
}

impl Row {
    /// What the tools do not say yet.
    async fn check(&self, scene: &Scene) -> Result<(), String> {
        let (address, pages) = match scene {
            Scene::One(one) => (one.address(), Vec::from_iter(one.broker.addresses().http)),
            Scene::Many(cluster, _) => (cluster.addresses(), cluster.http_addresses()),
        };
        let has_words = |text: &Value| {
            let text = text.as_str().unwrap_or_default();
            self.words.iter().all(|words| text.contains(words))
        };
        let explained = printed(&attempt(&address, &["topic", "explain", "t"]).await);
        let line = &explained[0];
        let is_stuck = line["progress"] == "stuck" && line["cause"] == self.cause;
        require(is_stuck && has_words(&line["explanation"]), &explained)?;

        let output = attempt(&address, &["cluster", "health"]).await;
        let health = printed(&output);
        let findings = || health["findings"].as_array().into_iter().flatten();
        let is_it = |one: &Value| {
            one["reason"] == self.finding
                && one["state"] == "critical"
                && has_words(&one["message"])
        };
        require(findings().any(is_it), &health)?;
        require(output.status.code() == Some(1), &output)?;
        let has = |reason: &str| findings().any(|one| one["reason"] == reason);
        require(has("NO_LEADER") == self.is_counted, &health)?;
        for soothing in ["no action is needed", "a second or two"] {
            let said = format!("{explained}{health}");
            require(!said.contains(soothing), &said)?;
        }

        let output = attempt(&address, &["cluster", "recover", "t", "--dry-run"]).await;
        let plan = printed(&output);
        let listed = plan.get(0).map(|one| {
            let mut lost: Vec<u32> = serde_json::from_value(one["lost"].clone()).unwrap();
            lost.sort_unstable();
            (lost, !one["survivor"].is_null())
        });
        let expected = self
            .recovery
            .map(|(lost, is_left)| (lost.to_vec(), is_left));
        let is_told = noted(&output).contains(self.note);
        require(
            output.status.success() && listed == expected && is_told,
            &output,
        )?;

        // As in the alert, the highest value counts. The coordinator may be without a leader too.
        let counts = futures::future::join_all(pages.into_iter().map(leaderless)).await;
        let expected = u32::from(self.is_counted) + u32::from(has("NO_COORDINATOR"));
        require(counts.iter().max() == Some(&expected), &counts)
    }
}

fn require(holds: bool, seen: &impl std::fmt::Debug) -> Result<(), String> {
    holds.then_some(()).ok_or_else(|| format!("{seen:?}"))
}

fn printed(output: &Output) -> Value {
    serde_json::from_slice(&output.stdout).unwrap_or_default()
}

fn noted(output: &Output) -> String {
    String::from_utf8(output.stderr.clone()).unwrap()
}

/// The metric of a broker.
async fn leaderless(address: SocketAddr) -> u32 {
    metric(address, "highwater_partitions_without_leader").await
}

async fn provoke(way: Way) -> Scene {
    let size = match way {
        Way::DiskFull | Way::OnlyLogFailed => return Scene::One(Box::new(alone(way).await)),
        Way::TooFewInSync
        | Way::OnlyLogDamaged
        | Way::OnlyReplicaDown
        | Way::MajorityDown
        | Way::CutOff
        | Way::CacheLostAndDown => 3,
        _ => 5,
    };
    let (mut cluster, network) = cluster_of(size).await;
    match way {
        // A move to 4 alone asks that broker just before, which leaves no time to cut it off.
        Way::OnlyReplicaMovesToTheDead => {
            move_to_the_dead(&mut cluster, &network, "1", "1,4").await;
        }
        Way::MajorityMovesToTheDead => {
            move_to_the_dead(&mut cluster, &network, "1,2,3", "1,4,5").await;
        }
        Way::OnlyLogDamaged => damage_the_only_log(&mut cluster).await,
        Way::OnlyReplicaDown => create_on(&cluster, "t", "3").await,
        _ => create_on(&cluster, "t", "1,2,3").await,
    }
    match way {
        Way::TooFewInSync => {
            let strict = ["topic", "alter", "t", "-c", "min.insync.replicas=3"];
            insist(&cluster.addresses(), &strict).await;
            cluster.stop(3).await;
        }
        Way::OnlyReplicaDown => cluster.stop(3).await,
        Way::CutOff => network.close(&[1, 2, 3]),
        Way::CacheLostAndDown => lose_cache_and_broker(&mut cluster).await,
        Way::MajorityDown | Way::RebuildingAndDown | Way::RebuildingAndLost => {
            cluster.stop(2).await;
            cluster.stop(3).await;
        }
        _ => {}
    }
    if matches!(way, Way::RebuildingAndDown | Way::RebuildingAndLost) {
        let first = replace(&mut cluster, 2).await;
        assert!(!first.contains("such as t-0"), "{first}");
    }
    if matches!(way, Way::RebuildingAndLost) {
        let rebuilt = "the replica on broker 2 is being rebuilt";
        seek(async || {
            let check = ["cluster", "replace", "3", "--dry-run"];
            let stranded = printed(&attempt(&cluster.addresses(), &check).await);
            let mut stranded = stranded["needs_recovery"].as_array()?.iter();
            let cause = stranded.find(|one| one["topic"] == "t")?["cause"].as_str()?;
            cause.contains(rebuilt).then_some(())
        })
        .await;
        let second = replace(&mut cluster, 3).await;
        assert!(
            second.contains("warning: the replacement leaves"),
            "{second}"
        );
    }
    Scene::Many(cluster, network)
}

async fn alone(way: Way) -> Stage {
    let (disk, is_full) = (SimFs::new(1), matches!(way, Way::DiskFull));
    let builder = Broker::builder().file_system(Arc::new(disk.clone()));
    let builder = builder.http_address("127.0.0.1:0").configure(|config| {
        if is_full {
            config.storage.min_free_bytes = 1 << 50;
        }
    });
    let stage = Stage::start(builder).await;
    stage.create(1).await;
    if !is_full {
        stage.produce(&["before"]).await;
        of_topic(&stage.address(), 0, "serving").await;
        disk.inject(Fault::new(FsOperation::Write, ".segment").lasting());
    }
    assert!(!is_stored(&stage, b"while").await);
    stage
}

/// Repeats a command until it succeeds.
pub(super) async fn insist(address: &str, arguments: &[&str]) -> Output {
    seek(async || Some(attempt(address, arguments).await).filter(|it| it.status.success())).await
}

async fn admin(cluster: &Cluster) -> Admin {
    Client::connect(&cluster.addresses()).await.unwrap().admin()
}

/// Creates a topic of one partition on these brokers, and waits until all brokers know that.
pub(super) async fn create_on(cluster: &Cluster, topic: &str, brokers: &str) {
    let (address, count) = (cluster.addresses(), brokers.split(',').count().to_string());
    run(
        &address,
        &["topic", "create", topic, "-p", "1", "-r", &count],
    )
    .await;
    let place = ["cluster", "move", topic, "0", "--to", brokers, "--wait"];
    insist(&address, &place).await;
    let admin = admin(cluster).await;
    // This creates the coordinator while all brokers are up.
    seek(async || {
        let refused = admin.delete_group("nobody").await.err()?;
        (refused.reason() == Reason::GroupIdNotFound).then_some(())
    })
    .await;
    for broker in admin.topology(&[]).await.unwrap().brokers {
        seek(async || {
            let described = admin.topic_on(&broker, topic).await.ok()?;
            let placed = described.partitions[0].replicas.iter();
            let placed: Vec<_> = placed.map(u32::to_string).collect();
            let coordinator = admin.topic_on(&broker, "__consumer_groups");
            (placed.join(",") == brokers && coordinator.await.is_ok()).then_some(())
        })
        .await;
    }
}

/// Writes a record to `t` with `write.caching`. Then broker 3 stops, and broker 2 loses its power.
async fn lose_cache_and_broker(cluster: &mut Cluster) {
    let address = cluster.addresses();
    insist(
        &address,
        &["topic", "alter", "t", "-c", "write.caching=true"],
    )
    .await;
    let client = Client::connect(&address).await.unwrap();
    let producer = client.producer().build().unwrap();
    let delivery = producer.send(Record::to("t").value("kept")).await.unwrap();
    delivery.await.unwrap();
    let admin = client.admin();
    for broker in admin.topology(&[]).await.unwrap().brokers {
        seek(async || holds(&admin, &broker, "t").await.then_some(())).await;
    }
    cluster.stop(3).await;
    cluster.stop(2).await;
    // It takes its stop for a power loss.
    std::fs::remove_file(cluster.data_dir(2).join("run")).unwrap();
    cluster.restart(2).await;
}

/// Creates `t` on broker 1 and damages its record. Then a reader meets that, and a writer comes.
async fn damage_the_only_log(cluster: &mut Cluster) {
    create_on(cluster, "t", "1").await;
    let client = Client::connect(&cluster.addresses()).await.unwrap();
    let producer = client.producer().build().unwrap();
    let delivery = producer.send(Record::to("t").value(DAMAGED)).await.unwrap();
    delivery.await.unwrap();
    cluster.stop(1).await;
    damage(&cluster.data_dir(1));
    cluster.restart(1).await;
    let address = cluster.addresses();
    seek(async || {
        let read = attempt(&address, &["consume", "t", "-e"]).await;
        noted(&read).contains("DATA_LOSS").then_some(())
    })
    .await;
    let client = Client::connect(&address).await.unwrap();
    let producer = client.producer().build().unwrap();
    let _refused = producer.send(Record::to("t").value("while")).await.unwrap();
    let (explain, place) = (["topic", "explain", "t"], (Some("t"), Some(0)));
    until_says(
        &address,
        &explain,
        place,
        "quarantined",
        &["No other broker"],
    )
    .await;
}

/// Starts a stopped broker with an empty disk. Returns what the command noted.
async fn replace(cluster: &mut Cluster, broker: u32) -> String {
    let number = broker.to_string();
    let output = insist(&cluster.addresses(), &["cluster", "replace", &number]).await;
    cluster.lose_disk(broker);
    cluster.restart(broker).await;
    noted(&output)
}

/// Moves `t` with one record, and lets the new brokers die after they have caught up and before
/// they hear of their promotion. That moment is short, so a miss is undone and tried again.
async fn move_to_the_dead(cluster: &mut Cluster, network: &Network, from: &str, to: &str) {
    create_on(cluster, "t", from).await;
    let address = cluster.addresses_of(&[1, 2, 3]);
    let client = Client::connect(&address).await.unwrap();
    let producer = client.producer().build().unwrap();
    let delivery = producer.send(Record::to("t").value("kept")).await.unwrap();
    delivery.await.unwrap();
    let (admin, brokers) = (client.admin(), to.split(','));
    let to_ids: Vec<u32> = brokers.map(|id| id.parse().unwrap()).collect();
    let new: Vec<_> = to_ids.iter().copied().filter(|id| *id > 3).collect();
    let brokers = admin.topology(&[]).await.unwrap().brokers;
    for _ in 0..20 {
        // After a miss they count as down for a while, and a new replica would go elsewhere.
        seek(async || {
            let known = admin.topology(&[]).await.ok()?.brokers;
            known.iter().all(|broker| broker.is_up).then_some(())
        })
        .await;
        if from == "1" {
            let raise = || Reassignment::replication_factor("t", 2);
            seek(async || admin.reassign(raise()).await.ok()).await;
        } else {
            let moves = Moves::new().partition("t", 0, &to_ids);
            admin.reassign(moves).await.unwrap();
        }
        let give_up_at = Instant::now() + PATIENCE;
        for broker in &new {
            while !holds(&admin, &brokers[*broker as usize - 1], "t").await {
                assert!(
                    Instant::now() < give_up_at,
                    "broker {broker} copies nothing from {from}: {:?}",
                    admin.topic("t").await
                );
            }
        }
        network.close(&new);
        let is_hit = seek(async || {
            let explained = printed(&attempt(&address, &["topic", "explain", "t"]).await);
            let said = explained[0]["explanation"].as_str()?;
            let plan = admin.lost_partitions(&["t".to_owned()]).await.ok()?;
            // Brokers that die after the end of the move leave no leader either.
            let is_moving = !admin.reassignments(Some("t")).await.ok()?.is_empty();
            let is_hit = is_moving && plan.iter().any(|one| one.is_lossless || from == "1");
            let is_over = explained[0]["progress"] == "stuck" || said.contains("replicas move");
            let metadata = admin.topology(&[]).await.ok()?;
            let is_known = new
                .iter()
                .all(|id| !metadata.brokers[*id as usize - 1].is_up);
            (is_hit || is_over && is_known).then_some(is_hit)
        })
        .await;
        if is_hit {
            for broker in new {
                cluster.stop(broker).await;
            }
            return;
        }
        network.close(&[]);
        if from == "1" {
            insist(&address, &["topic", "alter", "t", "-r", "1"]).await;
        }
        insist(
            &address,
            &["cluster", "move", "t", "0", "--to", from, "--wait"],
        )
        .await;
    }
    panic!("the new brokers never died at the right moment");
}

/// Whether a broker knows that a record of the topic's first partition is committed.
async fn holds(admin: &Admin, broker: &highwater_client::BrokerDescription, topic: &str) -> bool {
    let described = admin.topic_on(broker, topic).await;
    described.is_ok_and(|described| described.partitions[0].end.0 > 0)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_to_dead_brokers_is_recovered_without_loss_and_deletes_no_replica() {
    let (mut cluster, network) = cluster_of(5).await;
    move_to_the_dead(&mut cluster, &network, "1,2,3", "1,4,5").await;
    let address = cluster.addresses();
    for broker in ["4", "5"] {
        insist(&address, &["cluster", "replace", broker]).await;
    }
    let described = run(&address, &["topic", "describe", "t"]).await;
    assert_eq!(described[0]["partitions"][0]["leader"], Value::Null);
    let cancelled = attempt(&address, &["cluster", "cancel", "t", "0"]).await;
    assert_eq!(cancelled.status.code(), Some(1), "{cancelled:?}");
    assert!(
        noted(&cancelled).contains("cluster recover t"),
        "{cancelled:?}"
    );

    let recovered = insist(&address, &["cluster", "recover", "t", "--yes"]).await;
    assert_eq!(printed(&recovered)[0]["lossless"], true, "{recovered:?}");
    seek(async || {
        let described = printed(&attempt(&address, &["topic", "describe", "t"]).await);
        let health = printed(&attempt(&address, &["cluster", "health"]).await).to_string();
        let is_whole = described[0]["partitions"][0]["in_sync"] == json!([1, 2, 3]);
        (is_whole && !health.contains("PARTITION_RECOVERED")).then_some(())
    })
    .await;
    let topic_id = described[0]["topic_id"].as_str().unwrap();
    for (broker, count) in [(1, 1), (2, 2), (3, 2)] {
        cluster.stop(broker).await;
        cluster.restart(broker).await;
        let logs = std::fs::read_dir(cluster.data_dir(broker).join("topics").join(topic_id));
        assert_eq!(logs.unwrap().count(), count, "on broker {broker}");
    }
    let address = cluster.addresses();
    let read = insist(&address, &["consume", "t", "-e"]).await;
    assert_eq!(printed(&read)["value"], "kept");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cached_partition_that_waits_for_a_lost_broker_is_recovered() {
    let (mut cluster, _network) = cluster_of(3).await;
    create_on(&cluster, "t", "1,2,3").await;
    lose_cache_and_broker(&mut cluster).await;
    let address = cluster.addresses();
    insist(&address, &["cluster", "replace", "3"]).await;
    seek(async || {
        let recovered = attempt(&address, &["cluster", "recover", "t", "--yes"]).await;
        let is_done = recovered.status.success() && printed(&recovered)[0]["lossless"] == false;
        is_done.then_some(())
    })
    .await;
    let read = insist(&address, &["consume", "t", "-e"]).await;
    assert_eq!(printed(&read)["value"], "kept");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recovery_names_its_user_and_its_partition_in_the_audit_log() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let mut cluster = Cluster::start_with(|broker, config| {
        if broker == 2 {
            config.audit.file = file.path().to_owned();
        }
    })
    .await;
    let all = cluster.addresses();
    run(&all, &["topic", "create", "t", "-p", "2", "-r", "2"]).await;
    for (partition, to) in [("0", "1,2"), ("1", "2,3")] {
        let place = ["cluster", "move", "t", partition, "--to", to, "--wait"];
        insist(&all, &place).await;
    }
    cluster.stop(3).await;
    let left = cluster.addresses();
    insist(&left, &["cluster", "replace", "3"]).await;
    for how in ["--dry-run", "--yes"] {
        seek(async || {
            let output = attempt(&left, &["cluster", "recover", "t", how]).await;
            (printed(&output)[0]["survivor"] == 2).then_some(())
        })
        .await;
    }
    cluster.stop(2).await;

    let text = std::fs::read_to_string(&file).unwrap();
    let lines = text.lines().map(|line| line.parse::<Value>().unwrap());
    let recoveries =
        lines.filter(|line| line["event"] == "partition_recovered" && line["error"].is_null());
    let [line] = &Vec::from_iter(recoveries)[..] else {
        panic!("not one recovery: {text}");
    };
    assert_eq!(
        ["principal", "from", "topic", "partition", "lost"].map(|field| &line[field]),
        ["User:ANONYMOUS", "127.0.0.1", "t", "1", "3"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recovery_names_the_transactions_that_it_cuts_and_commits_the_committed() {
    let (mut cluster, _network) = cluster_of(5).await;
    create_on(&cluster, "t", "1,2,3").await;
    let client = Client::connect(&cluster.addresses()).await.unwrap();
    let admin = client.admin();
    // The coordinator keeps its majority throughout.
    let coordinator = admin.topic("__consumer_groups").await.unwrap();
    let holders = &coordinator.partitions[0].replicas;
    let doomed: Vec<_> = (1..=5).filter(|id| !holders.contains(id)).collect();
    let survivor = holders[0];
    let far = format!("{},{},{survivor}", doomed[0], doomed[1]);
    create_on(&cluster, "far", &far).await;

    let mut open = Vec::new();
    for id in ["moved-on", "teller"] {
        let producer = client.producer().transaction_timeout(PATIENCE * 4);
        let producer = producer.transactional(id).await.unwrap();
        let transaction = producer.transaction().await.unwrap();
        let delivery = transaction.send(Record::to("far").value(id)).await.unwrap();
        delivery.await.unwrap();
        open.push((producer, transaction));
    }
    let brokers = admin.topology(&[]).await.unwrap().brokers;
    seek(async || {
        let described = admin.topic_on(&brokers[survivor as usize - 1], "far");
        (described.await.ok()?.partitions[0].end.0 == 2).then_some(())
    })
    .await;
    cluster.stop(survivor).await;
    for (_producer, transaction) in open {
        transaction.commit().await.unwrap();
    }
    // A new producer of the id makes the coordinator forget the outcome.
    drop(client.producer().transactional("moved-on").await.unwrap());
    seek(async || {
        let teller = admin
            .transaction(&TransactionOwner::Id("teller".to_owned()))
            .await;
        (teller.ok()?.state == TransactionState::Committed).then_some(())
    })
    .await;
    for broker in &doomed {
        cluster.stop(*broker).await;
    }
    cluster.restart(survivor).await;
    let address = cluster.addresses();
    for broker in &doomed {
        insist(&address, &["cluster", "replace", &broker.to_string()]).await;
    }

    let fates = json!([["moved-on", 0, "forgotten"], ["teller", 1, "committed"]]);
    let told = seek(async || {
        let output = attempt(&address, &["cluster", "recover", "far", "--dry-run"]).await;
        let plan = printed(&output);
        let listed = plan[0]["transactions"].as_array()?.iter();
        let listed = listed.map(|one| json!([one["owner"], one["first_offset"], one["fate"]]));
        (listed.collect::<Value>() == fates).then(|| noted(&output))
    })
    .await;
    assert!(told.contains("teller") && told.contains("may be committed elsewhere"));
    insist(&address, &["cluster", "recover", "far", "--yes"]).await;
    let read = seek(async || {
        let read = attempt(&address, &["consume", "far", "-e"]).await;
        (!read.stdout.is_empty()).then_some(read)
    })
    .await;
    assert_eq!(printed(&read)["value"], "teller", "{read:?}");
}
