//! How a partition begins again with one replica.

use super::moves::{factor, move_to};
use std::collections::BTreeMap;
use std::time::Duration;

use super::*;
use crate::backup::{BackupCommand, HoldCause, RestoreTopic};
use crate::command::{MembersReport, RecoverPartition, RecoveryReport, Trace};
use crate::partition::Partition;

/// Topic `a` with one partition of so many replicas, on as many brokers.
fn with_topic(replicas: u32) -> Controller {
    let mut controller = Controller::of(replicas);
    let command = CreateTopic {
        partitions: Some(1),
        replication_factor: Some(replicas),
        ..new_topic("a", 1)
    };
    controller.done(Command::CreateTopic(command));
    controller
}

fn only(controller: &Controller) -> Partition {
    let view = controller.machine.view();
    let partition = view.partition(topic_id(1), PartitionIndex(0));
    partition.unwrap().clone()
}

/// Gives up the replicas on these brokers.
fn recover(controller: &Controller, lost: &[u32]) -> RecoverPartition {
    let partition = only(controller);
    let mut replicas = partition.everybody();
    let survivor = replicas.find(|at| !lost.contains(&at.broker.0)).unwrap();
    RecoverPartition {
        topic: "a".to_owned(),
        topic_id: None,
        partition: PartitionIndex(0),
        epoch: partition.epoch,
        survivor: survivor.id,
        lost: lost.iter().copied().map(BrokerId).collect(),
        log_end_offset: 70,
        is_lossy: true,
        traces: traces(lost, &Trace::Silent(Duration::from_secs(60))),
    }
}

fn traces(brokers: &[u32], trace: &Trace) -> BTreeMap<BrokerId, Trace> {
    let brokers = brokers.iter().copied().map(BrokerId);
    brokers.map(|broker| (broker, trace.clone())).collect()
}

fn report(controller: &Controller) -> Command {
    Command::ReportRecovery(RecoveryReport {
        topic_id: topic_id(1),
        partition: PartitionIndex(0),
        group: only(controller).group,
    })
}

#[test]
fn it_is_another_group_and_the_others_belong_to_nothing() {
    let mut controller = with_topic(3);
    let before = only(&controller);
    let command = recover(&controller, &[2, 3]);
    let survivor = command.survivor;
    controller.done(Command::RecoverPartition(command));
    let after = only(&controller);
    assert!(after.group > before.group && after.epoch > before.epoch);
    assert_eq!(after.replicas.len(), 1);
    assert_eq!(after.replicas[0].id, survivor);
    assert!(after.is_in_unclean_recovery());
    // What the others hold may be all that is left of something: it is not deleted.
    assert_eq!(controller.image().removed_replicas().len(), 0);
    // No topic gets the group again.
    controller.done(Command::CreateTopic(new_topic("b", 2)));
    let other = controller.image().partition(topic_id(2), PartitionIndex(0));
    assert!(other.unwrap().group > after.group);
}

#[test]
fn a_partition_keeps_the_group_of_its_last_loss() {
    for is_lossy in [false, true] {
        let mut controller = with_topic(3);
        controller.done(Command::RecoverPartition(RecoverPartition {
            is_lossy,
            ..recover(&controller, &[2, 3])
        }));
        let loss = is_lossy.then_some(only(&controller).group);
        assert_eq!(only(&controller).last_loss, loss);
        controller.done(report(&controller));
        controller.done(Command::RecoverPartition(RecoverPartition {
            is_lossy: false,
            ..recover(&controller, &[])
        }));
        assert_eq!(only(&controller).last_loss, loss);
    }
}

#[test]
fn nobody_who_joins_it_makes_the_changes_of_the_old_group_again() {
    let mut controller = with_topic(3);
    let command = recover(&controller, &[2, 3]);
    controller.done(Command::RecoverPartition(command));
    assert_eq!(only(&controller).founders, []);
}

