//! The rules of a start, as tables: a data directory and its peers, and the decision they lead to.

use std::collections::BTreeMap;

use highwater_config::Seed;
use highwater_consensus::ReplicaId;
use highwater_controller::FOUNDING_REPLICA;
use highwater_storage::{NewClusterId, Starts};
use proptest::prelude::*;

use super::*;
use crate::peer::Stranger;

const OURS: Uuid = Uuid::from_u128(100);
const THEIRS: Uuid = Uuid::from_u128(101);
const REFUSED: &str = "connection refused";

fn seed(id: u32) -> Seed {
    Seed {
        broker: BrokerId(id),
        host: format!("broker-{id}"),
        port: 7411,
    }
}

fn address(id: u32) -> Address {
    Address::from(&seed(id))
}

/// Where a broker runs after `Case::moved`.
fn new_address(id: u32) -> Address {
    Address {
        port: 1,
        ..address(id)
    }
}

fn uuid(id: u32) -> Uuid {
    Uuid::from_u128(id.into())
}

/// A starting broker, and the processes that run around it, by their addresses.
struct Case {
    directory: Directory,
    view: PeerView,
    processes: BTreeMap<String, Description>,
}

impl Case {
    /// The first start of broker `me`. Brokers 1 to 3 are the seeds; they run and are empty.
    fn empty(me: u32) -> Self {
        let seeds: Vec<_> = (1..=3).map(seed).collect();
        let mut processes = BTreeMap::new();
        for id in 1..=3 {
            let description = Description {
                broker: BrokerId(id),
                directory_id: uuid(id),
                run_id: id.into(),
                cluster_id: None,
                seeds: seeds.clone(),
                is_empty: true,
                caller: None,
                known_start: 0,
            };
            processes.insert(address(id).to_string(), description);
        }
        let case = Self {
            directory: Directory::empty(BrokerId(me), uuid(me), me.into(), seeds),
            view: PeerView::default(),
            processes,
        };
        case.counted(1, false)
    }

    /// The fifth start of broker 1 in a running cluster of three voters, before it is counted.
    fn member() -> Self {
        let mut case = Self::empty(1).registered(3, &[1, 2, 3]);
        case.directory.starts = None;
        case.directory.owner = Some(1);
        case.directory.cluster_id = Some(OURS);
        case.directory.controller_replica = Some(ReplicaId(10));
        case.directory.last_logged_start = 4;
        case.view.routable = vec![BrokerId(2), BrokerId(3)];
        case.cluster(2, OURS)
            .cluster(3, OURS)
            .knows(2, 4)
            .knows(3, 4)
    }

    /// The same start, once it is counted.
    fn begun() -> Self {
        Self::member().counted(5, false)
    }

    fn with(mut self, change: fn(&mut Directory)) -> Self {
        change(&mut self.directory);
        self
    }

    fn counted(mut self, number: u64, is_set_back: bool) -> Self {
        self.directory.starts = Some(Starts {
            number,
            is_set_back,
        });
        self
    }

    fn registered(mut self, count: u32, voters: &[u32]) -> Self {
        let broker = |id| RegisteredBroker {
            id: BrokerId(id),
            directory_id: uuid(id),
            address: Some(address(id)),
            is_voter: voters.contains(&id),
        };
        self.directory.brokers = (1..=count).map(broker).collect();
        self
    }

    fn changes_cluster(mut self, part: Part, is_fork: bool) -> Self {
        self.directory.new_cluster_id = Some(NewClusterId {
            cluster: OURS,
            part,
            is_fork,
        });
        self
    }

    fn forked(self) -> Self {
        self.changes_cluster(Part::Stays, true)
    }

    fn damaged(self) -> Self {
        self.with(|own| own.controller_damage = Some("torn".to_owned()))
    }

    fn without_log(self) -> Self {
        self.with(|own| own.controller_replica = None)
    }

