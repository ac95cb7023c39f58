//! All tasks of an app, over topics in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use highwater_proto::Offset;
use highwater_proto::batch::{Compression, Record, Records, set_position};

use crate::Time;
use crate::error::Result;
use crate::host::Host;
use crate::state::{Store, Update};
use crate::task::{
    Announce, Batch, CHUNK_RECORDS, Commit, End, MAX_BATCH_BYTES, Opening, Progress, Task, TaskId,
    Worked,
};
use crate::time::{Newest, Now, TopicTime};
use crate::topology::Plan;

/// The batches of a partition, each with the offset after it.
type Log = Vec<(u64, Bytes)>;

#[derive(Default)]
struct Topics {
    logs: BTreeMap<(Arc<str>, u32), Log>,
    /// The records that the test has not taken yet, in the order in which they were written.
    untaken: BTreeMap<Arc<str>, Vec<Record>>,
    times: BTreeMap<Arc<str>, TopicTime>,
    /// The stragglers of all commits.
    stragglers: u64,
}

impl Topics {
    fn log(&self, topic: &Arc<str>, partition: u32) -> &[(u64, Bytes)] {
        self.logs
            .get(&(Arc::clone(topic), partition))
            .map_or(&[], |log| log)
    }

    fn end(&self, topic: &Arc<str>, partition: u32) -> u64 {
        self.log(topic, partition).last().map_or(0, |(end, _)| *end)
    }

    fn append(
        &mut self,
        Batch {
            topic,
            partition,
            mut records,
        }: Batch,
    ) -> &Record {
        let start = self.end(&topic, partition);
        let end = start + u64::from(records.record_count());
        let mut bytes = BytesMut::from(records.finish(Compression::None, None).expect("not empty"));
        set_position(&mut bytes, Offset(start), 0).expect("a whole batch");
        let bytes = bytes.freeze();
        self.logs
            .entry((Arc::clone(&topic), partition))
            .or_default()
            .push((end, bytes.clone()));
        let untaken = self.untaken.entry(topic).or_default();
        untaken.extend(
            Records::open(bytes, MAX_BATCH_BYTES)
                .expect("a whole batch")
                .flatten(),
        );
        untaken.last().expect("not empty")
    }
}

struct SimulatedTask {
    id: TaskId,
    task: Task,
    store: Store,
    committed: Vec<Progress>,
    host: Arc<Host>,
    is_finished: bool,
}

impl SimulatedTask {
    fn open(
        plan: &Arc<Plan>,
        id: TaskId,
        (store, committed): (Store, Vec<Progress>),
        host: Arc<Host>,
        now: Now,
    ) -> Result<Self> {
        let opening = Opening {
            plan,
            id,
            store: &store,
            progress: &committed,
            host: &host,
            now,
        };
        Ok(Self {
            id,
            task: Task::open(opening, Default::default())?,
            store,
            committed,
            host,
            is_finished: false,
        })
    }

    fn reopen(&mut self, plan: &Arc<Plan>, now: Now) -> Result<()> {
        let opening = Opening {
            plan,
            id: self.id,
            store: &self.store,
            progress: &self.committed,
            host: &self.host,
            now,
        };
        self.task = Task::open(opening, self.task.retire())?;
        Ok(())
    }

    fn fetch(&mut self, topics: &Topics, now: Now) -> Result<()> {
        for input in &mut self.task.inputs {
            let log = topics.log(&input.topic, self.id.partition);
            for (_, batch) in &log[log.partition_point(|(end, _)| *end <= input.received())..] {
                input.push(batch.clone(), now)?;
            }
            input.caught_up(input.received());
            input.trust_clock(now);
            let topic = topics.times.get(&input.topic).copied();
            input.confirm_end(input.received(), now, topic.unwrap_or(TopicTime::UNKNOWN));
        }
        Ok(())
    }

