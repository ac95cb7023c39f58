//! Where the replicas of draining and dead brokers go, and new ones, and that moves which wait
//! hold up no others.

use std::sync::Arc;
use std::time::Duration;

use super::*;
use crate::balance::{BalancePlan, Balancer, Cause};

const MANY: u32 = 300;

fn absent(down: &[u32], dead: &[u32]) -> Absence {
    let set = |ids: &[u32]| BTreeSet::from_iter(ids.iter().copied().map(BrokerId));
    Absence {
        down: &set(down) | &set(dead),
        dead: set(dead),
    }
}

fn placed(name: &str, id: u128, lists: &[&[u32]]) -> Command {
    let list = |ids: &&[u32]| Vec::from_iter(ids.iter().copied().map(BrokerId));
    Command::CreateTopic(CreateTopic {
        partitions: u32::try_from(lists.len()).ok(),
        replication_factor: u32::try_from(lists[0].len()).ok(),
        assignments: lists.iter().map(list).collect(),
        ..new_topic(name, id)
    })
}

/// A broker for each letter, which names its rack, and a topic `a` on these brokers.
fn with_racks(letters: &str, lists: &[&[u32]]) -> Controller {
    let limits = Limits {
        max_partitions_per_topic: MANY,
        max_partitions: 2 * MANY as usize,
        ..LIMITS
    };
    let mut controller = Controller {
        machine: ControllerMachine::new(&[], limits).unwrap(),
        ..Controller::empty()
    };
    controller.done(found());
    for (id, letter) in (1..).zip(letters.chars()) {
        controller.done(Command::RegisterBroker(Registration {
            rack: Some(letter.to_string()),
            ..broker(id)
        }));
    }
    controller.done(placed("a", 1, lists));
    controller
}

impl Controller {
    /// Disks with so much space for logs and a limit of 80 %. Each replica has 100 bytes.
    fn disks(&self, spaces: &[u64]) -> Disks {
        let mut disks = Disks::default();
        for (id, space) in (1..).map(BrokerId).zip(spaces) {
            let all = self.image().topics().flat_map(|topic| &topic.partitions);
            let here = all.filter(|it| it.replicas.iter().any(|at| at.broker == id));
            let logs = Vec::from_iter(here.map(|it| (it.group, 100)));
            disks.add(id, space - 100 * logs.len() as u64, logs, 80);
        }
        disks
    }

    /// The moves that begin or are undone.
    fn go_on(&mut self, absence: &Absence, spaces: &[u64]) -> Vec<PlannedMove> {
        let Absence { down: avoid, dead } = absence.clone();
        let command = Command::ContinueMoves { avoid, dead };
        let decision = self.handle(command.within(self.disks(spaces).into()));
        self.commit_all();
        let (Decision::Propose { response, .. } | Decision::Answer { response, .. }) =
            decision.unwrap();
        match response {
            Response::Moves(planned) => planned,
            other => panic!("{other:?}"),
        }
    }

    /// Gives a broker an empty disk.
    fn wipe(&mut self, id: u32) {
        self.done(Command::AllowReplacement {
            broker: BrokerId(id),
            avoid: [BrokerId(id)].into(),
            validate_only: false,
        });
        self.done(Command::RegisterBroker(Registration {
            incarnation_id: Uuid::from_u128(77),
            ..broker(id)
        }));
    }

    /// The leader of the first partition reports that its move is undone.
    fn undo(&mut self) {
        let report = self.report(0, &self.partition(0).replicas);
        self.done(Command::ReportMembers(report));
    }
}

fn taken_by(moves: &[PlannedMove], id: u32) -> usize {
    let takes = |it: &&PlannedMove| it.to.contains(&BrokerId(id));
    moves.iter().filter(takes).count()
}

#[test]
fn a_drain_takes_a_disk_beyond_its_limit_only_for_a_rack_and_fills_none() {
    for (racks, spaces, on_fourth) in [
        ("abcde", [2_000, 2_000, 2_000, 500, 2_000], 4),
        ("abcde", [2_000, 2_000, 2_000, 0, 2_000], 0),
        ("abcab", [2_000, 2_000, 2_000, 1_000, 2_000], 9),
    ] {
        let mut controller = with_racks(racks, &[&[1, 2, 3][..]; 12]);
        let disks = controller.disks(&spaces);
        let foreseen =
            (controller.image()).plan_decommission(BrokerId(1), &absent(&[], &[]), &disks);
        controller.done(decommission(1));
        let moves = controller.go_on(&absent(&[], &[]), &spaces);
        assert_eq!(
            (moves.len(), taken_by(&moves, 4)),
            (12, on_fourth),
            "{racks}"
        );
        assert_eq!(foreseen.unwrap(), moves);
    }
}

