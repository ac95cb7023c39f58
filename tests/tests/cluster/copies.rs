//! Copies of data directories beside the cluster that they were taken from.

use std::net::TcpListener;

use highwater_kit::PATIENCE;
use highwater_kit::cluster::Cluster;
use highwater_kit::process::{Broker, Finished};
use highwater_kit::wait_for;
use highwater_proto::v1::DescribeClusterResponse;
use highwater_tests::checker::FinalLog;
use highwater_tests::data_files::copy_folder;
use highwater_tests::history::History;
use highwater_tests::workload::api::Api;
use highwater_tests::workload::read_all;

use crate::cluster::controller_damage::{reasons, recover_from};
use crate::cluster::scene::{BROKERS, Scene, calm, lingering, setup, wait_for_acks_in};

/// Stops all brokers and copies their data directories. The copies have other ports, and seeds that
/// name only each other.
pub(crate) fn stop_and_copy(live: &mut Scene) -> Scene {
    let numbers = live.cluster.numbers();
    let copies = Cluster::new(&setup(), numbers.max().unwrap()).unwrap();
    for number in live.cluster.numbers() {
        live.cluster.kill(number).unwrap();
    }
    for number in live.cluster.numbers() {
        let original = live.cluster.broker(number).data_dir();
        copy_folder(original, copies.broker(number).data_dir()).unwrap();
    }
    Scene::around(copies)
}

fn spawn(scene: &mut Scene, numbers: &[u32]) {
    for number in numbers {
        scene.cluster.spawn(*number).unwrap();
    }
}

fn start(scene: &mut Scene, numbers: &[u32]) {
    spawn(scene, numbers);
    scene.cluster.wait_ready().unwrap();
}

/// Waits until a broker has ended by itself, with this in its error.
fn assert_ends(scene: &mut Scene, number: u32, expected: &str) {
    let ending = |broker: &mut Broker| broker.wait_exit(PATIENCE);
    let status = scene.cluster.change(number, ending).unwrap();
    let log = scene.cluster.broker(number).log();
    assert_eq!(status.code(), Some(1), "{log}");
    let error = log.lines().rfind(|line| line.starts_with("error: "));
    assert!(error.unwrap().contains(expected), "{log}");
}

fn described(scene: &Scene, number: u32) -> DescribeClusterResponse {
    let _context = scene.runtime.enter();
    let api = Api::new(scene.cluster.broker(number).address());
    wait_for("an answer", || {
        scene.runtime.block_on(api.describe_cluster()).ok()
    })
}

/// Asserts that the running brokers send clients to each other, and know of no copy.
fn assert_undisturbed(scene: &Scene) {
    let addresses = scene.cluster.addresses();
    let ports: Vec<_> = addresses.iter().map(|at| u32::from(at.port())).collect();
    for number in scene.cluster.numbers() {
        let brokers = described(scene, number).brokers;
        let told: Vec<_> = brokers.iter().map(|broker| broker.port).collect();
        assert_eq!(told, ports, "broker {number}");
        assert!(!reasons(scene, number).contains("OTHER_CLUSTER"));
        let log = scene.cluster.broker(number).log();
        assert!(!log.contains("log cannot be used"), "{log}");
    }
}

/// How often the brokers have taken another one for restarted.
fn restarts_seen(scene: &Scene) -> usize {
    let logs = scene.cluster.numbers();
    let logs = logs.map(|number| scene.cluster.broker(number).log());
    logs.map(|log| log.matches("it restarted").count()).sum()
}

fn run_fork(copies: &Scene, numbers: &[u32], more: &[&str]) -> Finished {
    let mut arguments = vec!["fork"];
    for number in numbers {
        let data_dir = copies.cluster.broker(*number).data_dir();
        arguments.extend(["--data-dir", data_dir.to_str().unwrap()]);
    }
    arguments.extend(more);
    copies.cluster.broker(1).run(&arguments).unwrap()
}

/// Runs `highwater-broker fork`. The id of the new cluster.
pub(crate) fn fork(copies: &Scene, numbers: &[u32], more: &[&str]) -> String {
    let done = run_fork(copies, numbers, more);
    assert!(done.status.success(), "{}", done.stderr);
    let mut lines = done.stdout.lines();
    let cluster = lines.find_map(|line| line.strip_prefix("forked into cluster "));
    cluster.unwrap().to_owned()
}

fn cluster_id(scene: &Scene, number: u32) -> String {
    let id = uuid::Uuid::from_slice(&described(scene, number).cluster_id);
    id.unwrap().to_string()
}

/// Makes a broker listen for the others at a new port from its next start on.
fn move_broker(scene: &mut Scene, number: u32) {
    let moving = |broker: &mut Broker| {
        broker.set("server.peer.address", "\"127.0.0.1:0\"");
        broker.set("server.peer.advertised", "\"\"");
        Ok(())
    };
    scene.cluster.change(number, moving).unwrap();
}

