//! The time at which the tasks of a stage begin once there is another number of them.
//!
//! Each may get keys and unread events of every old task, so it begins where the slowest stood.

use std::collections::{BTreeMap, BTreeSet};

use highwater_proto::CollectTree as _;
use highwater_streams_plan::Plan;
use highwater_streams_plan::progress::Metadata;
use highwater_streams_plan::state_log::{ENDED_SUFFIX, HOLDS_KEY, WATERMARK_KEY};

use super::savepoint_file::SavedOffset;

/// The value of [`HOLDS_KEY`].
type Holds = Vec<(String, i64)>;

/// What the old tasks say about it. The maps are by task.
#[derive(Default)]
pub(super) struct StageTime {
    /// Further tasks have no step with state.
    tasks: u32,
    inputs: BTreeSet<String>,
    /// The watermarks in the offsets.
    committed: BTreeMap<u32, i64>,
    /// Those in the state log. A task writes them only with a change of its state, and only if a
    /// step depends on them.
    stored: BTreeMap<u32, i64>,
    holds: BTreeMap<u32, Holds>,
}

impl StageTime {
    pub(super) fn new(plan: &Plan, stage: &str, offsets: &[SavedOffset]) -> Self {
        let steps = plan.state.values().filter(|it| it.stage == stage);
        let widest = steps.max_by_key(|it| (it.is_used, it.partitions));
        let mut time = Self {
            tasks: widest.map_or(0, |it| it.partitions),
            ..Self::default()
        };
        let stages = plan.stages.iter().filter(|it| it.name == stage);
        for input in stages.flat_map(|it| &it.inputs) {
            time.inputs.insert(input.topic.clone());
            for saved in offsets.iter().filter(|it| it.topic == input.topic) {
                let metadata = Metadata::parse(&saved.metadata);
                let watermark = metadata.map_or(i64::MIN, |it| it.task_watermark_ms);
                let is_own = match watermark {
                    // Where a tool has set the offsets of a direct input, time begins again.
                    i64::MIN => input.moved_format.is_none(),
                    _ => !input.is_former_watermark(saved.partition, watermark),
                };
                if is_own {
                    let known = time.committed.entry(saved.partition).or_insert(watermark);
                    *known = watermark.max(*known);
                }
            }
        }
        time
    }

    /// Takes the next record of a task with one of the two keys.
    pub(super) fn read(&mut self, task: u32, key: &[u8], value: Option<&[u8]>) {
        if key == WATERMARK_KEY {
            let watermark = value.and_then(|it| str::from_utf8(it).ok()?.parse().ok());
            self.stored.insert(task, watermark.unwrap_or(i64::MIN));
        } else {
            let holds = value.and_then(|it| postcard::from_bytes(it).ok());
            self.holds.insert(task, holds.unwrap_or_default());
        }
    }

    /// The watermark with which an old task would open.
    fn of_task(&self, task: u32) -> Option<i64> {
        let known = self.committed.get(&task).or(self.stored.get(&task));
        known.copied()
    }

    /// A task without a watermark may still get events of any time.
    fn lowest(&self) -> i64 {
        let lower = |lowest: i64, task| Some(lowest.min(self.of_task(task)?));
        let lowest = (0..self.tasks.max(1)).try_fold(i64::MAX, lower);
        lowest.unwrap_or(i64::MIN)
    }

    /// Whether a task with a step that depends on time was ahead of another.
    pub(super) fn is_uneven(&self) -> bool {
        let lowest = Some(self.lowest());
        self.stored.keys().any(|task| self.of_task(*task) > lowest)
    }

    /// An input that no step with state reads stays in the stage, and its offsets would tell a new
    /// task the watermark of the old one with its number.
    pub(super) fn set_back(&self, offsets: &mut [SavedOffset]) {
        let lowest = self.lowest();
        for saved in (offsets.iter_mut()).filter(|it| self.inputs.contains(&it.topic)) {
            if let Some(mut metadata) = Metadata::parse(&saved.metadata) {
                metadata.task_watermark_ms = metadata.task_watermark_ms.min(lowest);
                saved.metadata = metadata.to_string();
            }
        }
    }

    /// The keys and values for the state log of each new task.
    pub(super) fn entries(&self) -> Vec<(&'static [u8], Vec<u8>)> {
        let lowest = self.lowest();
        let mut entries = Vec::new();
        let mut holds = self.greatest_ends();
        if lowest > i64::MIN && !self.stored.is_empty() {
            entries.push((WATERMARK_KEY, lowest.to_string().into()));
            holds.extend(self.lowest_holds());
        }
        if !holds.is_empty() {
            let holds = postcard::to_vec(&holds).expect("a list of names and times");
            entries.push((HOLDS_KEY, holds));
        }
        entries
    }

    /// For each operator, the greatest time up to which a bounded run has closed results in any
    /// task. With a lower one, a new task could give a closed result a second time.
    fn greatest_ends(&self) -> Holds {
        let mut ends = BTreeMap::new();
        for (name, time) in self.holds.values().flatten() {
            if name.ends_with(ENDED_SUFFIX) {
                let greatest = ends.entry(name.clone()).or_insert(*time);
                *greatest = (*greatest).max(*time);
            }
        }
        ends.into_iter().collect()
    }