#[test]
fn a_drain_without_room_is_refused_or_waits_for_room() {
    let (mut controller, all_up) = (with_racks("abcd", &[&[1, 2, 3][..]; 6]), absent(&[], &[]));
    let mut spaces = [1_000, 1_000, 1_000, 500];
    let disks = controller.disks(&spaces);
    let refused = (controller.image()).plan_decommission(BrokerId(1), &all_up, &disks);
    let refused = refused.unwrap_err().to_string();
    assert!(
        refused.contains("space for partition 4 of topic `a`"),
        "{refused}"
    );

    controller.done(decommission(1));
    assert_eq!(controller.go_on(&all_up, &spaces).len(), 4);
    assert_eq!(
        controller.go_on(&all_up, &spaces),
        [],
        "moves under way count"
    );
    spaces[3] = 1_000;
    assert_eq!(controller.go_on(&all_up, &spaces).len(), 2);
}

#[test]
fn a_broker_that_a_drain_needs_is_neither_dead_nor_decommissioned() {
    let mut controller = with_racks("abcd", &[&[1, 2, 3]]);
    let (absence, disks) = (absent(&[], &[4]), Disks::default());
    let refused = (controller.image()).plan_decommission(BrokerId(3), &absence, &disks);
    assert!(matches!(refused, Err(Error::CannotDrain { .. })));
    controller.done(decommission(3));
    let refused = controller.refusal_of(decommission(4));
    assert!(matches!(refused, Error::CannotDrain { .. }));
}

#[test]
fn a_drain_does_not_commit_itself_to_a_broker_that_is_down() {
    let mut controller = with_racks("abcd", &[&[1, 2, 3]]);
    controller.done(decommission(3));
    assert_eq!(controller.go_on(&absent(&[4], &[]), &[]), []);
    controller.done(Command::RegisterBroker(broker(5)));
    assert_eq!(taken_by(&controller.go_on(&absent(&[4], &[]), &[]), 5), 1);
}

#[test]
fn a_drain_waits_for_the_broker_that_keeps_its_racks_apart() {
    // Broker 4 shares the rack of the one that leaves, and broker 5 that of one that stays.
    for (absence, to) in [
        (absent(&[4], &[]), None),
        (absent(&[], &[4]), Some(5)),
        (absent(&[1, 4], &[]), Some(5)),
        (absent(&[4], &[3]), Some(5)),
    ] {
        let mut controller = with_racks("abcab", &[&[1, 2, 3]]);
        controller.done(decommission(1));
        let moves = controller.go_on(&absence, &[]);
        assert_eq!(moves.first().map(|it| it.to[0].0), to, "{absence:?}");
        let when_back = controller.go_on(&absent(&[], &[]), &[]);
        assert_eq!(taken_by(&when_back, 4), usize::from(to.is_none()));
    }
}

#[test]
fn a_drain_knows_the_rack_of_a_replica_whose_broker_is_away() {
    for absence in [absent(&[2], &[]), absent(&[], &[2])] {
        let mut controller = with_racks("abcba", &[&[1, 2, 3]]);
        controller.done(decommission(1));
        assert_eq!(taken_by(&controller.go_on(&absence, &[]), 5), 1);
    }
}

#[test]
fn new_partitions_take_a_full_disk_last_and_one_beyond_its_limit_only_for_a_rack() {
    // Broker 4 holds 500 bytes, and every other one more replicas.
    for (racks, space, factor, on_fourth) in [
        ("abcd", 9_000, 3, 2),
        ("abcd", 600, 3, 0),
        ("aabc", 600, 3, 2),
        ("aabc", 500, 3, 0),
        ("abcd", 500, 4, 2),
    ] {
        let mut controller = with_racks(racks, &[&[1, 2, 3][..]; 9]);
        controller.done(placed("b", 2, &[&[4][..]; 5]));
        let disks = Arc::new(controller.disks(&[9_000, 9_000, 9_000, space]));
        let create = Command::CreateTopic(CreateTopic {
            partitions: Some(1),
            replication_factor: Some(factor),
            ..new_topic("c", 3)
        });
        controller.done(create.within(Arc::clone(&disks)));
        controller.done(Command::AddPartitions(add("c", 2)).within(disks));
        let partitions = &controller.image().topic_named("c").unwrap().partitions;
        let replicas = partitions.iter().flat_map(|it| &it.replicas);
        let taken = replicas.filter(|at| at.broker.0 == 4).count();
        assert_eq!(taken, on_fourth, "{racks} {space}");
        assert!(space > 500 || partitions.iter().all(|it| it.replicas[0].broker.0 != 4));
    }
}