#[test]
fn nothing_is_given_up_where_a_majority_is_left_or_something_changed() {
    let mut controller = with_topic(3);
    let refused = |controller: &mut Controller, command: RecoverPartition| {
        let error = controller
            .handle(Command::RecoverPartition(command))
            .unwrap_err();
        assert!(matches!(error, Error::CannotRecover { .. }), "{error}");
    };
    let command = recover(&controller, &[3]);
    refused(&mut controller, command);
    let command = recover(&controller, &[2, 3]);
    for broken in [
        RecoverPartition {
            epoch: command.epoch + 1,
            ..command.clone()
        },
        RecoverPartition {
            survivor: ReplicaId(9_999),
            ..command.clone()
        },
        RecoverPartition {
            lost: BTreeSet::from([BrokerId(2), BrokerId(9)]),
            ..command.clone()
        },
        RecoverPartition {
            lost: BTreeSet::from([BrokerId(1), BrokerId(2), BrokerId(3)]),
            ..command.clone()
        },
    ] {
        refused(&mut controller, broken);
    }
    controller.done(Command::RecoverPartition(command.clone()));
    refused(&mut controller, command);
}

#[test]
fn the_lost_target_of_a_move_can_be_given_up() {
    let mut controller = with_topic(1);
    controller.done(Command::RegisterBroker(broker(2)));
    controller.done(move_to("a", 0, &[2]));
    let mut command = recover(&controller, &[2]);
    let traces = std::mem::replace(&mut command.traces, traces(&[2], &Trace::Held));
    let refused = controller.handle(Command::RecoverPartition(command.clone()));
    assert!(refused.unwrap_err().to_string().contains("broker 2 is up"));
    controller.done(Command::RecoverPartition(RecoverPartition {
        traces,
        ..command
    }));
    let after = only(&controller);
    assert_eq!((after.replicas[0].broker.0, after.reassignment), (1, None));
}

#[test]
fn a_replica_that_a_move_adds_can_be_kept() {
    for (change, lost) in [
        (move_to("a", 0, &[3, 4]), &[1, 2][..]),
        (move_to("a", 0, &[3, 4]), &[1]),
        (move_to("a", 0, &[1, 3]), &[2]),
        (factor("a", 4), &[1, 2]),
        (factor("a", 4), &[1]),
    ] {
        let mut controller = with_topic(2);
        for id in [3, 4] {
            controller.done(Command::RegisterBroker(broker(id)));
        }
        controller.done(change);
        let added = *only(&controller).replica_on(BrokerId(3)).unwrap();
        let command = RecoverPartition {
            survivor: added.id,
            ..recover(&controller, lost)
        };
        controller.done(Command::RecoverPartition(command));
        let after = only(&controller);
        assert!(after.is_in_unclean_recovery());
        assert_eq!((after.replicas, after.reassignment), (vec![added], None));
        assert_eq!(controller.image().removed_replicas().len(), 0);
    }
}

#[test]
fn either_replica_of_a_rebuild_can_be_kept_and_the_stopped_one_has_no_vote() {
    for choose in [Partition::replica_on, Partition::replaced_on] {
        let mut controller = with_topic(3);
        let damaged = *only(&controller).replica_on(BrokerId(3)).unwrap();
        assert_eq!(only(&controller).replaced_on(BrokerId(3)), None);
        controller.done(Command::ReplaceReplica {
            topic_id: topic_id(1),
            partition: PartitionIndex(0),
            replica: damaged.id,
        });
        assert_eq!(only(&controller).replaced_on(BrokerId(3)), Some(&damaged));
        let kept = *choose(&only(&controller), BrokerId(3)).unwrap();
        let giving_up = |controller: &Controller, lost| {
            Command::RecoverPartition(RecoverPartition {
                survivor: kept.id,
                ..recover(controller, lost)
            })
        };
        let refusal = controller.refusal_of(giving_up(&controller, &[]));
        assert!(refusal.to_string().contains("2 of 3"), "{refusal}");
        controller.done(giving_up(&controller, &[1]));
        assert_eq!(only(&controller).replicas, [kept]);
        assert_eq!(controller.image().removed_replicas().len(), 0);
    }
}

