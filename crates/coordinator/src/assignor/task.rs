//! The assignor `task`, for programs with state. A task is a stage at one partition number.
//!
//! 1. Each task stays with its owner. An unowned task goes to the member with the least state lag.
//! 2. A balanced placement is derived from that: first of the tasks with state, then of all.
//! 3. A task moves there only when its next owner has caught up. Until then that member is a
//!    standby, and its reports of progress run the assignor again (the idea of KIP-441).
//!
//! A topic that is in no stage counts as a stage without state.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_proto::{PartitionIndex, TopicId, TopicIdPartition};

use super::{AssignmentInput, MemberSubscription, Standbys, Targets};
use crate::tasks::Stage;

/// The lag class of a member without a copy.
const NO_COPY: u32 = u32::MAX;

/// A stage as the group runs it. Members are numbered in the order of their ids.
struct SharedStage<'a> {
    name: &'a str,
    topics: BTreeSet<TopicId>,
    keeps_state: bool,
    /// The members that can run it, at least one, with what each says about it.
    candidates: BTreeMap<usize, Option<&'a Stage>>,
}

struct Task<'a> {
    stage: &'a SharedStage<'a>,
    number: u32,
    partitions: Vec<TopicIdPartition>,
    /// The member whose previous target had the task.
    previous: Option<usize>,
    /// The member that runs it until `goal` has caught up.
    holder: usize,
    /// The member that runs it in the balanced placement.
    goal: usize,
}

impl Task<'_> {
    fn candidates(&self) -> impl Iterator<Item = usize> {
        self.stage.candidates.keys().copied()
    }

    /// The member's lag class.
    fn lag(&self, member: usize) -> u32 {
        if !self.stage.keeps_state {
            return 0;
        }
        let copy = self.stage.candidates[&member].and_then(|stage| stage.copies.get(&self.number));
        match copy {
            Some(lag) => *lag,
            None if self.previous == Some(member) => 0,
            None => NO_COPY,
        }
    }

    fn is_standby(&self, member: usize) -> bool {
        self.stage.candidates[&member].is_some_and(|stage| stage.standbys.contains(&self.number))
    }

    fn owner(&self) -> usize {
        match self.lag(self.goal) <= self.lag(self.holder) {
            true => self.goal,
            false => self.holder,
        }
    }
}

pub(super) fn assign(input: &AssignmentInput<'_>) -> (Targets, Standbys) {
    let members: Vec<_> = input.subscriptions.values().collect();
    let stages = stages(&members);
    let tasks = stages
        .iter()
        .flat_map(|stage| tasks_of(stage, input, &members));
    let (mut stateful, mut stateless): (Vec<_>, Vec<_>) =
        tasks.partition(|task| task.stage.keeps_state);
    let mut loads = vec![0; members.len()];
    for tasks in [&mut stateful, &mut stateless] {
        // Tasks move in this order, which alternates between the stages.
        tasks.sort_by_key(|task| task.number);
        place(tasks, &mut loads);
        balance(tasks, &mut loads);
    }
    let mut targets = vec![BTreeSet::new(); members.len()];
    for task in stateful.iter().chain(&stateless) {
        targets[task.owner()].extend(&task.partitions);
    }
    let mut standbys = vec![BTreeSet::new(); members.len()];
    for task in &stateful {
        let owner = task.owner();
        let wanted = members[owner].tasks.standbys as usize;
        let mut others: Vec<_> = task
            .candidates()
            .filter(|m| ![owner, task.goal].contains(m))
            .collect();
        others.sort_by_key(|m| (task.lag(*m), !task.is_standby(*m), standbys[*m].len()));
        others.truncate(wanted);
        for member in others
            .into_iter()
            .chain(Some(task.goal).filter(|goal| *goal != owner))
        {
            standbys[member].insert((task.stage.name.to_owned(), task.number));
        }
    }
    let ids = || input.subscriptions.keys().map(Arc::clone);
    (ids().zip(targets).collect(), ids().zip(standbys).collect())
}