#[test]
fn further_replicas_go_where_they_fit_and_full_disks_lose_theirs_first() {
    let mut controller = with_racks("abc", &[&[1][..]; 8]);
    let on = |controller: &Controller, id| {
        let partitions = &controller.image().topic_named("a").unwrap().partitions;
        let replicas = partitions.iter().flat_map(|it| it.coming());
        replicas.filter(|at| at.broker.0 == id).count()
    };
    let disks = controller.disks(&[9_000, 300, 9_000]);
    controller.done(factor("a", 2).within(disks.into()));
    assert_eq!([2, 3].map(|id| on(&controller, id)), [2, 6]);
    end_all(&mut controller);
    controller.commit_all();
    let disks = controller.disks(&[9_000, 200, 9_000]);
    controller.done(factor("a", 1).within(disks.into()));
    assert_eq!(on(&controller, 2), 0);
}

#[test]
fn partitions_without_a_leader_hold_up_no_drain() {
    let mut controller = with_racks("abcd", &[&[1][..]; MANY as usize]);
    controller.done(placed("b", 2, &[&[1, 2, 3]]));
    controller.done(decommission(1));
    let moves = controller.go_on(&absent(&[1], &[]), &[]);
    assert_eq!(Vec::from_iter(moves.iter().map(|it| &it.topic)), ["b"]);
}

#[test]
fn moves_that_wait_for_a_broker_hold_up_no_replacement() {
    let mut controller = with_racks("abcd", &[&[1][..]; MANY as usize]);
    controller.done(placed("b", 2, &[&[1, 2, 3]]));
    for partition in 0..MANY {
        controller.done(move_to("a", partition, &[2]));
    }
    let (image, absence) = (controller.image(), absent(&[], &[1]));
    assert!(Balancer::default().is_due(image, &absence, Duration::ZERO, Duration::ZERO));
    let plan = image.plan_balance(&absence, &Disks::default());
    assert_eq!((plan.moves.len(), plan.begin(image).1), (1, 0));
}

#[test]
fn lowering_the_number_of_replicas_is_undone_if_it_needs_a_broker_that_is_gone() {
    for is_dead in [true, false] {
        let mut controller = with_racks("abcd", &[&[1, 2, 3][..]; MANY as usize]);
        controller.done(factor("a", 2));
        let id = controller.target(0)[1].broker.0;
        let keeps = |it: &u32| controller.target(*it).iter().any(|at| at.broker.0 == id);
        let (stuck, down) = ((0..MANY).filter(keeps).count(), absent(&[id], &[]));
        let going_on = controller.image().moves_in_progress(&down.down);
        assert_eq!(going_on, MANY as usize - stuck);
        assert_eq!(controller.go_on(&down, &[]), []);

        let absence = if is_dead { absent(&[], &[id]) } else { down };
        if is_dead {
            assert!(Balancer::must_undo(controller.image(), &absence));
        } else {
            controller.done(decommission(id));
            assert!(controller.image().wants_moves());
        }
        assert_eq!(controller.go_on(&absence, &[]).len(), stuck);
        controller.undo();
        let moves = controller.go_on(&absence, &[]);
        let plan = controller.image().plan_balance(&absence, &Disks::default());
        assert_eq!(taken_by(&moves, 4) + plan.moves.len(), 1);
    }
}

#[test]
fn rebuilds_that_wait_for_their_broker_are_limited() {
    let mut controller = with_racks("abc", &[&[1, 2, 3][..]; MANY as usize]);
    controller.wipe(3);
    let begun = [(); 2].map(|()| controller.go_on(&absent(&[3], &[]), &[]).len());
    assert_eq!(begun, [MOVES_UNDER_WAY, 0]);
}

