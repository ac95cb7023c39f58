//! Workers whose cluster loses all its disks, and comes back from its bucket.

use highwater_client::Restore;
use highwater_tests::backup::{take_point, until_restored};

use super::*;
use crate::cluster::object_storage::servers::Server;

/// Points follow each other closely, and the collector is right behind them.
fn with_points(setup: Setup) -> Setup {
    with_small_chunks(setup)
        .set("remote.point_interval_ms", 300)
        .set("remote.points_kept", 2)
        .set("remote.collect_interval_ms", 200)
}

impl Workers {
    fn evicting(setup: &Setup, job: &'static str, topics: &[&str]) -> Self {
        let scene = Scene::around(Cluster::started(setup, BROKERS).unwrap());
        for topic in topics {
            scene.topic_with(topic, PARTITIONS, BROKERS, &[("local.retention.ms", "0")]);
        }
        Self::start_in(scene, job)
    }

    /// Takes a point while they work, and restores a new cluster, of which a broker is killed
    /// meanwhile. Returns what they had printed before the point. They are not started again.
    fn lose_all_disks(&mut self, setup: &Setup) -> String {
        let (printed, admin) = (self.printed(), self.client.admin());
        let old = self.scene.runtime.block_on(take_point(&admin)).cluster_id;
        self.assert_running();
        self.processes.clear();
        (1..=BROKERS).for_each(|number| self.scene.cluster.kill(number).unwrap());
        let scene = Scene::around(Cluster::started(setup, BROKERS).unwrap());
        let client = scene.runtime.block_on(Client::connect(&addresses(&scene)));
        (self.client, self.scene) = (client.unwrap(), scene);
        let admin = self.client.admin();
        self.scene.runtime.block_on(async {
            let points = admin.points(Some(&old)).await.unwrap();
            let point = points.iter().rfind(|point| point.is_exact).unwrap();
            let restore = Restore::cluster(&old).point(point.number);
            admin.restore(restore).await.unwrap();
        });
        let victim = rand::random_range(1..=BROKERS);
        self.scene.cluster.kill(victim).unwrap();
        self.scene.cluster.start(victim).unwrap();
        self.scene.runtime.block_on(until_restored(&admin));
        printed
    }
}

fn restore_bank(setup: &Setup) {
    let mut bank = Workers::evicting(setup, "transfer", &["accounts"]);
    (0..rounds(1).div_ceil(2)).for_each(|round| bank.round(round, &mut |_| {}));
    let before = bank.lose_all_disks(setup);
    let restored = bank.read("accounts");
    assert_balanced(&restored);
    for line in bank.printed().lines() {
        match line.split_once(' ').unwrap() {
            ("aborted", id) => assert!(!restored.contains_key(id), "{line}"),
            (_, id) => assert!(restored.contains_key(id) || !before.contains(id), "{line}"),
        }
    }
    (0..WORKERS).for_each(|number| bank.restart(number));
    bank.progress(&mut |_| {});
    bank.stop();
    let all = bank.read("accounts");
    assert_balanced(&all);
    assert!(all.len() > restored.len() && restored.keys().all(|id| all.contains_key(id)));
}

#[test]
fn a_bank_comes_back_from_a_directory_with_the_right_sum() {
    let bucket = tempfile::tempdir().unwrap();
    restore_bank(&with_points(with_bucket(bucket.path().to_str().unwrap())));
}

#[test]
fn a_bank_comes_back_from_a_real_server_with_the_right_sum() {
    if let Some(server) = Server::start() {
        restore_bank(&with_points(server.setup()));
    }
}

#[test]
fn a_restored_group_copies_each_record_exactly_once() {
    let bucket = tempfile::tempdir().unwrap();
    let setup = with_points(with_bucket(bucket.path().to_str().unwrap()));
    let (mut copiers, mut produced) = (Workers::evicting(&setup, "copy", &["input", "output"]), 0);
    // Enough input that the copiers are still at work when the point is taken.
    let feeds = quick_or_thorough(3, 10);
    copiers.progress(&mut |workers| (0..feeds).for_each(|_| workers.feed(&mut produced)));
    copiers.lose_all_disks(&setup);
    (0..WORKERS).for_each(|number| copiers.restart(number));
    copiers.check_copies(produced);
}
