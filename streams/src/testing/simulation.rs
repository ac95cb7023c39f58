//! All tasks of an app, over topics in memory.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use highwater_proto::Offset;
use highwater_proto::batch::{Compression, Record, Records, set_position};

use crate::Time;
use crate::error::{Error, Result};
use crate::state::Store;
use crate::task::{Announce, Batch, MAX_BATCH_BYTES, Progress, Task, TaskId, Worked};
use crate::time::Now;
use crate::topology::Plan;

/// The batches of a partition, each with the offset after it.
type Log = Vec<(u64, Bytes)>;

#[derive(Default)]
struct Topics {
    logs: BTreeMap<(Arc<str>, u32), Log>,
    /// The records that the test has not taken yet, in the order in which they were written.
    untaken: BTreeMap<Arc<str>, Vec<Record>>,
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
    is_finished: bool,
}

impl SimulatedTask {
    fn reopen(&mut self, plan: &Arc<Plan>, now: Now) -> Result<()> {
        let quarantine = self.task.take_quarantine();
        self.task = Task::open(plan, self.id, &self.store, &self.committed, quarantine, now)?;
        Ok(())
    }

    fn fetch(&mut self, topics: &Topics, now: Now) -> Result<()> {
        for input in &mut self.task.inputs {
            let log = topics.log(&input.topic, self.id.partition);
            for (_, batch) in &log[log.partition_point(|(end, _)| *end <= input.received())..] {
                input.push(batch.clone(), now)?;
            }
            input.caught_up(input.received());
            input.confirm_end(input.received(), now);
        }
        Ok(())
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
            let committed: Vec<_> = topics.map(|_| Progress::start(0)).collect();
            let store = Store::new(None, 0);
            let task = Task::open(&plan, id, &store, &committed, Default::default(), now)?;
            Ok::<_, Error>(SimulatedTask {
                id,
                task,
                store,
                committed,
                is_finished: false,
            })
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
        for simulated in &mut self.tasks {
            loop {
                simulated.fetch(&self.topics, self.now)?;
                match simulated.task.work(&simulated.store, self.now)? {
                    Worked::Nothing => break,
                    Worked::Something => {}
                    Worked::Poisoned => simulated.reopen(&self.plan, self.now)?,
                }
            }
        }
        Ok(())
    }

    /// Works and commits until nothing more happens.
    pub(super) fn settle(&mut self) -> Result<()> {
        let watermarks = |tasks: &[SimulatedTask]| {
            Vec::from_iter(tasks.iter().map(|simulated| simulated.task.watermark()))
        };
        let mut before = Vec::new();
        loop {
            while self.commit(Announce::Changes)? {}
            let after = watermarks(&self.tasks);
            if before == after {
                return Ok(());
            }
            before = after;
            // Idle tasks would repeat their marks for ever. Each round takes them a stage further.
            for _ in 1..self.plan.stages.len() {
                self.commit(Announce::ChangesAndIdleness)?;
            }
        }
    }

    /// Lets each task work and commit once, and returns whether any had something to commit.
    fn commit(&mut self, announce: Announce) -> Result<bool> {
        let mut has_committed = false;
        self.work()?;
        for simulated in &mut self.tasks {
            let commit = simulated.task.seal(&simulated.store, self.now, announce)?;
            simulated.is_finished = simulated.task.is_finished();
            let Some(commit) = commit else { continue };
            for batch in commit.output {
                self.topics.append(batch);
            }
            commit
                .changes
                .into_iter()
                .for_each(|change| simulated.store.apply(change));
            simulated.committed = commit.progress.iter().map(|(_, at)| *at).collect();
            // Evicting makes a test read its state back, as a large app does.
            simulated.task.committed(true);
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

    pub(super) fn crash(&mut self) -> Result<()> {
        self.tasks
            .iter_mut()
            .try_for_each(|task| task.reopen(&self.plan, self.now))
    }

    /// Ends the inputs stage by stage.
    pub(super) fn finish(&mut self) -> Result<()> {
        loop {
            self.settle()?;
            let unfinished = self.tasks.iter().filter(|task| !task.is_finished);
            let unfinished: Vec<_> = unfinished.map(|task| task.id.stage).collect();
            if unfinished.is_empty() {
                return Ok(());
            }
            for simulated in &mut self.tasks {
                for input in &mut simulated.task.inputs {
                    if self
                        .plan
                        .writers_of(&input.topic)
                        .all(|stage| !unfinished.contains(&stage))
                    {
                        input.end_at(self.topics.end(&input.topic, simulated.id.partition));
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::{App, HoldReason, Topic, Tumbling, Within, at};

    /// The task that reads `payments` is idle when it is killed, and gets an event before it runs
    /// again. Meanwhile the orders pass the time up to which that event can be joined.
    fn kill_an_idle_task(has_stage_between: bool) {
        let [payments, orders] = ["payments", "orders"].map(Topic::<String, String>::text);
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
    fn the_next_stage_waits_for_an_idle_task_that_was_killed() {
        kill_an_idle_task(false);
    }

    #[test]
    fn a_stage_behind_an_idle_one_waits_too() {
        kill_an_idle_task(true);
    }
}