#[test]
fn a_dead_broker_that_is_up_between_two_crashes_gives_replicas_and_takes_none() {
    let mut controller = with_racks("abcde", &[&[1, 2, 3], &[1, 2, 4], &[1, 2, 4]]);
    let looping = |id| Absence {
        down: BTreeSet::new(),
        dead: [BrokerId(id)].into(),
    };
    let plan = (controller.image()).plan_balance(&looping(3), &Disks::default());
    assert_eq!((plan.cause, plan.moves.len()), (Some(Cause::DeadBroker), 1));
    controller.done(decommission(1));
    let moves = controller.go_on(&looping(5), &[]);
    assert_eq!((moves.len(), taken_by(&moves, 5)), (3, 0));
}

#[test]
fn a_damaged_replica_is_replaced_if_its_broker_dies_during_the_rebuild() {
    let (mut controller, absence) = (with_racks("abcd", &[&[1, 2, 3]]), absent(&[], &[3]));
    controller.done(replacement(controller.partition(0).replicas[2].id));
    assert!(Balancer::must_undo(controller.image(), &absence));
    controller.go_on(&absence, &[]);
    controller.undo();
    let plan = controller.image().plan_balance(&absence, &Disks::default());
    assert_eq!(plan.moves[0].brokers, [1, 2, 4].map(BrokerId));
}

fn begin_maintenance(controller: &mut Controller, id: u32) {
    controller.done(Command::SetMaintenance {
        broker: BrokerId(id),
        enabled: true,
    });
}

#[test]
fn a_dead_broker_is_replaced_while_another_of_the_partition_is_stopped() {
    let controller = with_racks("abcdeec", &[&[1, 2, 3, 4, 5]]);
    let plan = |down| (controller.image()).plan_balance(&absent(down, &[3]), &Disks::default());
    assert_eq!(plan(&[5]).moves[0].brokers, [1, 2, 7, 4, 5].map(BrokerId));
    assert_eq!(plan(&[4, 5]).moves, [], "it has no majority");
}

#[test]
fn a_waiting_move_gives_way_to_a_rebuild_and_to_the_drain_of_a_broker_that_is_down() {
    for (is_lost, down, expected) in [(true, &[5][..], [1, 2, 3]), (false, &[3, 5], [1, 2, 4])] {
        let (mut controller, absence) = (with_racks("abcde", &[&[1, 2, 3]]), absent(down, &[]));
        controller.done(move_to("a", 0, &[1, 2, 5]));
        match is_lost {
            true => controller.wipe(3),
            false => _ = controller.done(decommission(3)),
        }
        assert!(!Balancer::must_undo(controller.image(), &absence));
        begin_maintenance(&mut controller, 5);
        assert!(Balancer::must_undo(controller.image(), &absence));
        controller.go_on(&absence, &[]);
        controller.undo();
        assert_eq!(
            controller.go_on(&absence, &[])[0].to,
            expected.map(BrokerId)
        );
        assert!(!Balancer::must_undo(controller.image(), &absence));
    }
}

#[test]
fn a_rebuild_on_a_broker_that_is_stopped_for_maintenance_is_not_undone() {
    let mut controller = with_racks("abcdef", &[&[1, 2, 3, 4, 5]]);
    let absence = absent(&[5], &[3]);
    controller.wipe(5);
    begin_maintenance(&mut controller, 5);
    controller.done(decommission(3));
    assert_eq!(taken_by(&controller.go_on(&absence, &[]), 6), 1);
    assert!(!Balancer::must_undo(controller.image(), &absence));
}

#[test]
fn a_move_to_a_broker_that_is_stopped_for_maintenance_gives_way_to_a_replacement() {
    let mut controller = with_racks("abcde", &[&[1, 2, 3]]);
    controller.done(move_to("a", 0, &[5, 2, 3]));
    let absence = absent(&[5], &[3]);
    assert!(!Balancer::must_undo(controller.image(), &absence));
    begin_maintenance(&mut controller, 5);
    assert!(!Balancer::must_undo(controller.image(), &absent(&[5], &[])));
    assert!(Balancer::must_undo(controller.image(), &absence));
    controller.done(decommission(3));
    controller.go_on(&absence, &[]);
    controller.undo();
    assert_eq!(taken_by(&controller.go_on(&absence, &[]), 4), 1);
}

#[test]
fn a_lost_replica_is_rebuilt_elsewhere_while_its_broker_is_dead() {
    for (racks, elsewhere) in [("abcd", 1), ("abc", 0)] {
        let (mut controller, absence) = (with_racks(racks, &[&[1, 2, 3]]), absent(&[], &[3]));
        controller.wipe(3);
        controller.done(continue_moves());
        controller.go_on(&absence, &[]);
        controller.undo();
        let moves = controller.go_on(&absence, &[]);
        assert_eq!((moves.len(), taken_by(&moves, 4)), (elsewhere, elsewhere));
        assert_eq!(controller.go_on(&absence, &[]), []);
        let when_back = controller.go_on(&absent(&[], &[]), &[]);
        assert_eq!(taken_by(&when_back, 3), 1 - elsewhere);
    }
}

