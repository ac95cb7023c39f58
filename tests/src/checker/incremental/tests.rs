//! A cluster without faults, on paper. Each test spoils one thing in what it shows.

use super::*;

const SIZE: u64 = 10;
const IDEMPOTENT: u32 = 1;
const TRANSACTIONAL: u32 = 2;
const GROUP: &str = "g";

#[derive(Default)]
struct Scene {
    checker: Checker,
    /// What the next settlement is shown.
    shown: Evidence,
    sums: [Sum; PARTITIONS],
    checked: Checked,
}

impl Scene {
    /// Both writers have sent rounds 0 to 7. Transaction 3 is aborted, and round 5 deletes its key.
    fn new() -> Self {
        let mut scene = Self::default();
        scene.write(8);
        scene
    }

    fn write(&mut self, rounds: u64) {
        for writer in (0..rounds).flat_map(|_| [IDEMPOTENT, TRANSACTIONAL]) {
            let round = self.begin(writer);
            let is_aborted = writer == TRANSACTIONAL && round.aborts();
            for (slot, offsets) in self.store(round, !is_aborted).into_iter().enumerate() {
                (self.checker).answer(round, slot, Outcome::Acked(Some(offsets)));
            }
            self.checker.answer(round, TABLE, Outcome::Acked(None));
            match writer {
                TRANSACTIONAL if is_aborted => self.checker.end(round, End::Aborted),
                TRANSACTIONAL => self.checker.end(round, End::Committed),
                _ => {}
            }
        }
    }

    fn begin(&mut self, writer: u32) -> Round {
        self.checker.begin(writer, SIZE, writer == TRANSACTIONAL)
    }

    /// Returns the first and the last offset in each partition.
    fn store(&mut self, round: Round, is_visible: bool) -> [(u64, u64); PARTITIONS] {
        if is_visible && round.deletes() {
            self.shown.table.remove(&round.key());
        } else if is_visible {
            self.shown.table.insert(round.key(), round.number);
        }
        std::array::from_fn(|partition| {
            let run = self.next_run(round, partition);
            self.shown.runs.extend(is_visible.then_some(run));
            (run.offset, run.end() - 1)
        })
    }

    fn next_run(&mut self, round: Round, partition: usize) -> Run {
        self.shown.ends[partition] += SIZE;
        run(round, partition, self.shown.ends[partition] - SIZE)
    }

    /// The run of a round in partition 0.
    fn run_of(&mut self, writer: u32, number: u64) -> &mut Run {
        let mut runs = self.shown.runs.iter_mut();
        (runs.find(|run| run.round == Round { writer, number })).unwrap()
    }

    fn group_reads(&mut self, is_read: impl Fn(&Run) -> bool) {
        for run in self.shown.runs.iter().filter(|run| is_read(run)) {
            self.checker.read(GROUP, 0, *run);
        }
    }

    fn app_sums(&mut self, times: impl Fn(&Run) -> usize) {
        for run in &self.shown.runs {
            let sum = &mut self.sums[run.partition];
            (0..times(run)).for_each(|_| *sum = sum.plus(Sum::of(run)));
            (self.shown.sums).extend((times(run) > 0).then_some((run.partition, *sum)));
        }
    }

    fn settle_at(&mut self, mark: &Mark) -> Vec<Rule> {
        self.checked += self.checker.settle(mark, &self.shown);
        self.shown.runs.clear();
        self.shown.sums.clear();
        self.rules()
    }

    fn settle(&mut self) -> Vec<Rule> {
        let mark = self.checker.mark();
        self.settle_at(&mark)
    }

    fn rules(&self) -> Vec<Rule> {
        let mut rules = Vec::from_iter(self.checker.violations().iter().map(|it| it.rule));
        rules.dedup();
        rules
    }
}

fn run(round: Round, partition: usize, offset: u64) -> Run {
    Run {
        partition,
        offset,
        count: SIZE,
        round,
        index: 0,
    }
}

fn round(writer: u32, number: u64) -> Round {
    Round { writer, number }
}