    fn commit(&mut self, commit: Commit, topics: &mut Topics) {
        topics.stragglers += commit.counts.stragglers;
        for batch in commit.output {
            topics.append(batch);
        }
        for change in commit.changes {
            self.store.apply(change);
        }
        self.committed = commit.progress.iter().map(|(_, at)| *at).collect();
        // Evicting makes a test read its state back, as a large app does.
        self.task.committed(1.0);
    }
}

pub(super) struct Simulation {
    pub(super) plan: Arc<Plan>,
    pub(super) now: Now,
    topics: Topics,
    tasks: Vec<SimulatedTask>,
}

impl Simulation {
    pub(super) fn new(plan: Plan, now: Now) -> Result<Self> {
        let plan = Arc::new(plan);
        let open = |id: TaskId| {
            let topics = plan.stages[id.stage].topics_of(id.partition);
            let state = (
                Store::default(),
                topics.map(|_| Progress::start(0)).collect(),
            );
            SimulatedTask::open(&plan, id, state, Host::new(None), now)
        };
        let tasks = plan.tasks().map(open).collect::<Result<_>>()?;
        Ok(Self {
            plan,
            now,
            topics: Topics::default(),
            tasks,
        })
    }

    /// Returns the batch's last record.
    pub(super) fn append(&mut self, batch: Batch) -> &Record {
        self.topics.append(batch)
    }

    pub(super) fn take(&mut self, topic: &str) -> Vec<Record> {
        self.topics.untaken.remove(topic).unwrap_or_default()
    }

    /// Lets each task process what it can read.
    pub(super) fn work(&mut self) -> Result<()> {
        let inputs = self.tasks.iter().flat_map(|it| &it.task.inputs);
        let progress = inputs.map(|input| (&*input.topic, input.progress(Time::MIN)));
        self.topics.times = self.plan.topic_times(progress);
        self.end_loads();
        for simulated in &mut self.tasks {
            loop {
                simulated.fetch(&self.topics, self.now)?;
                match simulated
                    .task
                    .work(&simulated.store, CHUNK_RECORDS, self.now)?
                {
                    Worked::Nothing => break,
                    Worked::Something(_) => {}
                    Worked::Poisoned => simulated.reopen(&self.plan, self.now)?,
                }
            }
        }
        Ok(())
    }

    /// Ends the load of each repartitioned `load_first` table whose changes have all passed.
    fn end_loads(&mut self) {
        let mut uncommitted = BTreeSet::new();
        for simulated in &self.tasks {
            for (input, committed) in simulated.task.inputs.iter().zip(&simulated.committed) {
                if committed.offset < self.topics.end(&input.topic, simulated.id.partition) {
                    uncommitted.insert(Arc::clone(&input.topic));
                }
            }
        }
        for simulated in &mut self.tasks {
            let inputs = simulated.task.inputs.iter_mut();
            for input in inputs.filter(|input| input.awaits_load_end()) {
                let earlier = self.plan.topics_before(&input.topic);
                if !earlier.iter().any(|topic| uncommitted.contains(topic)) {
                    input.end_load_at(self.topics.end(&input.topic, simulated.id.partition));
                }
            }
        }
    }

    /// Like [`Simulation::work`], and the events that wait for quiet partitions are released.
    pub(super) fn work_without_waiting(&mut self) -> Result<()> {
        self.work()?;
        self.share_progress();
        self.work()
    }

    /// Tells each task how far the others have read.
    fn share_progress(&mut self) {
        let mut newest = Newest::default();
        let mut all_have_ended = true;
        for SimulatedTask { task, .. } in &self.tasks {
            task.note_positions(&mut newest);
            let mut inputs = task.inputs.iter();
            all_have_ended &= !inputs.any(|input| !input.is_moved() && input.is_before_end());
        }
        for simulated in &mut self.tasks {
            simulated.task.follow(&newest, all_have_ended, self.now);
        }
    }

    /// Works and commits until nothing more happens.
    pub(super) fn settle(&mut self) -> Result<()> {
        // A partition may follow the clock without a commit, and others follow it in the next
        // round.
        while self.commit(Announce::Changes)? || self.commit(Announce::Changes)? {}
        Ok(())
    }