#[test]
fn a_failed_replica_can_be_kept_beside_a_whole_one_and_completes_no_majority() {
    let mut controller = with_topic(3);
    let with = |controller: &Controller, lost, survivor| {
        let mut command = recover(controller, lost);
        command.traces.insert(BrokerId(1), survivor);
        Command::RecoverPartition(command)
    };
    for (lost, survivor) in [(&[3][..], Trace::Held), (&[], Trace::Useless)] {
        let refusal = controller.refusal_of(with(&controller, lost, survivor));
        assert!(refusal.to_string().contains("2 of 3"), "{refusal}");
    }
    controller.done(with(&controller, &[3], Trace::Useless));
    assert_eq!(only(&controller).replicas[0].broker, BrokerId(1));
}

#[test]
fn an_only_replica_begins_again_without_giving_up_a_broker() {
    let mut controller = with_topic(1);
    let before = only(&controller);
    controller.done(Command::RecoverPartition(recover(&controller, &[])));
    controller.done(report(&controller));
    let after = only(&controller);
    assert!(after.group > before.group);
    assert_eq!((after.replicas, after.recovery), (before.replicas, None));
}

#[test]
fn an_only_replica_begins_again_also_while_a_move_waits_for_it() {
    for is_moving in [false, true] {
        let mut controller = with_topic(2);
        controller.done(Command::RecoverPartition(recover(&controller, &[2])));
        let refusal = controller.refusal_of(factor("a", 2));
        assert!(refusal.to_string().contains("repair"), "{refusal}");
        controller.done(report(&controller));
        let before = only(&controller);
        if is_moving {
            controller.done(factor("a", 2));
        }
        controller.done(Command::RecoverPartition(recover(&controller, &[])));
        controller.done(report(&controller));
        let after = only(&controller);
        assert!(after.group > before.group);
        assert_eq!(
            (after.replicas, after.reassignment),
            (before.replicas, None)
        );
    }
}

#[test]
fn nobody_is_given_up_who_was_silent_for_a_moment_or_holds_what_is_well() {
    let mut controller = with_topic(3);
    let with = |controller: &Controller, third: Option<Trace>| {
        let mut command = recover(controller, &[2, 3]);
        command.traces.remove(&BrokerId(3));
        let third = third.map(|trace| (BrokerId(3), trace));
        command.traces.extend(third);
        Command::RecoverPartition(command)
    };
    let silent = |seconds| Some(Trace::Silent(Duration::from_secs(seconds)));
    for (third, says) in [
        (silent(0), "may return"),
        (silent(59), "highwater cluster replace 3"),
        (Some(Trace::Held), "is up"),
        (None, "is up"),
    ] {
        let command = with(&controller, third);
        let error = controller.handle(command).unwrap_err().to_string();
        assert!(
            error.contains("broker 3") && error.contains(says),
            "{error}"
        );
    }
    // A damaged replica is given up though its broker is there, and for one whose operator named it
    // seconds are enough.
    let damaged = controller
        .machine
        .decide(with(&controller, Some(Trace::Useless)));
    assert!(damaged.is_ok(), "{damaged:?}");
    controller.done(Command::AllowReplacement {
        broker: BrokerId(3),
        avoid: BTreeSet::from([BrokerId(3)]),
        validate_only: false,
    });
    let command = with(&controller, silent(4));
    controller.handle(command).unwrap_err();
    let command = with(&controller, silent(5));
    controller.done(command);
}

