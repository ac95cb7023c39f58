//! Reassignments that have a replica which is lost with its disk.

use super::*;

/// A broker comes back with an empty data directory.
fn replace_disk(controller: &mut Controller, id: u32, directory: u128) {
    controller.done(Command::AllowReplacement {
        broker: BrokerId(id),
        avoid: [BrokerId(id)].into(),
        validate_only: false,
    });
    controller.done(Command::RegisterBroker(Registration {
        incarnation_id: Uuid::from_u128(directory),
        ..broker(id)
    }));
}

fn report_voters(controller: &mut Controller, voters: &[ReplicaAssignment]) {
    let report = controller.report(0, voters);
    controller.done(Command::ReportMembers(report));
}

#[test]
fn a_move_whose_new_replica_is_lost_goes_on_with_another() {
    let mut controller = with_topic(5, 1, 3);
    let before = controller.partition(0).replicas.clone();
    controller.done(move_to("a", 0, &[4, 5, 1]));
    let first = controller.target(0);
    let early = controller.report(0, &before);
    replace_disk(&mut controller, 4, 77);
    assert!(controller.is_nothing(early), "it did not know of the loss");
    report_voters(&mut controller, &before);
    let second = controller.target(0);
    for rank in 0..2 {
        assert_eq!(second[rank].broker, first[rank].broker);
        assert!(second[rank].id > first[1].id, "a new id");
    }
    assert_eq!(second[2], before[0]);
    let removed = [(first[0].id, BrokerId(4)), (first[1].id, BrokerId(5))];
    assert_eq!(controller.removed(), removed);
    assert_consistent(controller.image());
    report_voters(&mut controller, &second);
    assert_eq!(controller.brokers(0), [4, 5, 1]);
    assert_eq!(controller.partition(0).reassignment, None);
}

#[test]
fn a_cancelled_move_whose_new_replica_is_lost_stays_cancelled() {
    let mut controller = with_topic(4, 1, 3);
    let before = controller.partition(0).replicas.clone();
    controller.done(move_to("a", 0, &[4, 2, 1]));
    replace_disk(&mut controller, 4, 77);
    controller.done(cancel(Some("a"), Some(0)));
    report_voters(&mut controller, &before);
    assert_eq!(controller.partition(0).replicas, before);
    assert_eq!(controller.partition(0).reassignment, None);
}

#[test]
fn a_change_that_keeps_too_few_whole_replicas_gets_new_ones() {
    let mut controller = with_topic(3, 1, 3);
    let before = controller.partition(0).replicas.clone();
    controller.done(factor("a", 2));
    let first = controller.target(0);
    replace_disk(&mut controller, first[1].broker.0, 77);
    report_voters(&mut controller, &before);
    let second = controller.target(0);
    assert_eq!((second[0], second[1].broker), (first[0], first[1].broker));
    assert_ne!(second[1].id, first[1].id);
    report_voters(&mut controller, &second);
    assert_eq!(controller.partition(0).replicas, second);
    assert_eq!(controller.partition(0).lost, BTreeSet::new());
}

#[test]
fn a_rebuilt_replica_that_is_lost_as_a_voter_is_rebuilt_again() {
    let mut controller = with_topic(3, 1, 3);
    replace_disk(&mut controller, 3, 77);
    controller.done(continue_moves());
    let first = controller.target(0);
    replace_disk(&mut controller, 3, 78);
    controller.done(continue_moves());
    report_voters(&mut controller, &first);
    assert_eq!(controller.partition(0).replica_on(BrokerId(3)), None);
    controller.done(continue_moves());
    let new = controller.partition(0).replica_on(BrokerId(3)).unwrap();
    assert!(new.id > first[2].id, "a new id");
}

#[test]
fn a_move_whose_new_replica_is_damaged_is_undone_and_a_drain_begins_it_again() {
    let mut controller = with_topic(4, 1, 3);
    let before = controller.partition(0).replicas.clone();
    controller.done(decommission(3));
    controller.done(continue_moves());
    let damaged = controller.target(0)[2];
    let refused = controller.refusal_of(replacement(before[0].id));
    assert!(matches!(refused, Error::AlreadyMoving { .. }));
    controller.done(replacement(damaged.id));
    let again = controller.refusal_of(replacement(damaged.id));
    assert!(matches!(again, Error::AlreadyMoving { .. }));
    report_voters(&mut controller, &before);
    assert_eq!(controller.removed(), [(damaged.id, damaged.broker)]);
    controller.done(continue_moves());
    assert!(controller.target(0)[2].id > damaged.id, "a new id");
}

#[test]
fn lowering_is_undone_for_the_rebuild_of_a_replica_that_stays() {
    let mut controller = with_topic(3, 1, 3);
    let before = controller.partition(0).replicas.clone();
    controller.done(factor("a", 2));
    let staying = controller.target(0)[1];
    let leaving = *controller.partition(0).removing().next().unwrap();
    let refused = controller.refusal_of(replacement(leaving.id));
    assert!(matches!(refused, Error::AlreadyMoving { .. }));
    controller.done(replacement(staying.id));
    report_voters(&mut controller, &before);
    controller.done(replacement(staying.id));
    assert!(controller.partition(0).is_rebuilding());
}