    /// Lets each task work and commit once, and returns whether any had something to commit.
    fn commit(&mut self, announce: Announce) -> Result<bool> {
        self.work_without_waiting()?;
        self.seal(announce)
    }

    pub(super) fn stragglers(&self) -> u64 {
        self.topics.stragglers
    }

    /// Commits what the tasks have done, and returns whether any had something to commit.
    fn seal(&mut self, announce: Announce) -> Result<bool> {
        let mut has_committed = false;
        for simulated in &mut self.tasks {
            let commit = simulated.task.seal(&simulated.store, self.now, announce)?;
            simulated.is_finished = simulated.task.is_finished();
            let Some(commit) = commit else { continue };
            simulated.commit(commit, &mut self.topics);
            has_committed = true;
        }
        Ok(has_committed)
    }

    pub(super) fn raise_watermark(&mut self, topic: &str, watermark: Time) -> Result<()> {
        self.settle()?;
        let inputs = self
            .tasks
            .iter_mut()
            .flat_map(|simulated| &mut simulated.task.inputs);
        inputs
            .filter(|input| *input.topic == *topic)
            .for_each(|input| input.raise_watermark(watermark));
        self.settle()
    }

    pub(super) fn stored(&self) -> Result<Vec<(Vec<u8>, Vec<u8>)>> {
        let mut entries = Vec::new();
        for simulated in &self.tasks {
            simulated.store.scan(b"", &mut |key, value| {
                entries.push((key.to_vec(), value.to_vec()));
                Ok(())
            })?;
        }
        entries.sort();
        Ok(entries)
    }

    pub(super) fn store(&mut self, key: &[u8], value: &[u8]) {
        for simulated in &mut self.tasks {
            simulated.store.apply(Update::new(key, Some(value), false));
        }
    }

    pub(super) fn crash(&mut self) -> Result<()> {
        self.tasks
            .iter_mut()
            .try_for_each(|task| task.reopen(&self.plan, self.now))
    }

    /// Ends the inputs stage by stage, closes all windows and fires all timers.
    pub(super) fn finish(&mut self) -> Result<()> {
        self.run_bounded(true)
    }

    /// Ends the inputs stage by stage, and leaves windows open.
    #[cfg(test)]
    fn catch_up(&mut self) -> Result<()> {
        self.run_bounded(false)
    }

    fn run_bounded(&mut self, drains: bool) -> Result<()> {
        self.settle()?;
        while self.end_complete_inputs(drains) {
            self.settle()?;
        }
        Ok(())
    }

    /// Ends the inputs whose writers have finished, and returns whether any task has not.
    fn end_complete_inputs(&mut self, drains: bool) -> bool {
        let unfinished = self.tasks.iter().filter(|task| !task.is_finished);
        let unfinished: Vec<_> = unfinished.map(|task| task.id.stage).collect();
        for simulated in &mut self.tasks {
            simulated.task.end_at(drains, |topic| {
                let mut writers = self.plan.writers_of(topic);
                let is_complete = writers.all(|stage| !unfinished.contains(&stage));
                is_complete.then(|| End::of_log(self.topics.end(topic, simulated.id.partition)))
            });
        }
        !unfinished.is_empty()
    }
}

#[cfg(test)]
mod tests {
    mod bounded_runs;
    mod determinism;
    mod interruptions;
    mod later_runs;
    mod panics;
    mod restarts;
    mod stored_times;

    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::time::Duration;

    use crate::host::Host;
    use crate::{App, Calls, HoldReason, Topic, Tumbling, Within, at};