#[test]
fn a_clean_history_passes_and_is_counted() {
    let mut scene = Scene::new();
    scene.group_reads(|_| true);
    scene.app_sums(|_| 1);
    assert_eq!(scene.settle(), []);
    let expected = Checked {
        records: 15 * 6 * SIZE,
        committed: 7,
        aborted: 1,
        undecided: 0,
        reads: 15 * 6 * SIZE,
        jobs: 0,
        keys: 16,
        sums: 15 * 6,
    };
    assert_eq!(scene.checked, expected);
}

#[test]
fn memory_does_not_grow_with_the_run() {
    let mut scene = Scene::default();
    let mut sizes = Vec::new();
    for _ in 0..120 {
        scene.write(20);
        scene.group_reads(|_| true);
        scene.app_sums(|_| 1);
        assert_eq!(scene.settle(), []);
        for partition in 0..PARTITIONS {
            (scene.checker).trim(partition, scene.shown.ends[partition] - 25);
        }
        assert!(scene.checker.ledger.len() <= 3 * 2 * 20);
        sizes.push(format!("{:?}", scene.checker).len());
    }
    // All keys are there after 1,000 rounds. Only the numbers get longer then.
    assert!(sizes[119] < sizes[60] * 11 / 10, "{sizes:?}");
}

#[test]
fn a_missing_record_is_lost() {
    let mut scene = Scene::new();
    scene.run_of(IDEMPOTENT, 7).count -= 1;
    assert_eq!(scene.settle(), [Rule::AckedIsKept]);
}

#[test]
fn a_second_copy_is_doubled_however_late_it_comes() {
    for settlements in 0..6 {
        let mut scene = Scene::new();
        (0..settlements).for_each(|_| assert_eq!(scene.settle(), []));
        let copy = scene.next_run(round(IDEMPOTENT, 2), 0);
        scene.shown.runs.push(Run { count: 1, ..copy });
        assert_eq!(scene.settle(), [Rule::StoredOnce]);
    }
}

#[test]
fn rounds_that_change_places_are_reordered() {
    let mut scene = Scene::default();
    let (first, second) = (scene.begin(IDEMPOTENT), scene.begin(IDEMPOTENT));
    for round in [second, first] {
        scene.store(round, true);
        (0..=TABLE).for_each(|slot| scene.checker.answer(round, slot, Outcome::Acked(None)));
    }
    assert_eq!(scene.settle(), [Rule::SessionOrder]);
}

#[test]
fn records_that_change_places_within_a_round_are_reordered() {
    let mut scene = Scene::new();
    let whole = scene.shown.runs[0];
    let half = |offset, index| Run {
        offset,
        index,
        count: SIZE / 2,
        ..whole
    };
    scene.shown.runs.splice(..1, [half(0, 5), half(5, 0)]);
    assert_eq!(scene.settle(), [Rule::SessionOrder]);
}

#[test]
fn a_record_at_another_offset_than_acknowledged_is_misplaced() {
    let mut scene = Scene::new();
    // Into the gap of the aborted transaction.
    scene.run_of(IDEMPOTENT, 4).offset -= 1;
    assert_eq!(scene.settle(), [Rule::AckedIsKept]);
}

#[test]
fn records_that_were_refused_or_never_sent_are_forged() {
    let mut scene = Scene::new();
    let refused = scene.begin(IDEMPOTENT);
    (0..=TABLE).for_each(|slot| scene.checker.answer(refused, slot, Outcome::Refused));
    let run = scene.next_run(refused, 0);
    scene.shown.runs.push(run);
    assert_eq!(scene.settle(), [Rule::RefusedIsAbsent]);

    let mut scene = Scene::new();
    let run = scene.next_run(round(IDEMPOTENT, 99), 0);
    scene.shown.runs.push(run);
    assert_eq!(scene.settle(), [Rule::OnlyWhatWasSent]);
}

#[test]
fn only_a_value_for_its_partition_is_a_record() {
    let sent = run(round(3, 40), 2, 7);
    assert_eq!(Run::parse(2, 7, SIZE, sent.value().as_bytes()), Some(sent));
    for value in ["3 40 1 0", "3 40 2", "3 40 2 0 0", "3 4o 2 0", ""] {
        assert_eq!(Run::parse(2, 7, SIZE, value.as_bytes()), None, "{value}");
    }
}