#[test]
fn a_partition_with_another_number_of_replicas_than_its_topic_is_looked_after() {
    let mut controller = with_racks("abcde", &[&[1, 2, 3], &[1, 2, 3]]);
    controller.done(factor("a", 4));
    controller.done(cancel(Some("a"), Some(0)));
    end_all(&mut controller);
    controller.commit_all();
    assert_eq!([0, 1].map(|it| controller.brokers(it).len()), [3, 4]);
    let plan = (controller.image()).plan_balance(&absent(&[], &[3]), &Disks::default());
    assert_eq!((plan.cause, plan.moves.len()), (Some(Cause::DeadBroker), 2));
    let (command, _) = plan.begin(controller.image());
    controller.done(command);
}

#[test]
fn replicas_that_a_dead_broker_was_to_add_are_added_elsewhere() {
    let mut controller = with_racks("abcde", &[&[1], &[2]]);
    controller.done(factor("a", 3));
    let on_both = |id| [0, 1].map(|it| controller.target(it).iter().any(|at| at.broker.0 == id));
    let dead = (3..=5).find(|id| on_both(*id) == [true, false]);
    let absence = absent(&[], &[dead.unwrap()]);
    controller.go_on(&absence, &[]);
    end_all(&mut controller);
    controller.commit_all();
    assert_eq!([0, 1].map(|it| controller.brokers(it).len()), [1, 3]);
    let plan = controller.image().plan_balance(&absence, &Disks::default());
    assert_eq!(plan.cause, Some(Cause::MissingReplicas));
    let (command, _) = plan.begin(controller.image());
    controller.done(command);
    assert_eq!(controller.target(0).len(), 3);
}

#[test]
fn a_broker_without_the_bucket_of_the_others_gets_nothing() {
    let controller = with_racks("ab", &[&[1][..]; 4]);
    for (lacking, moves) in [(&[2][..], 0), (&[1, 2], 2)] {
        let mut disks = Disks::default();
        (disks.without_bucket).extend(lacking.iter().copied().map(BrokerId));
        let plan = controller.image().plan_balance(&absent(&[], &[]), &disks);
        assert_eq!(plan.moves.len(), moves);
    }
}

#[test]
fn a_replica_that_is_on_its_way_out_makes_no_room_yet() {
    let mut controller = with_racks("ab", &[&[1][..]; 4]);
    controller.done(placed("b", 2, &[&[2], &[2]]));
    for partition in 0..4 {
        controller.done(move_to("a", partition, &[2]));
    }
    let planned = |controller: &Controller| {
        let disks = controller.disks(&[400, 2_000]);
        (controller.image().plan_balance(&absent(&[], &[]), &disks)).moves
    };
    assert_eq!(planned(&controller), []);
    end_all(&mut controller);
    controller.commit_all();
    assert_eq!(planned(&controller).len(), 2);
}

#[test]
fn a_topic_keeps_its_higher_number_if_all_its_moves_led_to_a_dead_broker() {
    let mut controller = with_racks("abcd", &[&[1]]);
    controller.done(factor("a", 3));
    let absence = absent(&[], &[controller.target(0)[1].broker.0]);
    controller.go_on(&absence, &[]);
    controller.undo();
    let plan = controller.image().plan_balance(&absence, &Disks::default());
    assert_eq!(plan.cause, Some(Cause::MissingReplicas));
}

#[test]
fn a_dead_broker_is_replaced_beside_one_that_waits_for_an_empty_disk() {
    let mut controller = with_racks("abcdef", &[&[1, 2, 3, 4, 5]]);
    controller.done(Command::AllowReplacement {
        broker: BrokerId(5),
        avoid: [BrokerId(5)].into(),
        validate_only: false,
    });
    let plan = (controller.image()).plan_balance(&absent(&[], &[4, 5]), &Disks::default());
    let (command, _) = plan.begin(controller.image());
    controller.done(command);
    assert_eq!(controller.target(0)[3].broker, BrokerId(6));
}