    /// A task with state that lacks a step's hold has handed on nothing there. One without state
    /// has stored none, and that of a task which is ahead would cut its grace periods short.
    fn lowest_holds(&self) -> Holds {
        let with_state = self.stored.keys().map(|task| self.of_task(*task));
        if with_state.min() > Some(Some(self.lowest())) {
            return Holds::new();
        }
        let hold = |task, name: &String| {
            let mut holds = self.holds.get(task)?.iter();
            holds.find_map(|(own, time)| (own == name).then_some(*time))
        };
        let names = self.holds.values().flatten().map(|(name, _)| name);
        let names: BTreeSet<_> = names
            .filter(|name| !name.ends_with(ENDED_SUFFIX))
            .collect_tree();
        let lowest = |name: &String| {
            let times = self.stored.keys().map(|task| hold(task, name));
            Some((name.clone(), times.min()??))
        };
        names.into_iter().filter_map(lowest).collect()
    }
}

#[cfg(test)]
mod tests {
    use highwater_streams_plan::{Input, Stage, StepState};

    use super::*;

    const MOVED: Option<u32> = Some(1);
    const FORMER: i64 = 90;

    fn offsets(watermarks: &[i64]) -> Vec<SavedOffset> {
        let offset = |(partition, watermark)| SavedOffset {
            topic: String::new(),
            partition,
            offset: 0,
            metadata: format!("w1 {watermark} 99 false"),
            former_input: None,
        };
        (0..).zip(watermarks).map(offset).collect()
    }

    /// Of two tasks with state that have stored and committed these watermarks.
    fn time(moved_format: Option<u32>, stored: &[&str], committed: &[i64]) -> StageTime {
        let stage = Stage {
            inputs: vec![Input {
                moved_format,
                former_watermarks_ms: vec![FORMER; 2],
                ..Input::default()
            }],
            ..Stage::default()
        };
        let step = StepState {
            partitions: 2,
            ..StepState::default()
        };
        let plan = Plan {
            stages: vec![stage],
            state: [("step".to_owned(), step)].into(),
            ..Plan::default()
        };
        let mut time = StageTime::new(&plan, "", &offsets(committed));
        for (task, watermark) in (0..).zip(stored) {
            time.read(task, WATERMARK_KEY, Some(b"1"));
            time.read(task, WATERMARK_KEY, Some(watermark.as_bytes()));
        }
        time
    }

    fn begins_at(moved_format: Option<u32>, stored: &[&str], committed: &[i64]) -> Option<i64> {
        let entries = time(moved_format, stored, committed).entries();
        str::from_utf8(&entries.first()?.1).unwrap().parse().ok()
    }

    #[test]
    fn no_task_begins_later_than_an_old_one_stood() {
        for input in [None, MOVED] {
            assert_eq!(begins_at(input, &["70", "50"], &[]), Some(50));
            assert_eq!(begins_at(input, &["70"], &[70, 50]), Some(50));
            assert_eq!(begins_at(input, &["70", "50"], &[FORMER; 2]), Some(50));
            assert_eq!(begins_at(input, &["70"], &[70]), None);
            assert_eq!(begins_at(input, &["70"], &[70, i64::MIN]), None);
        }
    }

    #[test]
    fn tasks_without_state_or_without_changes_do_not_set_time_back() {
        assert_eq!(begins_at(MOVED, &["70"], &[80, 80]), Some(80));
        assert_eq!(begins_at(None, &["70"], &[80, 80, i64::MIN]), Some(80));
        assert_eq!(begins_at(MOVED, &[], &[80, 80]), None);
    }

    #[test]
    fn time_begins_again_after_a_seek_in_an_input_of_the_program() {
        assert_eq!(begins_at(None, &["70", "50"], &[i64::MIN; 2]), None);
        assert_eq!(begins_at(MOVED, &["70", "50"], &[i64::MIN; 2]), Some(50));
    }

    #[test]
    fn the_offsets_of_a_task_that_was_ahead_go_back_too() {
        let (uneven, mut saved) = (time(None, &["70"], &[70, 50]), offsets(&[70, 50]));
        uneven.set_back(&mut saved);
        assert!(saved.iter().all(|it| it.metadata == "w1 50 99 false"));
        assert!(uneven.is_uneven() && !time(None, &["70"], &[80, 80]).is_uneven());
    }

    #[test]
    fn a_step_keeps_the_lowest_watermark_that_it_has_handed_on() {
        let mut time = time(None, &["70", "50"], &[]);
        for (task, holds) in [(0, &[("all", 60), ("one", 60)][..]), (1, &[("all", 40)])] {
            let value = postcard::to_vec::<[(&str, i64)]>(holds).unwrap();
            time.read(task, HOLDS_KEY, Some(&value));
        }
        assert_eq!(time.lowest_holds(), [("all".to_owned(), 40)]);
    }

    #[test]
    fn results_stay_closed_as_far_as_any_task_has_closed_them() {
        // The second time has a task without a watermark.
        for mut time in [time(None, &["70", "50"], &[]), time(None, &["70"], &[])] {
            let first = vec![("all/ended", 90_i64), ("one/ended", 80)];
            let second = vec![("all/ended", 95)];
            for (task, holds) in [(0, first), (1, second)] {
                time.read(task, HOLDS_KEY, Some(&postcard::to_vec(&holds).unwrap()));
            }
            let (_, holds) = time.entries().pop().unwrap();
            let holds: Vec<(&str, i64)> = postcard::from_bytes(&holds).unwrap();
            assert_eq!(holds, [("all/ended", 95), ("one/ended", 80)]);
        }
    }

    #[test]
    fn a_task_without_state_gets_no_hold_from_one_that_is_ahead() {
        let holds = |committed: &[i64]| {
            let mut time = time(MOVED, &["70"], committed);
            let value = postcard::to_vec(&vec![("step", 60_i64)]).unwrap();
            time.read(0, HOLDS_KEY, Some(&value));
            time.lowest_holds().len()
        };
        assert_eq!([holds(&[70, 70]), holds(&[70, 65])], [1, 0]);
    }
}