#[test]
fn records_of_unknown_outcome_may_be_absent_or_late() {
    let mut scene = Scene::new();
    let (late, _absent) = (scene.begin(IDEMPOTENT), scene.begin(IDEMPOTENT));
    scene.checker.abandon(IDEMPOTENT);
    scene.write(2);
    assert_eq!(scene.settle(), []);
    scene.store(late, true);
    assert_eq!(scene.settle(), []);
}

#[test]
fn a_round_that_ends_after_the_mark_waits_for_the_next_settlement() {
    let mut scene = Scene::new();
    let (mark, round) = (scene.checker.mark(), scene.begin(IDEMPOTENT));
    (0..=TABLE).for_each(|slot| scene.checker.answer(round, slot, Outcome::Acked(None)));
    assert_eq!(scene.settle_at(&mark), []);
    assert_eq!(scene.settle(), [Rule::AckedIsKept, Rule::KeyHasLastValue]);
}

#[test]
fn an_aborted_record_in_the_log_is_an_aborted_read() {
    let mut scene = Scene::new();
    let refused = scene.begin(TRANSACTIONAL);
    scene.checker.end(refused, End::Aborted);
    let run = scene.next_run(refused, 0);
    scene.shown.runs.push(run);
    assert_eq!(scene.settle(), [Rule::AbortedIsHidden]);
}

#[test]
fn an_aborted_record_that_only_a_group_gets_is_an_aborted_read() {
    let mut scene = Scene::new();
    scene.group_reads(|_| true);
    (scene.checker).read(GROUP, 1, run(round(TRANSACTIONAL, 3), 0, 7 * SIZE));
    assert_eq!(scene.settle(), [Rule::AbortedIsHidden]);
}

#[test]
fn a_committed_transaction_without_records_is_lost() {
    let mut scene = Scene::new();
    (scene.shown.runs).retain(|run| run.round != round(TRANSACTIONAL, 6));
    assert_eq!(scene.settle(), [Rule::CommittedIsKept]);
}

#[test]
fn a_transaction_in_some_partitions_is_torn_whatever_its_writer_knows() {
    for end in [End::Committed, End::Unknown] {
        let mut scene = Scene::new();
        let torn = scene.begin(TRANSACTIONAL);
        scene.store(torn, true);
        scene.shown.runs.pop();
        scene.checker.end(torn, end);
        assert_eq!(scene.settle(), [Rule::TransactionIsWhole]);
    }
}

#[test]
fn a_transaction_of_unknown_outcome_ends_alike_in_the_compacted_topic() {
    for (is_in_log, is_in_table) in [(true, true), (true, false), (false, true), (false, false)] {
        let mut scene = Scene::new();
        let open = scene.begin(TRANSACTIONAL);
        scene.store(open, is_in_log);
        scene.shown.table.remove(&open.key());
        (scene.shown.table).extend(is_in_table.then(|| (open.key(), open.number)));
        scene.checker.abandon(TRANSACTIONAL);
        let expected = Vec::from_iter((is_in_log != is_in_table).then_some(Rule::KeyHasLastValue));
        assert_eq!(scene.settle(), expected);
    }
}

#[test]
fn a_group_that_leaves_out_a_record_skipped_it() {
    let mut scene = Scene::new();
    scene.group_reads(|run| run.partition != 4 || run.round != round(IDEMPOTENT, 6));
    assert_eq!(scene.settle(), [Rule::GroupReadsAll]);
}

#[test]
fn a_group_that_gets_other_records_than_the_log_has_is_noticed() {
    let mut scene = Scene::new();
    scene.group_reads(|_| true);
    (scene.checker).read(GROUP, 1, run(round(IDEMPOTENT, 1), 0, 0));
    assert_eq!(scene.settle(), [Rule::ReadIsKept]);
}