    /// An earlier start has begun to bootstrap.
    fn interrupted(self) -> Self {
        let me = self.directory.broker.0;
        self.with(|own| own.controller_replica = Some(FOUNDING_REPLICA))
            .peer(me, |process| process.is_empty = false)
    }

    fn abandoned(mut self, reason: Unusable) -> Self {
        self.directory.abandoned = Some(reason);
        self
    }

    fn called(mut self, by: u32, is_calling: bool) -> Self {
        self.view.callers.push(caller(by, is_calling));
        self
    }

    fn peer(mut self, id: u32, change: impl FnOnce(&mut Description)) -> Self {
        change(self.processes.get_mut(&address(id).to_string()).unwrap());
        self
    }

    fn cluster(self, id: u32, cluster_id: Uuid) -> Self {
        self.peer(id, |process| {
            process.cluster_id = Some(cluster_id);
            process.is_empty = false;
        })
    }

    fn knows(self, id: u32, start: u64) -> Self {
        self.peer(id, |process| process.known_start = start)
    }

    fn down(mut self, id: u32) -> Self {
        self.processes.remove(&address(id).to_string());
        self
    }

    /// The seeds name other addresses than the log, and nothing runs at this broker's old one.
    fn moved(mut self) -> Self {
        for seed in &mut self.directory.seeds {
            seed.port = 1;
        }
        self.down(1)
    }

    /// A process with the directory of broker `id` runs at that broker's new address.
    fn at_new_address(mut self, id: u32, run_id: u64, cluster_id: Option<Uuid>) -> Self {
        let process = Description {
            run_id,
            cluster_id,
            ..self.processes[&address(id).to_string()].clone()
        };
        self.processes.insert(new_address(id).to_string(), process);
        self
    }

    fn respond(&mut self, queries: Vec<Query>) {
        for query in queries {
            let address = query.address.unwrap_or(address(query.broker.0));
            let process = self.processes.get(&address.to_string());
            let response = process.cloned().ok_or(REFUSED.to_owned());
            self.view.record(query.purpose, query.broker, response);
        }
    }

    /// The first decision that needs more than responses.
    fn decision(&mut self) -> Decision {
        loop {
            match decide(&self.directory, &self.view) {
                Decision::Ask { queries, delay } => {
                    self.view.elapsed += delay;
                    self.respond(queries);
                }
                decision => return decision,
            }
        }
    }
}

fn caller(id: u32, is_calling: bool) -> Stranger {
    Stranger {
        broker: BrokerId(id),
        cluster_id: OURS,
        is_calling,
    }
}

fn waits(obstacles: &[Obstacle]) -> Decision {
    Decision::Wait {
        reason: WaitReason::Cluster(obstacles.to_vec()),
        pause: Duration::from_millis(50),
    }
}

fn unreachable(id: u32) -> Obstacle {
    Obstacle::Unreachable {
        seed: seed(id),
        cause: REFUSED.to_owned(),
    }
}

fn joins(id: u32) -> Decision {
    Decision::Join {
        seed: BrokerId(id),
        cluster_id: OURS,
    }
}

fn stale(known_start: Option<u64>) -> Unusable {
    Unusable::Stale { known_start }
}

fn refuses_damage() -> Decision {
    let damage = "torn".to_owned();
    Decision::Refuse(Refusal::ControllerDamaged { damage })
}

/// Asserts that each case leads to the decision.
#[track_caller]
fn expect(decision: Decision, cases: impl IntoIterator<Item = Case>) {
    for (row, mut case) in cases.into_iter().enumerate() {
        assert_eq!(case.decision(), decision, "row {row}");
    }
}

#[test]
fn the_first_seed_bootstraps_when_all_seeds_are_empty() {
    let cases = [
        Case::empty(1),
        Case::empty(1).interrupted(),
        Case::empty(1).with(|own| own.seeds.clear()),
        Case::empty(1).with(|own| own.seeds.truncate(1)).down(1),
        // This seed has lost its disk since it called.
        Case::empty(1).called(2, false),
    ];
    expect(Decision::Bootstrap, cases);
    let not_first = Obstacle::NotFirst { first: seed(1) };
    let others = [
        Case::empty(2),
        Case::empty(3),
        Case::empty(3).called(1, true),
    ];
    expect(waits(&[not_first]), others);
    let later = Case::empty(9).with(|own| own.seeds.truncate(2));
    expect(waits(&[Obstacle::NoCluster]), [later]);
}