    /// The task that reads `payments` is idle when it is killed, and gets an event before it runs
    /// again. Meanwhile the orders pass the time up to which that event can be joined.
    fn kill_an_idle_task(has_stage_between: bool) {
        let [payments, orders] = ["payments", "orders"].map(|name| {
            let topic = Topic::<String, String>::text(name).max_delay(Duration::MAX);
            topic.idle_after(Duration::from_secs(1))
        });
        let (app, out) = (App::new("app"), Topic::json("out"));
        let mut paid = app.stream(&payments).key_by(String::clone);
        if has_stage_between {
            let counts = paid.window(Tumbling::of(Duration::from_secs(1))).count();
            paid = counts
                .map_events(|order, _, _| order.clone())
                .key_by(String::clone);
        }
        let joined = app
            .stream(&orders)
            .join(&paid, Within::after(Duration::from_mins(1)));
        joined.left(|_, payment| payment.is_some()).to(&out);
        let driver = app.test();
        let send = |topic, order: &str, time| {
            driver
                .input(topic)
                .send(order.into(), order.into(), at(time));
            driver.advance_clock(Duration::from_secs(5));
            driver.commit();
        };
        send(&orders, "a", "10:00");
        send(&orders, "b", "10:02");
        assert_eq!(driver.output(&out).take(), [("a".to_owned(), false)]);

        let mut killed = driver.run(|simulation| Ok(simulation.tasks.remove(0)));
        assert_eq!(&*killed.task.inputs[0].topic, "payments");
        send(&payments, "b", "10:02:30");
        send(&orders, "c", "10:04");
        driver.run(|simulation| {
            let mut holds = simulation
                .tasks
                .iter()
                .filter_map(|other| other.task.held_by(simulation.now));
            assert!(holds.any(|hold| hold.reason == HoldReason::Upstream { task: 0 }));
            killed.reopen(&simulation.plan, simulation.now)?;
            simulation.tasks.insert(0, killed);
            Ok(())
        });
        driver.finish();
        assert_eq!(driver.late(), []);
        assert_eq!(
            driver.output(&out).take(),
            [("b".to_owned(), true), ("c".to_owned(), false)]
        );
    }

    #[test]
    fn a_step_that_goes_or_comes_back_is_warned_of_once() {
        let mut stored = Default::default();
        let warnings = [true, false, true, true].map(|counts| {
            let app = App::new("app");
            let events = app.stream(&Topic::<String, String>::text("in"));
            events.to(&Topic::text("out"));
            if counts {
                events.with_table(&events.count(), |_, count| count.copied());
            }
            let driver = app.test();
            let topics = driver.topics();
            let plan = super::Plan::new("app", &driver.graph, &topics, &stored, driver.tolerance);
            let mut plan = plan.unwrap();
            stored = plan.succeed(&stored).unwrap();
            ["lacks the operator `count`", "` is back"]
                .map(|words| plan.warnings.iter().filter(|it| it.contains(words)).count())
        });
        assert_eq!(warnings, [[0, 0], [1, 0], [0, 1], [0, 0]]);
    }

    #[test]
    fn in_a_backfill_an_input_waits_for_a_slower_one_while_that_advances() {
        let [fast, slow] = ["fast", "slow"].map(Topic::<String, String>::text);
        let app = App::new("app");
        let both = app.stream(&fast).merge(&app.stream(&slow));
        both.window(Tumbling::of(Duration::from_secs(1))).count();
        let driver = app.test();
        let (topics, old) = (driver.topics(), Default::default());
        let plan = super::Plan::new("app", &driver.graph, &topics, &old, driver.tolerance);
        let now = driver.run(|simulation| Ok(simulation.now));
        driver.state.borrow_mut().simulation = super::Simulation::new(plan.unwrap(), now).ok();
        driver.set_clock(at("20:00"));
        let send = |topic, time| driver.input(topic).send("k".into(), "v".into(), at(time));
        let read = || driver.run(|simulation| Ok(simulation.tasks[0].task.inputs[0].position));

        send(&slow, "10:00");
        for time in ["10:00", "10:01", "10:02"] {
            send(&fast, time);
        }
        assert_eq!(read(), 1);
        send(&slow, "10:01");
        assert_eq!(read(), 2);
        driver.advance_clock(Duration::from_secs(2));
        assert_eq!(read(), 3);
    }

