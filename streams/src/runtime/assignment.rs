//! Turns the partitions that the group assigns into tasks, and spreads those over the workers.

use std::collections::{BTreeMap, BTreeSet};

use highwater_client::TopicPartition;
use tokio::sync::mpsc;

use super::partition_of;
use super::session::Session;
use super::worker::Command;
use crate::task::TaskId;

pub(super) struct Assignment<'a> {
    session: &'a Session,
    workers: Vec<mpsc::Sender<Command>>,
    owned: BTreeSet<TopicPartition>,
    started: BTreeSet<TaskId>,
    standbys: BTreeSet<TaskId>,
    /// A task keeps its worker for the whole session, so only one thread ever has its store.
    homes: BTreeMap<TaskId, usize>,
}

impl<'a> Assignment<'a> {
    pub(super) fn new(session: &'a Session, workers: Vec<mpsc::Sender<Command>>) -> Self {
        Self {
            session,
            workers,
            owned: BTreeSet::new(),
            started: BTreeSet::new(),
            standbys: BTreeSet::new(),
            homes: BTreeMap::new(),
        }
    }

    /// Returns false if a partition is not in the plan.
    pub(super) fn add(&mut self, partitions: Vec<TopicPartition>) -> bool {
        let are_planned = partitions
            .iter()
            .all(|partition| self.task_of(partition).is_some());
        self.owned.extend(partitions);
        are_planned
    }

    pub(super) fn has_all_tasks(&self) -> bool {
        self.session.plan().tasks().all(|task| self.owns(task))
    }

    /// The tasks of which all partitions have arrived, and that are not started.
    pub(super) fn tasks_to_start(&self) -> Vec<TaskId> {
        let tasks = self.session.plan().tasks();
        Vec::from_iter(tasks.filter(|task| self.owns(*task) && !self.started.contains(task)))
    }

    pub(super) async fn start(&mut self, task: TaskId) {
        self.started.insert(task);
        self.send(task, Command::Run(task)).await;
    }

    pub(super) async fn revoke(&mut self, partitions: Vec<TopicPartition>) {
        for partition in partitions {
            self.owned.remove(&partition);
            if let Some(task) = self.task_of(&partition) {
                self.started.remove(&task);
                self.send(task, Command::Revoke(task, partition)).await;
            } else {
                self.session.member.release(&[partition]);
            }
        }
    }

    pub(super) async fn set_standbys(&mut self, named: &[highwater_client::TaskId]) {
        let plan = self.session.plan();
        let is_named = |task: &TaskId| {
            named.iter().any(|name| {
                name.partition == task.partition && name.stage == plan.stages[task.stage].name
            })
        };
        let wanted: BTreeSet<_> = plan.tasks().filter(is_named).collect();
        let before = std::mem::replace(&mut self.standbys, wanted.clone());
        for task in wanted.symmetric_difference(&before) {
            self.send(*task, Command::Standby(*task, wanted.contains(task)))
                .await;
        }
    }

    fn task_of(&self, of: &TopicPartition) -> Option<TaskId> {
        let task = TaskId {
            stage: self.session.plan().reader_of(&of.topic)?,
            partition: of.partition,
        };
        self.session
            .topics_of(task)
            .contains(&of.topic)
            .then_some(task)
    }

    fn owns(&self, task: TaskId) -> bool {
        let topics = self.session.topics_of(task);
        topics
            .iter()
            .all(|topic| self.owned.contains(&partition_of(topic, task.partition)))
    }

    async fn send(&mut self, task: TaskId, command: Command) {
        let home = self
            .homes
            .get(&task)
            .copied()
            .unwrap_or_else(|| self.least_loaded());
        self.homes.insert(task, home);
        // A worker that has failed ends the session with its own error.
        drop(self.workers[home].send(command).await);
    }

    fn least_loaded(&self) -> usize {
        let mut loads = vec![0; self.workers.len()];
        for home in self
            .started
            .union(&self.standbys)
            .filter_map(|task| self.homes.get(task))
        {
            loads[*home] += 1;
        }
        (0..loads.len())
            .min_by_key(|worker| loads[*worker])
            .unwrap_or(0)
    }
}