#[test]
fn a_broker_joins_the_cluster_of_any_seed() {
    let wiped = Case::empty(1)
        .with(|own| own.id = uuid(77))
        .peer(1, |process| process.directory_id = uuid(77));
    let cases = [
        Case::empty(1).cluster(2, OURS).down(1).down(3),
        Case::empty(9).cluster(2, OURS).down(1).down(3),
        Case::empty(1).cluster(2, OURS).called(4, true),
        // The cluster then refuses the broker id, because another data directory has it.
        wiped.cluster(2, OURS),
    ];
    expect(joins(2), cases);
}

#[test]
fn a_seed_that_is_down_different_or_not_empty_blocks_the_bootstrap() {
    for id in 1..=3 {
        let cases = [
            Case::empty(1).down(id),
            Case::empty(1).interrupted().down(id),
        ];
        expect(waits(&[unreachable(id)]), cases);
        let used = Case::empty(1).peer(id, |process| process.is_empty = false);
        expect(waits(&[Obstacle::NotEmpty { seed: seed(id) }]), [used]);
    }
    let message = unreachable(2).to_string();
    assert!(message.contains("2@broker-2:7411") && message.contains(REFUSED));
    let other_port = Seed { port: 1, ..seed(1) };
    for found in [
        (1..=4).map(seed).collect(),
        vec![other_port, seed(2), seed(3)],
    ] {
        let case = Case::empty(1).peer(2, |process| process.seeds = found.clone());
        let seed = seed(2);
        expect(waits(&[Obstacle::OtherSeeds { seed, found }]), [case]);
    }
}

#[test]
fn contradictions_block_both_bootstrap_and_join() {
    let other_broker = Obstacle::OtherBroker {
        seed: seed(2),
        found: BrokerId(3),
    };
    let duplicate_id = Obstacle::DuplicateId {
        seed: seed(1),
        found: uuid(1),
    };
    let same_directory = Obstacle::SameDirectory {
        seed: seed(3),
        other: BrokerId(2),
    };
    for cluster_id in [None, Some(OURS)] {
        let case = || Case::empty(1).peer(3, |process| process.cluster_id = cluster_id);
        let table = [
            (case().peer(2, |it| it.broker = BrokerId(3)), &other_broker),
            (case().with(|own| own.id = uuid(50)), &duplicate_id),
            (
                case().peer(2, |it| it.directory_id = uuid(3)),
                &same_directory,
            ),
        ];
        for (case, obstacle) in table {
            expect(waits(std::slice::from_ref(obstacle)), [case]);
        }
    }
    let two_clusters = Obstacle::TwoClusters {
        seed: seed(3),
        found: THEIRS,
        other: OURS,
    };
    let case = Case::empty(1).cluster(2, OURS).cluster(3, THEIRS);
    expect(waits(&[two_clusters]), [case]);
}

#[test]
fn an_interrupted_bootstrap_does_not_turn_into_a_join() {
    let appeared = Obstacle::ClusterAppeared {
        seed: seed(2),
        cluster_id: OURS,
    };
    let case = Case::empty(1).interrupted().cluster(2, OURS);
    expect(waits(&[appeared]), [case]);
    let obstacles = [
        Obstacle::BegunWithOtherSeeds { first: BrokerId(1) },
        Obstacle::NotFirst { first: seed(1) },
    ];
    expect(waits(&obstacles), [Case::empty(2).interrupted()]);
}