#[test]
fn a_coordinator_does_not_shrink_onto_a_dead_broker() {
    let mut controller = with_racks("abc", &[&[2]]);
    controller.done(Command::CreateCoordinators {
        topic_id: topic_id(2),
        count: 1,
        avoid: BTreeSet::new(),
    });
    controller.done(decommission(1));
    assert_eq!(controller.go_on(&absent(&[], &[3]), &[]), []);
    assert_eq!(controller.go_on(&absent(&[], &[]), &[]).len(), 1);
}

#[test]
fn a_long_interval_of_balancing_delays_no_replacement() {
    let (controller, mut balancer) = (with_racks("abcd", &[&[1, 2, 3]]), Balancer::default());
    balancer.accepts(&BalancePlan::default(), Duration::ZERO);
    let (calm, now) = (Duration::from_secs(86_400), Duration::from_secs(60));
    assert!(balancer.is_due(controller.image(), &absent(&[], &[3]), calm, now));
}

#[test]
fn a_lost_replica_is_no_part_of_the_majority_that_a_lowering_needs() {
    for (factor_wanted, dead, is_undone) in [(3, true, true), (3, false, false), (2, false, false)]
    {
        let mut controller = with_racks("abcde", &[&[1, 2, 3, 4, 5]]);
        controller.done(factor("a", factor_wanted));
        let [lost, other] = [0, 1].map(|rank| controller.target(0)[rank].broker.0);
        controller.wipe(lost);
        let absence = absent(&[], &Vec::from_iter(dead.then_some(other)));
        assert_eq!(Balancer::must_undo(controller.image(), &absence), is_undone);
    }
}

#[test]
fn other_moves_hold_up_no_replacement_and_no_drain() {
    let mut controller = with_racks("abcde", &[&[4][..]; MANY as usize]);
    controller.done(placed("b", 2, &[&[1, 2, 3][..]; MANY as usize]));
    for partition in 0..MANY {
        controller.done(move_to("a", partition, &[5]));
    }
    let absence = absent(&[], &[1]);
    let is_due = |image: &ClusterImage| {
        Balancer::default().is_due(image, &absence, Duration::ZERO, Duration::ZERO)
    };
    assert!(is_due(controller.image()));
    let plan = controller.image().plan_balance(&absence, &Disks::default());
    let (command, postponed) = plan.begin(controller.image());
    assert_eq!(postponed, MANY as usize - MOVES_UNDER_WAY);
    controller.done(command);
    assert!(!is_due(controller.image()), "replacements have a limit");

    controller.done(decommission(2));
    assert_eq!(controller.go_on(&absence, &[]).len(), postponed);
}

#[test]
fn only_a_rebuild_that_has_begun_and_can_go_on_is_in_progress() {
    let mut controller = with_racks("abcd", &[&[3], &[3]]);
    controller.done(placed("b", 2, &[&[1, 2, 3], &[1, 4, 3]]));
    controller.wipe(3);
    let rebuilds = |controller: &Controller, down: &[u32]| {
        (controller.image()).rebuilds_in_progress(BrokerId(3), &absent(down, &[]).down)
    };
    assert_eq!(rebuilds(&controller, &[]), 0);
    controller.go_on(&absent(&[], &[]), &[]);
    assert_eq!(rebuilds(&controller, &[]), 2, "sole replicas stay lost");
    assert_eq!(rebuilds(&controller, &[2]), 1, "one has no majority");
}

#[test]
fn a_start_expects_the_votes_of_the_seeds_that_are_not_decommissioned() {
    let expected = |controller: &Controller, wanted, seeds: &[u32]| {
        let seeds = Vec::from_iter(seeds.iter().copied().map(BrokerId));
        crate::membership::expected_voters(controller.image(), wanted, &seeds)
    };
    let founder = Controller::of(1);
    assert_eq!(expected(&founder, 3, &[1, 2, 3]), 3, "two are to come");
    let mut controller = Controller::of(3);
    assert_eq!(expected(&controller, 5, &[1, 2, 3]), 3);
    assert_eq!(expected(&controller, 1, &[1, 2, 3]), 1, "as configured");
    assert_eq!(expected(&controller, 3, &[1]), 1, "the others are no seeds");
    controller.done(decommission(2));
    controller.done(Command::RemoveBroker {
        broker: BrokerId(2),
    });
    assert_eq!(expected(&controller, 3, &[1, 2, 3]), 1, "two are left");
    controller.done(Command::RegisterBroker(broker(4)));
    assert_eq!(expected(&controller, 3, &[1, 2, 3]), 3, "one came for it");
}