#[test]
fn what_was_lost_with_its_data_directory_is_given_up_though_another_one_is_there() {
    let mut controller = with_topic(3);
    for id in [2, 3] {
        controller.done(Command::AllowReplacement {
            broker: BrokerId(id),
            avoid: BTreeSet::from([BrokerId(id)]),
            validate_only: false,
        });
        controller.done(Command::RegisterBroker(Registration {
            incarnation_id: Uuid::from_u128(1_000 + u128::from(id)),
            ..broker(id)
        }));
    }
    let command = RecoverPartition {
        traces: traces(&[2, 3], &Trace::Held),
        ..recover(&controller, &[2, 3])
    };
    controller.done(Command::RecoverPartition(command));
    assert_eq!(only(&controller).replicas.len(), 1);
}

#[test]
fn its_members_change_only_once_it_has_durably_begun_and_then_it_is_over() {
    let mut controller = with_topic(3);
    let command = recover(&controller, &[2, 3]);
    controller.done(Command::RecoverPartition(command));
    let error = controller.handle(factor("a", 3)).unwrap_err();
    assert!(matches!(error, Error::BeingRecovered { .. }), "{error}");
    assert!(controller.handle(move_to("a", 0, &[1, 2, 3])).is_err());
    let told = report(&controller);
    controller.done(told.clone());
    assert!(!only(&controller).is_changing());
    let twice = controller.handle(told).unwrap();
    assert!(matches!(twice, Decision::Answer { .. }));
    // It stays visible until all replicas are there again.
    assert!(only(&controller).recovery.is_some());
    controller.handle(factor("a", 3)).unwrap();
    let partition = only(&controller);
    let target = partition.reassignment.unwrap().target;
    let ended = MembersReport {
        topic_id: topic_id(1),
        partition: PartitionIndex(0),
        epoch: partition.epoch,
        voters: target.iter().map(|replica| replica.id).collect(),
        learners: BTreeSet::new(),
    };
    controller.handle(Command::ReportMembers(ended)).unwrap();
    let partition = only(&controller);
    assert_eq!((partition.replicas.len(), partition.recovery), (3, None));
}

#[test]
fn a_report_about_another_group_says_nothing() {
    let mut controller = with_topic(3);
    let old = report(&controller);
    let command = recover(&controller, &[2, 3]);
    controller.done(Command::RecoverPartition(command));
    let answered = controller.handle(old).unwrap();
    assert!(matches!(answered, Decision::Answer { .. }));
    assert!(only(&controller).is_in_unclean_recovery());
}

#[test]
fn a_recovery_survives_a_snapshot() {
    let mut controller = with_topic(3);
    let command = recover(&controller, &[2, 3]);
    controller.done(Command::RecoverPartition(command));
    let bytes = crate::snapshot::encode(controller.image());
    let restored = crate::snapshot::decode(&bytes).unwrap();
    assert_eq!(&restored, controller.image());
}

#[test]
fn a_cluster_that_goes_on_as_another_one_gives_no_id_twice_and_nobody_begins_as_a_founder() {
    let mut controller = Controller::of(3);
    controller.done(create("a", 2));
    let before = controller.image().clone();
    let cluster_id = Uuid::from_u128(77);
    let change_cluster_id = || Command::ChangeClusterId { cluster_id };
    assert_eq!(controller.done(change_cluster_id()), Response::Done);
    let image = controller.image().clone();
    assert_eq!(image.cluster_id(), Some(cluster_id));
    let lost = 1_000_000;
    assert!(image.next.replica.0 > before.next.replica.0 + lost);
    assert!(image.next.group.0 > before.next.group.0 + lost);
    assert!(image.next.producer.0 > before.next.producer.0 + 1_000_000);
    let partitions = |image: &ClusterImage| image.topic_named("a").unwrap().partitions.clone();
    for (now, was) in partitions(&image).iter().zip(partitions(&before)) {
        assert_eq!((now.group, &now.replicas), (was.group, &was.replicas));
        assert_eq!(now.founders, []);
        assert!(now.epoch > was.epoch);
    }
    // Asked again, as after a crash, nothing more happens.
    let again = controller.handle(change_cluster_id());
    assert!(matches!(again, Ok(Decision::Answer { .. })));
    controller.done(create("b", 1));
    let fresh = controller.image().topic_named("b").unwrap();
    let fresh = &fresh.partitions[0];
    assert!(fresh.group >= image.next.group && fresh.founders.len() == fresh.replicas.len());
}