#[test]
fn a_cluster_that_calls_any_seed_blocks_the_bootstrap() {
    let called = |id| Obstacle::Called {
        by: BrokerId(id),
        cluster_id: OURS,
    };
    let cases = [
        Case::empty(1).called(4, false),
        Case::empty(1).peer(3, |process| process.caller = Some(caller(4, false))),
        Case::empty(1)
            .with(|own| own.seeds.clear())
            .called(4, false),
    ];
    expect(waits(&[called(4)]), cases);
    expect(waits(&[called(2)]), [Case::empty(1).called(2, true)]);
}

#[test]
fn a_broker_listens_for_callers_before_it_bootstraps() {
    let listened = |ms| {
        let mut case = Case::empty(1);
        case.view.listened_for = Some(Duration::from_millis(ms));
        case
    };
    let listens = Decision::Wait {
        reason: WaitReason::Callers,
        pause: Duration::from_millis(300),
    };
    expect(listens, [listened(100)]);
    expect(Decision::Bootstrap, [listened(400)]);
}

#[test]
fn logs_without_a_cluster_need_a_readable_controller_log() {
    expect(refuses_damage(), [Case::empty(1).interrupted().damaged()]);
    let case = Case::empty(1).with(|own| own.has_other_logs = true);
    expect(Decision::Refuse(Refusal::NoControllerLog), [case]);
}

#[test]
fn a_broker_may_restart_or_move() {
    let moved = || Case::member().moved();
    let cases = [
        Case::empty(1).with(|own| own.starts = None),
        Case::member(),
        Case::member().down(1),
        // Another broker, or a fork of this one, has taken the old address.
        Case::member().peer(1, |process| process.directory_id = uuid(50)),
        Case::member()
            .peer(1, |process| process.run_id = 8)
            .cluster(1, THEIRS),
        moved(),
        moved().down(2).down(3),
        moved().at_new_address(2, 8, Some(OURS)).down(2),
        // A stale directory is rebuilt if its seeds name the running cluster, by any address.
        Case::member().down(1).knows(2, 5),
        moved()
            .knows(2, 5)
            .knows(3, 5)
            .at_new_address(3, 3, Some(OURS)),
        // The original of a fork may run at the addresses in the log.
        Case::member()
            .forked()
            .peer(1, |process| process.run_id = 8),
        moved().forked().cluster(2, THEIRS),
    ];
    expect(Decision::Begin, cases);
}

#[test]
fn a_copy_does_not_start_beside_its_original() {
    let duplicate = || Case::member().peer(1, |process| process.run_id = 8);
    let refusal = Refusal::Duplicate {
        address: address(1),
    };
    let cases = [duplicate(), duplicate().cluster(1, OURS)];
    expect(Decision::Refuse(refusal), cases);

    let original_runs = CopyConflict::OriginalRuns {
        broker: BrokerId(2),
        address: address(2),
    };
    let cases = [
        Case::member().moved().knows(2, 5),
        Case::member().moved().at_new_address(2, 8, None),
        Case::member().moved().at_new_address(2, 8, Some(OURS)),
        Case::member().moved().at_new_address(2, 8, Some(THEIRS)),
    ];
    expect(Decision::Refuse(Refusal::Copies(original_runs)), cases);

    let not_forked = CopyConflict::SeedNotForked {
        broker: BrokerId(2),
        address: address(2),
        cluster_id: OURS,
    };
    let case = Case::member().forked().cluster(2, THEIRS);
    expect(Decision::Refuse(Refusal::Copies(not_forked)), [case]);
}

#[test]
fn a_broker_without_a_controller_ends_only_if_its_cluster_cannot_come_back() {
    let conflict = |mut case: Case| {
        case.respond(seed_queries(&case.directory));
        seed_conflict(&case.directory, &case.view)
    };
    let one_moved = || Case::member().moved().at_new_address(2, 8, Some(THEIRS));
    let both_left = || Case::member().cluster(2, THEIRS).cluster(3, THEIRS);
    for case in [one_moved(), both_left()] {
        assert!(matches!(
            conflict(case),
            Some(CopyConflict::NotForked { .. })
        ));
    }
    let found = conflict(both_left().forked());
    assert!(matches!(found, Some(CopyConflict::SeedNotForked { .. })));
    let waiting = [
        one_moved().forked(),
        one_moved().at_new_address(3, 9, Some(OURS)),
        Case::member().cluster(2, THEIRS).down(3),
    ];
    for case in waiting {
        assert_eq!(conflict(case), None);
    }
}