fn assert_holds(scene: &Scene, expected: &FinalLog) {
    let (mut router, history) = (scene.router(), History::default());
    let reading = read_all(&mut router, expected.place, &history);
    let read = scene.runtime.block_on(reading).unwrap();
    assert!(!expected.records.is_empty());
    assert_eq!(read.records, expected.records);
}

#[test]
fn copies_of_all_brokers_end_before_they_call_the_running_cluster() {
    let mut live = Scene::with_network();
    let places = live.topic("events", 3);
    let load = live.load(places.clone());
    wait_for_acks_in(&load, &places, 20);
    let mut copies = stop_and_copy(&mut live);
    start(&mut live, &[1, 2, 3]);
    wait_for_acks_in(&load, &places, 20);
    let restarts = restarts_seen(&live);

    spawn(&mut copies, &[1, 2, 3]);
    for number in 1..=BROKERS {
        let door = live.cluster.network().door(number);
        let expected = format!("broker {number} is already running at {door}");
        assert_ends(&mut copies, number, &expected);
    }
    assert_eq!(restarts_seen(&live), restarts);
    // The original is away for a moment, and its copy does not take its place.
    live.cluster.kill(3).unwrap();
    spawn(&mut copies, &[3]);
    assert_ends(&mut copies, 3, "names none of the running brokers");
    live.cluster.start(3).unwrap();
    wait_for_acks_in(&load, &places, 20);
    assert_undisturbed(&live);
    load.judge(&calm());
}

#[test]
fn a_broker_moves_after_a_kill_and_the_others_refuse_its_copy() {
    let mut live = Scene::with_network();
    let places = live.topic("events", 3);
    let load = live.load(places.clone());
    wait_for_acks_in(&load, &places, 20);
    live.cluster.kill(3).unwrap();
    let mut copies = Scene::around(Cluster::new(&setup(), BROKERS).unwrap());
    let original = live.cluster.broker(3).data_dir();
    copy_folder(original, copies.cluster.broker(3).data_dir()).unwrap();
    move_broker(&mut live, 3);
    live.cluster.start(3).unwrap();
    live.until_in_sync(&live.admin(), "events", 3);
    let restarts = restarts_seen(&live);

    // The copy does not know where its original is.
    let seeds = format!("{:?}", live.cluster.seeds());
    let naming = |copy: &mut Broker| {
        copy.set("cluster.seeds", seeds);
        Ok(())
    };
    copies.cluster.change(3, naming).unwrap();
    spawn(&mut copies, &[3]);
    assert_ends(&mut copies, 3, "broker 3 is already running at");
    assert_eq!(restarts_seen(&live), restarts);
    wait_for_acks_in(&load, &places, 20);
    assert_undisturbed(&live);
    load.judge(&calm());
}

#[test]
fn a_majority_of_copies_does_not_win_a_broker_that_restarts() {
    let mut live = Scene::with_network();
    let places = live.topic("events", 3);
    let mut copies = stop_and_copy(&mut live);
    // With the originals off, this is a restore. It keeps calling broker 3 at its address.
    start(&mut copies, &[1, 2]);
    copies.topic_with("only-in-the-copy", 1, 2, &[]);
    start(&mut live, &[1, 2]);
    let load = live.load(places.clone());
    for starts in 1..=2 {
        live.cluster.start(3).unwrap();
        wait_for("both copies to be refused", || {
            let log = live.cluster.broker(3).log();
            (log.matches("a second process for a running").count() >= 2 * starts).then_some(())
        });
        wait_for_acks_in(&load, &places, 20);
        assert_undisturbed(&live);
        assert_eq!(described(&live, 3).topic_count, 1);
        live.cluster.kill(3).unwrap();
    }
    load.judge(&calm());
}

#[test]
fn a_process_that_wakes_after_its_broker_was_restarted_elsewhere_ends() {
    let mut live = Scene::with_network();
    let places = live.topic("events", 3);
    let load = live.load(places.clone());
    wait_for_acks_in(&load, &places, 20);
    live.cluster.freeze(3).unwrap();
    let setup = live.cluster.broker(3).setup().clone();
    let mut successor = Broker::new(setup).unwrap();
    successor.set("server.peer.address", "\"127.0.0.1:0\"");
    successor.set("server.peer.advertised", "\"\"");
    copy_folder(live.cluster.broker(3).data_dir(), successor.data_dir()).unwrap();
    successor.spawn().unwrap();
    assert!(successor.is_ready_within(PATIENCE).unwrap());
    live.cluster.thaw(3).unwrap();
    assert_ends(&mut live, 3, "broker 3 is already running at");
    assert!(successor.is_running());
    wait_for_acks_in(&load, &places, 20);
    load.judge(&lingering());
}