#[test]
fn the_new_cluster_id_chooses_the_producer_ids_only_from_level_10_on() {
    let next_producer = |level: u32| {
        let mut controller = Controller::of(1);
        controller.raise_to(level);
        let cluster_id = Uuid::from_u128(77);
        controller.done(Command::ChangeClusterId { cluster_id });
        controller.image().next.producer.0
    };
    assert_eq!(next_producer(9), 1_000_000_000);
    assert_eq!(next_producer(10), 1_000_000_077);
}

#[test]
fn a_controller_that_may_have_lost_entries_turns_retention_off() {
    let mut controller = Controller::of(3);
    let setting = |image: &ClusterImage| image.cluster_config().get("upkeep.retention").cloned();
    assert_eq!(setting(controller.image()), None);
    let repaired = controller.image().after_lost_entries(Uuid::nil()).unwrap();
    assert_eq!(setting(&repaired).as_deref(), Some("false"));
    let cluster_id = Uuid::from_u128(77);
    controller.done(Command::ChangeClusterId { cluster_id });
    assert_eq!(setting(controller.image()).as_deref(), Some("false"));
}

#[test]
fn a_fork_keeps_its_brokers_and_forgets_their_addresses() {
    let mut controller = Controller::of(3);
    controller.done(create("a", 2));
    let before = controller.image().clone();
    let cluster_id = Uuid::from_u128(77);
    assert_eq!(
        controller.done(Command::Fork { cluster_id }),
        Response::Done
    );
    let image = controller.image().clone();
    assert_eq!(image.cluster_id(), Some(cluster_id));
    assert_eq!(image.brokers().len(), 3);
    for (now, was) in image.brokers().zip(before.brokers()) {
        let mut expected = (**was).clone();
        assert!(!std::mem::take(&mut expected.listeners).is_empty());
        assert_eq!(**now, expected);
    }
    let restored = crate::snapshot::decode(&crate::snapshot::encode(&image)).unwrap();
    assert_eq!(restored, image);
    let again = controller.handle(Command::Fork { cluster_id });
    assert!(matches!(again, Ok(Decision::Answer { .. })));
}

#[test]
fn it_holds_the_collector_back_and_keeps_the_last_point() {
    let mut controller = with_topic(3);
    controller.bind_at(8);
    controller.take_point(true, 1);
    controller.done(Command::RecoverPartition(recover(&controller, &[2, 3])));
    controller.take_point(true, 1);
    controller.take_point(true, 1);
    assert_eq!(controller.hold(), Some(HoldCause::Recovery));
    assert_eq!(controller.kept(), [1, 3]);
}

#[test]
fn a_replica_that_waits_for_its_seed_is_no_survivor() {
    let mut controller = Controller::of(3);
    controller.bind_at(8);
    let restore = RestoreTopic {
        with_groups: false,
        started_ms: None,
        holds_retention: false,
        later: Vec::new(),
        point: controller.take_point(true, 1).id.number,
        source: topic_id(2),
        erasable: None,
        topic_id: topic_id(1),
        name: "a".to_owned(),
        partitions: 1,
        replication_factor: 3,
        configs: Overrides::new(),
        avoid: BTreeSet::new(),
        validate_only: false,
    };
    controller.done(BackupCommand::RestoreTopic(restore).into());
    let blank = RecoverPartition {
        log_end_offset: 0,
        ..recover(&controller, &[2, 3])
    };
    let refusal = controller.refusal_of(Command::RecoverPartition(blank));
    assert!(refusal.to_string().contains("restored"), "{refusal}");
}