#[test]
fn a_directory_starts_only_as_its_own_broker_and_recovers_only_from_a_readable_log() {
    let recovering = || Case::member().changes_cluster(Part::Begins, false);
    let cases = [Case::member(), recovering()];
    let cases = cases.map(|case| case.with(|own| own.owner = Some(7)));
    expect(Decision::Refuse(Refusal::OtherBroker { owner: 7 }), cases);
    expect(Decision::Recover, [recovering()]);
    expect(refuses_damage(), [recovering().damaged()]);
    let refusal = Decision::Refuse(Refusal::NothingToRecover);
    expect(refusal, [recovering().without_log()]);
}

#[test]
fn a_replica_resumes_unless_a_peer_knows_a_later_start() {
    let cases = [
        Case::begun(),
        Case::begun().knows(3, 3),
        Case::begun().registered(1, &[1]).down(2).down(3),
        Case::begun().registered(0, &[]).down(2).down(3),
    ];
    expect(Decision::Resume(Freshness::Confirmed), cases);
    let cases = [Case::begun().knows(3, 5), Case::begun().knows(3, 5).down(2)];
    expect(Decision::Abandon(stale(Some(5))), cases);

    let unconfirmed = Freshness::Unconfirmed {
        responses: 1,
        needed: 2,
    };
    let cases = [
        Case::begun().down(3),
        Case::begun().knows(3, 9).cluster(3, THEIRS),
        Case::begun()
            .knows(3, 9)
            .peer(3, |it| it.broker = BrokerId(4)),
    ];
    for mut case in cases {
        assert_eq!(case.decision(), Decision::Resume(unconfirmed));
        assert_eq!(case.view.elapsed, Duration::from_secs(3));
    }
}

#[test]
fn a_majority_of_the_voters_is_asked_or_of_all_brokers_if_the_voters_are_unknown() {
    // This broker, the number of brokers, the voters; who is asked, and how many must respond.
    let table = [
        (1, 3, vec![1, 2, 3], vec![2, 3], 2),
        (4, 5, vec![1, 2, 3], vec![1, 2, 3], 2),
        (2, 5, vec![1, 2, 3, 4, 5], vec![1, 3, 4, 5], 3),
        (1, 3, vec![1], vec![2, 3], 2),
        (2, 3, vec![], vec![1, 3], 2),
    ];
    for (me, count, voters, asked, needed) in table {
        let mut case = Case::begun().registered(count, &voters);
        case.directory.broker = BrokerId(me);
        case.processes.clear();
        let query = |id| Query::routed(Purpose::LastStart, BrokerId(id));
        let ask = Decision::Ask {
            queries: asked.into_iter().map(query).collect(),
            delay: Duration::ZERO,
        };
        assert_eq!(decide(&case.directory, &case.view), ask);
        let responses = 0;
        let unconfirmed = Freshness::Unconfirmed { responses, needed };
        expect(Decision::Resume(unconfirmed), [case]);
    }
}

#[test]
fn a_directory_that_is_marked_as_stale_is_judged_by_its_own_log() {
    let marked = || Case::member().counted(9, true);
    expect(Decision::Resume(Freshness::WronglyMarked), [marked()]);
    let cases = [
        marked().knows(2, 5),
        marked().down(2),
        marked().without_log(),
        marked()
            .with(|own| own.last_logged_start = 0)
            .knows(2, 0)
            .knows(3, 0),
    ];
    expect(Decision::Abandon(stale(None)), cases);
}

