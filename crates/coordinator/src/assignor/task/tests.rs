//! The assignor as members see it, through heartbeats.

use proptest::prelude::*;
use uuid::Uuid;

use super::*;
use crate::testing::Coordinator;
use crate::{Assignor, Command, Heartbeat, HeartbeatKind, Limits, Response, Subscription, TaskId};

const LEFT: TopicId = TopicId(Uuid::from_u128(1));
const RIGHT: TopicId = TopicId(Uuid::from_u128(2));
const PLAIN: TopicId = TopicId(Uuid::from_u128(3));

/// A group that joins two topics in a stage with state, and reads a third one.
struct App {
    coordinator: Coordinator,
    standbys: u32,
    /// Each member's next heartbeat, and its standby tasks.
    members: BTreeMap<u8, (Heartbeat, Vec<TaskId>)>,
}

impl App {
    fn new(partitions: u32, standbys: u32) -> Self {
        let mut coordinator = Coordinator::new(Limits::default());
        for (name, id) in [("left", LEFT), ("right", RIGHT), ("plain", PLAIN)] {
            (0..partitions).for_each(|_| coordinator.grow(name, id));
        }
        Self {
            coordinator,
            standbys,
            members: BTreeMap::new(),
        }
    }

    fn join(&mut self, member: u8, format: u64) {
        let mut beat = self
            .coordinator
            .heartbeat("app", &member.to_string(), HeartbeatKind::Join);
        let names = ["left", "right", "plain"].map(String::from).into();
        beat.subscription = Some(Subscription {
            names,
            ..Subscription::default()
        });
        beat.assignor = Some(Assignor::Task);
        let stage = Stage::new(["left", "right"].map(String::from).into(), format, true);
        beat.tasks.stages.insert("join".to_owned(), stage);
        beat.tasks.standbys = self.standbys;
        self.members.insert(member, (beat, Vec::new()));
        self.settle();
    }

    fn leave(&mut self, member: u8) {
        let (mut beat, _) = self.members.remove(&member).unwrap();
        beat.presence = HeartbeatKind::Leave;
        self.coordinator
            .decide(Command::Heartbeat(Box::new(beat)))
            .unwrap();
        self.settle();
    }

    /// Enough heartbeats to report, revoke, release and assign.
    fn settle(&mut self) {
        for _ in 0..4 {
            for (beat, kept) in self.members.values_mut() {
                let answer = self
                    .coordinator
                    .decide(Command::Heartbeat(Box::new(beat.clone())));
                let Ok(Response::Member {
                    epoch,
                    assignment,
                    standbys,
                    ..
                }) = answer
                else {
                    panic!("{answer:?}");
                };
                (beat.presence, beat.subscription) = (HeartbeatKind::Stay(epoch), None);
                if let Some(assignment) = assignment {
                    beat.owned = assignment.into_iter().collect();
                }
                *kept = standbys;
            }
        }
    }

    /// All members report that their standbys are this many records behind.
    fn restore(&mut self, lag: u64) {
        for (beat, standbys) in self.members.values_mut() {
            beat.task_lags = standbys.iter().map(|task| (task.clone(), lag)).collect();
        }
        self.settle();
    }

    fn numbers(&self, member: u8, topic: TopicId) -> Vec<u32> {
        let owned = self.members[&member].0.owned.iter();
        owned
            .filter(|p| p.topic == topic)
            .map(|p| p.index.0)
            .collect()
    }

    fn standbys(&self, member: u8) -> Vec<u32> {
        self.members[&member].1.iter().map(|task| task.1).collect()
    }
}

#[test]
fn a_task_with_state_moves_once_its_next_owner_has_caught_up() {
    let mut app = App::new(4, 0);
    app.join(1, 1);
    app.join(2, 1);
    assert_eq!(app.numbers(2, PLAIN), [0, 1]);
    app.restore(10_001);
    app.coordinator.check_snapshot();
    app.coordinator.fail_over().unwrap();
    app.settle();
    assert_eq!(
        (app.numbers(2, LEFT), app.standbys(2)),
        (vec![], vec![0, 1])
    );
    app.restore(10_000);
    assert_eq!(
        (app.numbers(2, LEFT), app.standbys(2)),
        (vec![0, 1], vec![])
    );
}

#[test]
fn the_tasks_of_a_member_that_leaves_go_to_their_standbys() {
    let mut app = App::new(6, 1);
    for member in 1..=3 {
        app.join(member, 1);
        (0..2).for_each(|_| app.restore(0));
    }
    let prepared = [2, 3].map(|m| (m, [app.numbers(m, LEFT), app.standbys(m)].concat()));
    app.leave(1);
    assert_eq!(app.numbers(2, LEFT).len() + app.numbers(3, LEFT).len(), 6);
    for (member, prepared) in prepared {
        assert!(
            app.numbers(member, LEFT)
                .iter()
                .all(|number| prepared.contains(number))
        );
    }
}

#[test]
fn only_members_with_the_highest_format_run_a_stage() {
    let mut app = App::new(2, 1);
    app.join(1, 1);
    app.join(2, 2);
    assert_eq!(
        (app.numbers(2, LEFT), app.standbys(1)),
        (vec![0, 1], vec![])
    );
    assert_eq!(app.numbers(1, PLAIN), [0, 1]);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn any_series_of_joins_and_leaves_ends_balanced(
        partitions in 1..14_u32,
        standbys in 0..3_u32,
        toggles in prop::collection::vec(1..6_u8, 1..8),
    ) {
        let mut app = App::new(partitions, standbys);
        app.join(0, 1);
        for member in toggles {
            match app.members.contains_key(&member) {
                true => app.leave(member),
                false => app.join(member, 1),
            }
            (0..4).for_each(|_| app.restore(0));
            let (count, tasks) = (app.members.len(), partitions as usize);
            let (mut running, mut copies) = (0, 0);
            for &member in app.members.keys() {
                let numbers = app.numbers(member, LEFT);
                let all = numbers.len() + app.numbers(member, PLAIN).len();
                prop_assert_eq!(&numbers, &app.numbers(member, RIGHT));
                prop_assert!((tasks / count..=tasks.div_ceil(count)).contains(&numbers.len()));
                prop_assert!((2 * tasks / count..=(2 * tasks).div_ceil(count)).contains(&all));
                prop_assert!(app.standbys(member).iter().all(|number| !numbers.contains(number)));
                running += all;
                copies += app.standbys(member).len();
            }
            prop_assert_eq!(running, 2 * tasks);
            prop_assert_eq!(copies, tasks * (standbys as usize).min(count - 1));
        }
    }
}