#[test]
fn forked_copies_are_a_cluster_of_their_own_with_all_records() {
    let mut live = Scene::with_network();
    let places = live.topic("events", 2);
    let load = live.load(places.clone());
    wait_for_acks_in(&load, &places, 20);
    let written = load.finish().unwrap();
    let mut copies = stop_and_copy(&mut live);
    start(&mut live, &[1, 2, 3]);

    // An interrupted command is repeated, and one copy is forgotten.
    let cluster = fork(&copies, &[1], &[]);
    assert_eq!(fork(&copies, &[2, 1], &[]), cluster);
    start(&mut copies, &[1, 2]);
    assert_eq!(cluster_id(&copies, 1), cluster);
    assert_ne!(cluster_id(&live, 1), cluster);
    let absent = &described(&copies, 1).brokers[2];
    assert_eq!((absent.host.as_str(), absent.port), ("", 0));
    spawn(&mut copies, &[3]);
    assert_ends(&mut copies, 3, "highwater-broker fork");
    assert_eq!(fork(&copies, &[3], &["--cluster-id", &cluster]), cluster);
    start(&mut copies, &[3]);
    for log in &written {
        assert_holds(&copies, log);
    }

    for scene in [&mut copies, &mut live] {
        scene.cluster.kill(1).unwrap();
        scene.cluster.start(1).unwrap();
    }
    let only_here = copies.topic("only-in-the-copy", 1);
    let load = copies.load(only_here.clone());
    wait_for_acks_in(&load, &only_here, 20);
    load.judge(&calm());
    assert_eq!(described(&live, 1).topic_count, 1);
    assert_undisturbed(&live);
    assert_undisturbed(&copies);
}

#[test]
fn a_fork_calls_no_address_of_its_original_and_names_the_copy_that_was_left_out() {
    let mut live = Scene::with_network();
    for number in 1..=BROKERS {
        live.cluster.kill(number).unwrap();
        move_broker(&mut live, number);
        live.cluster.start(number).unwrap();
    }
    let mut copies = stop_and_copy(&mut live);
    let cluster = fork(&copies, &[1, 2], &[]);
    // Nobody accepts, so a connection would still wait at the end.
    let log = live.cluster.broker(3).log();
    let ready = log.lines().rfind(|line| line.contains("broker is ready"));
    let address = ready.unwrap().split("peer=").nth(1).unwrap();
    let original = TcpListener::bind(address.split(' ').next().unwrap()).unwrap();
    original.set_nonblocking(true).unwrap();

    // The first start ends before it has a majority.
    spawn(&mut copies, &[1]);
    wait_for("a start", || {
        let log = copies.cluster.broker(1).log();
        log.contains("no connection to a broker").then_some(())
    });
    copies.cluster.kill(1).unwrap();
    start(&mut copies, &[1, 2]);
    copies.cluster.kill(2).unwrap();
    start(&mut copies, &[2]);
    let called = original.accept().map(drop).unwrap_err();
    assert_eq!(called.kind(), std::io::ErrorKind::WouldBlock);
    drop(original);

    spawn(&mut copies, &[3]);
    assert_ends(&mut copies, 3, &format!("--cluster-id {cluster}"));
}

#[test]
fn a_fork_refuses_the_seeds_of_its_original_and_one_copy_can_be_recovered_alone() {
    let mut live = Scene::with_network();
    live.topic("events", 1);
    let mut copies = stop_and_copy(&mut live);
    start(&mut live, &[1, 2, 3]);
    let own = run_fork(&copies, &[1], &["--cluster-id", &cluster_id(&live, 1)]);
    assert!(own.stderr.contains("nothing was changed"), "{}", own.stderr);
    let running = run_fork(&live, &[1], &[]);
    assert!(running.stderr.contains("lock"), "{}", running.stderr);

    fork(&copies, &[1], &[]);
    let name_seeds = |copies: &mut Scene, seeds: String| {
        let naming = |copy: &mut Broker| {
            copy.set("cluster.seeds", format!("{seeds:?}"));
            Ok(())
        };
        copies.cluster.change(1, naming).unwrap();
    };
    name_seeds(&mut copies, live.cluster.seeds());
    spawn(&mut copies, &[1]);
    assert_ends(&mut copies, 1, "name only the copies in cluster.seeds");

    name_seeds(&mut copies, String::new());
    let recovered = recover_from(&copies, 1);
    let late = run_fork(&copies, &[2], &["--cluster-id", &recovered]);
    assert!(late.stderr.contains("--follow"), "{}", late.stderr);
    start(&mut copies, &[1]);
    let alone = described(&copies, 1);
    assert_eq!(alone.topic_count, 1);
    assert!(alone.brokers[1..].iter().all(|other| other.port == 0));
    assert_undisturbed(&live);
}

#[test]
fn the_copy_of_a_single_broker_runs_beside_it_once_it_is_forked() {
    let mut live = Scene::around(Cluster::started(&setup(), 1).unwrap());
    live.topic_with("events", 1, 1, &[]);
    let mut copies = stop_and_copy(&mut live);
    start(&mut live, &[1]);
    spawn(&mut copies, &[1]);
    assert_ends(&mut copies, 1, "broker 1 is already running at");
    let cluster = fork(&copies, &[1], &[]);
    for _ in 0..2 {
        start(&mut copies, &[1]);
        assert_eq!(cluster_id(&copies, 1), cluster);
        assert_eq!(described(&copies, 1).topic_count, 1);
        assert_undisturbed(&copies);
        copies.cluster.kill(1).unwrap();
    }
}