#[test]
fn an_unusable_replica_is_abandoned_if_another_broker_can_replace_it() {
    let damaged = || Case::begun().damaged();
    let without_seeds = || damaged().with(|own| own.seeds.clear());
    let cases = [damaged(), without_seeds(), damaged().registered(1, &[1])];
    expect(
        Decision::Abandon(Unusable::Damaged("torn".to_owned())),
        cases,
    );
    expect(refuses_damage(), [without_seeds().registered(1, &[1])]);
    expect(
        Decision::Abandon(Unusable::Missing),
        [Case::begun().without_log()],
    );
    let cases = [Case::begun(), damaged()].map(|case| case.changes_cluster(Part::Follows, false));
    expect(Decision::Abandon(Unusable::NewClusterId), cases);
}

#[test]
fn a_new_replica_comes_only_from_a_peer_of_the_same_cluster() {
    let lost = || Case::begun().abandoned(Unusable::Failed);
    expect(Decision::Replace { peer: BrokerId(2) }, [lost()]);
    let cases = [
        lost().down(2),
        lost().peer(2, |process| process.cluster_id = None),
        lost().peer(2, |process| process.broker = BrokerId(4)),
    ];
    expect(Decision::Replace { peer: BrokerId(3) }, cases);
    let refusal = Refusal::OtherCluster {
        unusable: Unusable::Failed,
        peer: BrokerId(2),
        cluster_id: THEIRS,
    };
    expect(Decision::Refuse(refusal), [lost().cluster(2, THEIRS)]);
}

#[test]
fn without_a_replacement_only_a_wrongly_marked_replica_resumes() {
    let declined = |reason| {
        let mut case = Case::member().counted(9, true).abandoned(reason);
        for peer in case.view.routable.clone() {
            case.view
                .record(Purpose::Replacement, peer, Err(String::new()));
        }
        case
    };
    let resumes = Decision::Resume(Freshness::WronglyMarked);
    expect(resumes, [declined(stale(Some(8)))]);
    let cases = [
        declined(stale(None)).knows(2, 5),
        declined(stale(None)).down(2),
        declined(stale(None)).without_log(),
        declined(Unusable::Damaged(String::new())),
    ];
    let wait = Decision::Wait {
        reason: WaitReason::Replacement,
        pause: RETRY_PAUSE,
    };
    expect(wait, cases);
}

/// Any state in which a seed may be found; `None` if it is down.
fn any_process(id: u32) -> impl Strategy<Value = Option<Description>> {
    let empty = Case::empty(1).processes[&address(id).to_string()].clone();
    let member = Description {
        cluster_id: Some(OURS),
        is_empty: false,
        ..empty.clone()
    };
    let unusual = (1..4_u32, 1..5_u32, 2..4_u32, any::<bool>());
    prop_oneof![
        2 => Just(None),
        6 => Just(Some(empty.clone())),
        1 => Just(Some(member)),
        1 => unusual.prop_map(move |(broker, directory, seeds, is_empty)| {
            Some(Description {
                broker: BrokerId(broker),
                directory_id: uuid(directory),
                seeds: (1..=seeds).map(seed).collect(),
                is_empty,
                ..empty.clone()
            })
        }),
    ]
}

proptest! {
    #[test]
    fn only_the_first_seed_bootstraps_and_only_if_all_seeds_are_as_expected(
        processes in [any_process(1), any_process(2), any_process(3)],
        me in 1..5_u32,
        has_other_directory in any::<bool>(),
    ) {
        let mut case = Case::empty(me);
        if has_other_directory {
            case.directory.id = uuid(60);
        }
        let expected = std::mem::take(&mut case.processes);
        for (id, process) in (1..).zip(processes) {
            case.processes.extend(process.map(|process| (address(id).to_string(), process)));
        }
        if case.decision() == Decision::Bootstrap {
            prop_assert_eq!(me, 1);
            prop_assert!(!has_other_directory);
            for (address, mut expected) in expected {
                let found = case.processes.get(&address);
                // Any directory will do that no other seed has.
                expected.directory_id = found.map_or(uuid(60), |found| found.directory_id);
                prop_assert_eq!(found, Some(&expected));
            }
        }
    }
}