/// The stages to run. Members disagree during an upgrade: of the versions that share a name or a
/// topic, the one with the highest format is run, by the members that list it.
fn stages<'a>(members: &[&MemberSubscription<'a>]) -> Vec<SharedStage<'a>> {
    let mut versions = BTreeMap::<_, BTreeMap<_, _>>::new();
    for (member, subscription) in members.iter().enumerate() {
        for (name, stage) in &subscription.tasks.stages {
            let version = (
                Reverse(stage.format),
                name,
                &stage.topics,
                stage.keeps_state,
            );
            versions
                .entry(version)
                .or_default()
                .insert(member, Some(stage));
        }
    }
    let listed: BTreeSet<_> = versions.keys().flat_map(|version| version.2).collect();
    let mut unlisted = BTreeMap::<_, BTreeMap<_, _>>::new();
    for (member, subscription) in members.iter().enumerate() {
        for topic in subscription
            .topics
            .iter()
            .filter(|topic| !listed.contains(topic))
        {
            unlisted.entry(*topic).or_default().insert(member, None);
        }
    }
    let (mut names, mut taken, mut stages) = (BTreeSet::new(), BTreeSet::new(), Vec::new());
    for ((_, name, topics, keeps_state), candidates) in versions {
        if taken.is_disjoint(topics) && names.insert(name) {
            taken.extend(topics);
            stages.push(SharedStage {
                name,
                topics: topics.clone(),
                keeps_state,
                candidates,
            });
        }
    }
    stages.extend(unlisted.into_iter().map(|(topic, candidates)| SharedStage {
        name: "",
        topics: [topic].into(),
        keeps_state: false,
        candidates,
    }));
    stages
}

fn tasks_of<'a>(
    stage: &'a SharedStage<'a>,
    input: &AssignmentInput<'_>,
    members: &[&MemberSubscription<'_>],
) -> Vec<Task<'a>> {
    let mut by_number = BTreeMap::<_, Vec<_>>::new();
    for partition in stage
        .topics
        .iter()
        .flat_map(|topic| input.partitions_of(*topic))
    {
        by_number
            .entry(partition.index)
            .or_default()
            .push(partition);
    }
    let task = |(PartitionIndex(number), partitions): (_, Vec<_>)| {
        let had = |member: &usize| {
            partitions
                .iter()
                .any(|p| members[*member].target.contains(p))
        };
        let previous = stage.candidates.keys().copied().find(had);
        Task {
            stage,
            number,
            partitions,
            previous,
            holder: 0,
            goal: 0,
        }
    };
    by_number.into_iter().map(task).collect()
}

/// Sets each task's holder: its previous owner, or else the candidate with the least lag and load.
fn place(tasks: &mut [Task<'_>], loads: &mut [usize]) {
    for previous in tasks.iter().filter_map(|task| task.previous) {
        loads[previous] += 1;
    }
    for task in tasks {
        task.holder = task.previous.unwrap_or_else(|| {
            let best = task
                .candidates()
                .min_by_key(|member| (task.lag(*member), loads[*member]));
            let best = best.expect("a stage has a candidate");
            loads[best] += 1;
            best
        });
        task.goal = task.holder;
    }
}

/// Changes goals until no single move makes the loads more even.
fn balance(tasks: &mut [Task<'_>], loads: &mut [usize]) {
    let share = loads.iter().sum::<usize>().div_ceil(loads.len().max(1));
    // Moves to members that have the state, or are restoring it, are the cheapest.
    let mut cheap = Vec::new();
    for (at, task) in tasks
        .iter()
        .enumerate()
        .filter(|(_, task)| task.stage.keeps_state)
    {
        let prepared = task
            .candidates()
            .filter(|m| task.lag(*m) != NO_COPY || task.is_standby(*m));
        cheap.extend(prepared.map(|member| (task.lag(member), at, member)));
    }
    cheap.sort_unstable();
    // Members above their share give up tasks first, so that none moves only to make room for
    // another.
    for keep in [share, 0] {
        for &(_, at, member) in &cheap {
            if loads[member] < share {
                try_move(&mut tasks[at], member, keep, loads);
            }
        }
        let mut has_moved = true;
        while std::mem::take(&mut has_moved) {
            for task in tasks.iter_mut() {
                let idlest = task.candidates().min_by_key(|member| loads[*member]);
                has_moved |= idlest.is_some_and(|member| try_move(task, member, keep, loads));
            }
        }
    }
}

/// Moves a task's goal if that evens out the loads and leaves the old goal at least `keep` tasks.
fn try_move(task: &mut Task<'_>, to: usize, keep: usize, loads: &mut [usize]) -> bool {
    let helps = loads[task.goal] > keep.max(loads[to] + 1);
    if helps {
        loads[task.goal] -= 1;
        loads[to] += 1;
        task.goal = to;
    }
    helps
}

#[cfg(test)]
mod tests;