    #[test]
    fn timers_wait_while_a_later_step_has_enough_calls() {
        let (input, out) = (
            Topic::<String, String>::text("in"),
            Topic::<String, bool>::json("out"),
        );
        let (app, made) = (App::new("app"), Arc::new(AtomicUsize::new(0)));
        let counter = Arc::clone(&made);
        app.stream(&input)
            .flat_map(|_| 0..5000_u32)
            .sort_by_time()
            .map(move |_| counter.fetch_add(1, Ordering::Relaxed))
            .map_async(Calls::at_most(100), |_, _| async { Ok::<_, String>(()) })
            .map(|answer| answer.is_ok())
            .to(&out);
        let driver = app.test();
        // Calls make progress only while the test drives this runtime.
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        let host = Host::new(Some(runtime.handle().clone()));
        driver.run(|simulation| {
            simulation.tasks[0].host = Arc::clone(&host);
            simulation.crash()
        });
        driver
            .input(&input)
            .send("k".into(), "v".into(), at("10:00"));
        driver.input(&input).watermark(at("10:01"));
        for (calls, results) in [(4096_u16, 4096), (5000, 904)] {
            assert_eq!(made.load(Ordering::Relaxed), usize::from(calls));
            while host.finished_jobs() < u64::from(calls) {
                runtime.block_on(tokio::task::yield_now());
            }
            assert_eq!(driver.output(&out).take().len(), results);
        }
    }

    #[test]
    fn a_row_that_many_refer_to_is_joined_in_parts_that_survive_a_crash() {
        const LEFTS: usize = 4500;
        let [input, rows, out] = ["in", "rows", "out"].map(Topic::<String, String>::text);
        let (app, joined) = (App::new("app"), Arc::new(AtomicUsize::new(0)));
        let counter = Arc::clone(&joined);
        let combine = move |_: &String, row: Option<&String>| {
            counter.fetch_add(usize::from(row.is_some()), Ordering::Relaxed);
            row.cloned()
        };
        let keys = app
            .stream(&input)
            .flat_map(|_| (0..LEFTS).map(|key| key.to_string()));
        let lefts = keys.key_by(String::clone).latest();
        lefts
            .join_on(&app.table(&rows), |_| "k".to_owned(), combine)
            .to(&out);
        let driver = app.test();
        driver
            .input(&input)
            .send("k".into(), "v".into(), at("10:00"));
        driver.commit();
        driver
            .input(&rows)
            .send("k".into(), "row".into(), at("10:00"));
        driver.crash();
        joined.store(0, Ordering::Relaxed);

        driver.run(|simulation| {
            while joined.load(Ordering::Relaxed) == 0 {
                for it in &mut simulation.tasks {
                    it.fetch(&simulation.topics, simulation.now)?;
                    it.task
                        .work(&it.store, super::CHUNK_RECORDS, simulation.now)?;
                }
            }
            simulation.seal(super::Announce::Changes)?;
            let mut unanswered = Vec::new();
            for it in &simulation.tasks {
                it.store.scan(b"join_on-right/2", &mut |key, value| {
                    unanswered.push([key, value].map(|bytes| bytes.escape_ascii().to_string()));
                    Ok(())
                })?;
            }
            // Later versions must read this stored form.
            let value = r"\x80\xb4\xf6\x94\x84e\x01\x03635\xadS6\x8e";
            assert_eq!(unanswered, [["join_on-right/2/k", value]]);
            simulation.crash()
        });
        assert!(joined.load(Ordering::Relaxed) < LEFTS);
        assert_eq!(driver.output(&out).take().len(), LEFTS);
        assert_eq!(joined.load(Ordering::Relaxed), LEFTS);
    }

    #[test]
    fn the_next_stage_waits_for_an_idle_task_that_was_killed() {
        kill_an_idle_task(false);
    }

    #[test]
    fn a_stage_behind_an_idle_one_waits_too() {
        kill_an_idle_task(true);
    }
}