#[test]
fn a_member_reads_again_only_after_an_assignment_and_from_the_committed_offset() {
    let cases = [(true, 0, None), (false, 0, Some(Rule::PositionRises))];
    for (is_assigned, committed, rule) in cases.into_iter().chain([(true, 1, cases[1].2)]) {
        let mut scene = Scene::new();
        scene.group_reads(|_| true);
        scene.checker.committed(GROUP, 0, committed);
        if is_assigned {
            scene.checker.assigned(GROUP, 0, 0);
        }
        scene.checker.read(GROUP, 0, scene.shown.runs[0]);
        assert_eq!(scene.settle(), Vec::from_iter(rule));
    }
}

#[test]
fn committed_offsets_that_fall_went_back() {
    for is_acknowledged in [true, false] {
        let mut scene = Scene::new();
        scene.group_reads(|_| true);
        scene.shown.committed.insert(GROUP.to_owned(), [20; _]);
        assert_eq!(scene.settle(), []);
        match is_acknowledged {
            true => scene.checker.committed(GROUP, 3, 21),
            false => scene.shown.committed.get_mut(GROUP).unwrap()[3] = 19,
        }
        assert_eq!(scene.settle(), [Rule::PositionRises]);
    }
}

#[test]
fn a_high_watermark_that_falls_went_back() {
    let mut scene = Scene::new();
    assert_eq!(scene.settle(), []);
    scene.shown.ends[1] -= 1;
    assert_eq!(scene.settle(), [Rule::HighWatermarkRises]);
}

#[test]
fn a_key_has_its_last_committed_value() {
    // After 18 rounds: an older value, none, an aborted one, and one that was deleted.
    let cases = [
        ("1-1", Some(1)),
        ("1-0", None),
        ("2-7", Some(17)),
        ("1-6", Some(6)),
    ];
    for (key, value) in cases {
        let mut scene = Scene::new();
        scene.write(10);
        assert_eq!(scene.settle(), []);
        scene.shown.table.remove(key);
        (scene.shown.table).extend(value.map(|value| (key.to_owned(), value)));
        assert_eq!(scene.settle(), [Rule::KeyHasLastValue], "{key}");
    }
}

#[test]
fn an_app_that_drops_or_repeats_input_has_a_wrong_sum() {
    for times in [0, 2] {
        let mut scene = Scene::new();
        scene.app_sums(|run| if run.offset == SIZE { times } else { 1 });
        assert_eq!(scene.settle(), [Rule::SumIsExact]);
    }
}

#[test]
fn a_result_may_end_within_a_run_and_comes_once() {
    let mut scene = Scene::new();
    let part = scene.shown.runs[0].within(&(0..3)).unwrap();
    let one = |at| Sum::of(&part.within(&(at..at + 1)).unwrap());
    let sum = one(0).plus(one(1)).plus(one(2));
    scene.shown.sums.push((0, sum));
    assert_eq!(scene.settle(), []);
    scene.shown.sums.push((0, sum));
    assert_eq!(scene.settle(), [Rule::SumIsExact]);
}

#[test]
fn a_second_reading_must_give_the_same_records() {
    type Spoil = fn(&mut Vec<Run>);
    let cases: [(Spoil, _); 4] = [
        (|_| {}, None),
        (|runs| runs.truncate(14), Some(Rule::ReadIsKept)),
        (|runs| runs[2].round.number += 1, Some(Rule::ReadIsKept)),
        (|runs| runs.push(runs[0]), Some(Rule::Contiguous)),
    ];
    for (spoil, rule) in cases {
        let mut scene = Scene::new();
        let mut runs = scene.shown.runs.clone();
        runs.retain(|run| run.partition == 0);
        scene.settle();
        spoil(&mut runs);
        scene.checker.read_again(0, scene.checker.kept(0), &runs);
        assert_eq!(scene.rules(), Vec::from_iter(rule));
    }
}

#[test]
fn a_recovery_excuses_only_what_it_gave_up() {
    for (gone_from, rules) in [(14 * SIZE, &[][..]), (12 * SIZE, &[Rule::AckedIsKept])] {
        let mut scene = Scene::new();
        assert_eq!(scene.checker.give_up(0, 14 * SIZE), 2 * SIZE);
        (scene.shown.runs).retain(|run| run.partition != 0 || run.offset < gone_from);
        assert_eq!(scene.settle(), rules);
    }
}
