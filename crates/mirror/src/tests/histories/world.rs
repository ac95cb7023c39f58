//! Two clusters, their clients and their operator.

use std::cell::RefCell;
use std::fmt::Write;
use std::time::Duration;

use crate::{Cluster, Commit, ErrorKind, Event, Finish, Groups, Mirror, Offsets, Options};
use futures::future::LocalBoxFuture;
use highwater_proto::TopicPartition;
use highwater_proto::loss::offset_after_unknown_end;

use super::oracle::{Oracle, Verdict};
use super::site::{CHECKPOINTS, Data, Outcome, Site, TOPIC};
use super::step::{Import, Role, Step};

/// What outlives the commands.
pub(crate) struct Stage {
    sites: [Site; 2],
    oracle: RefCell<Oracle>,
    /// The steps and what the commands said, for people.
    pub(crate) trace: RefCell<String>,
}

/// The errors of a command with their remedies; empty if it exits with 0.
type Errors = String;

fn options(import: Import) -> Options {
    Options {
        follow: false,
        dry_run: false,
        offsets: if import.renumber {
            Offsets::Renumber
        } else {
            Offsets::Default
        },
        replaces_access: false,
        resume: import.resume,
        prefix: String::new(),
        replicas: None,
        configs: [].into(),
        groups: Groups::All,
        interval: Duration::from_millis(1),
        timeout: Some(Duration::ZERO),
        // The order of requests then follows from the history.
        parallel: 1,
    }
}

fn describe(error: &crate::Error) -> Errors {
    format!("{error}: {}\n", error.remedy.as_deref().unwrap_or_default())
}

impl Stage {
    pub(crate) fn new(are_native: [bool; 2]) -> Self {
        let site = |id, is_native| Site {
            id,
            is_native,
            ..Site::default()
        };
        Self {
            sites: [site("east", are_native[0]), site("west", are_native[1])],
            oracle: RefCell::default(),
            trace: RefCell::default(),
        }
    }

    fn tell(&self, line: &str) {
        writeln!(self.trace.borrow_mut(), "{}", line.trim_end()).unwrap();
    }

    async fn copy(&self, to: usize, options: Options, finishes: bool) -> Errors {
        let (source, target, errors) = (&self.sites[1 - to], &self.sites[to], RefCell::default());
        let report = |event| match event {
            Event::Note(note) => {
                self.tell(&format!("    note: {note}"));
                self.oracle.borrow_mut().hear(&note, source, target);
            }
            Event::Failed { error, .. } if finishes && error.kind == ErrorKind::Finished => {}
            Event::Failed { error, .. } => {
                String::push_str(&mut errors.borrow_mut(), &describe(&error))
            }
        };
        let (mirror, topics) = (
            Mirror::new(source, target, options.clone(), &report),
            [TOPIC.into()],
        );
        if let Some((_, error)) = mirror.refusals(&topics).await.first() {
            return describe(error);
        }
        mirror.run(&topics).await;
        let errors: Errors = errors.take();
        match finishes && errors.is_empty() {
            true => self.finish(Some(source), to).await,
            false => errors,
        }
    }

    async fn finish(&self, source: Option<&dyn Cluster>, to: usize) -> Errors {
        let options = options(Import::default());
        let finish = Finish::new(source, &self.sites[to], &options, &drop);
        if source.is_some() {
            match finish.measure(TOPIC).await {
                Ok(endings)
                    if endings
                        .iter()
                        .all(|it| it.was_finished || it.missing == Some(0)) => {}
                Ok(_) => return "not complete".into(),
                Err(error) => return describe(&error),
            }
        }
        match finish.topic(TOPIC).await {
            Ok(endings) if endings.iter().all(|it| it.missing.unwrap_or(0) == 0) => Errors::new(),
            Ok(_) => "finished but not complete".into(),
            Err(error) => describe(&error),
        }
    }

    /// Runs a command that writes to the site `to`, and kills it after `cut` writes.
    async fn run(
        &self,
        to: usize,
        cut: Option<u32>,
        command: impl Future<Output = Errors>,
    ) -> Errors {
        let site = &self.sites[to];
        site.writes_left.set(cut);
        let errors = tokio::select! {
            biased;
            () = site.kill.notified() => "killed".into(),
            errors = command => errors,
        };
        site.writes_left.set(None);
        errors
            .lines()
            .for_each(|it| self.tell(&format!("    error: {it}")));
        errors
    }

    pub(crate) fn show(&self) {
        for (index, site) in self.sites.iter().enumerate() {
            for log in site.logs() {
                let (start, end) = (log.start, log.end);
                self.tell(&format!("site {index}: {start}..{end} {:?}", log.records()));
            }
            for (group, commits) in &site.data.borrow().groups {
                let offsets =
                    Vec::from_iter(commits.iter().map(|(at, it)| (at.partition, it.offset)));
                self.tell(&format!("site {index}: group {group} {offsets:?}"));
            }
        }
    }
}

pub(crate) struct World<'a> {
    stage: &'a Stage,
    active: usize,
    follower: Option<LocalBoxFuture<'a, Errors>>,
    backups: [Option<Data>; 2],
    records: u64,
    is_damaged: bool,
    /// Whether a producer may have written to the target of a copy.
    has_strays: bool,
    /// Whether each cluster followed the other before the current step.
    has_followed: [bool; 2],
    /// Whether both clusters are Highwater, and nobody has asked for other offsets.
    keeps_offsets: bool,
}

impl<'a> World<'a> {
    pub(crate) fn new(stage: &'a Stage) -> Self {
        stage.sites[0].extend(TOPIC, 2);
        Self {
            stage,
            active: 0,
            follower: None,
            backups: [Some(stage.sites[0].data.borrow().clone()), None],
            records: 0,
            is_damaged: false,
            has_strays: false,
            has_followed: [false; 2],
            keeps_offsets: stage.sites.iter().all(|site| site.is_native),
        }
    }

    fn index(&self, role: Role) -> usize {
        self.active ^ usize::from(role == Role::Standby)
    }

    fn site(&self, role: Role) -> &'a Site {
        &self.stage.sites[self.index(role)]
    }

    pub(crate) async fn take(&mut self, step: Step) -> Verdict {
        let (stage, standby) = (self.stage, self.index(Role::Standby));
        stage.tell(&format!("{step:?}, // site {} is active", self.active));
        self.is_damaged |= step.is_damage();
        self.keeps_offsets &= !matches!(step, Step::Copy(_, import) if import.renumber);
        self.has_strays |= matches!(step, Step::Copy(Role::Active, _));
        let follows = |site: &Site| site.checkpoint(0).is_some_and(|it| !it.link.is_promoted());
        self.has_followed = stage.sites.each_ref().map(follows);
        match step {
            Step::Copy(role, import) => {
                let to = self.index(role);
                if self.import(to, import).await?.is_empty() && import.finish {
                    self.switch_to(to)?;
                }
            }
            Step::FailOver(cut) => {
                if stage
                    .run(standby, cut, stage.finish(None, standby))
                    .await
                    .is_empty()
                {
                    self.switch_to(standby)?;
                }
            }
            Step::Follow => {
                let following = Options {
                    follow: true,
                    timeout: None,
                    ..options(Import::default())
                };
                self.follower = Some(Box::pin(stage.copy(standby, following, false)));
                self.wait(4).await;
            }
            Step::Wait(ms) => self.wait(ms).await,
            _ => self.change(step),
        }
        self.check_sites()
    }

    /// The clients move to a cluster that was promoted.
    fn switch_to(&mut self, to: usize) -> Verdict {
        let sites = &self.stage.sites;
        if sites[to].data.borrow().owner.is_some() {
            return Err("fenced: the promoted topic refuses producers".into());
        }
        if std::mem::replace(&mut self.active, to) == to {
            return Ok(());
        }
        self.stage.oracle.borrow_mut().drilled.clear();
        // Repeating an earlier promotion leaves the records behind that came since.
        let is_new = std::mem::take(&mut self.has_followed[to]);
        if self.keeps_offsets && is_new && !self.is_damaged && !self.has_strays {
            Oracle::check_promoted(&sites[1 - to], &sites[to])?;
        }
        Ok(())
    }

    fn check_sites(&self) -> Verdict {
        let oracle = self.stage.oracle.borrow();
        oracle.check_site(self.site(Role::Active), true)?;
        oracle.check_site(self.site(Role::Standby), false)?;
        if self.keeps_offsets {
            Oracle::check_offsets(self.site(Role::Active), self.site(Role::Standby))?;
        }
        Ok(())
    }

    async fn wait(&mut self, ms: u64) {
        if let Some(follower) = &mut self.follower
            && let Ok(errors) = tokio::time::timeout(Duration::from_millis(ms), follower).await
        {
            self.stage.tell(&format!("    the follower ends. {errors}"));
            self.follower = None;
        }
    }

    async fn import(&self, to: usize, import: Import) -> Result<Errors, String> {
        let stage = self.stage;
        let (source, target) = (&stage.sites[1 - to], &stage.sites[to]);
        let copy = stage.copy(to, options(import), import.finish);
        let errors = stage.run(to, import.cut, copy).await;
        self.check_sites()?;
        if errors.is_empty() {
            stage.oracle.borrow().check_copy(source, target)?;
            // Repeating a finish copies no groups.
            if !import.finish {
                stage.oracle.borrow().check_groups(source, target)?;
            }
        }
        Ok(errors)
    }

    /// What happens to a cluster without the mirror.
    fn change(&mut self, step: Step) {
        let (active, standby) = (self.site(Role::Active), self.site(Role::Standby));
        match step {
            Step::Produce(role, index, count) => {
                self.produce(role, index, count, Outcome::Committed)
            }
            Step::Transact(role, index, count, outcome) => {
                self.produce(role, index, count, Outcome::Open);
                if outcome != Outcome::Open {
                    self.site(role).change(index, |log| log.decide(outcome));
                }
            }
            Step::Decide(role, outcome) => {
                for index in 0..self.site(role).logs().len() {
                    self.site(role).change(index, |log| log.decide(outcome));
                }
            }
            Step::Read(group, index, count) => self.read(Role::Active, group, index, count),
            Step::Drill(group, index, count) => {
                let last = standby.checkpoint(index % standby.logs().len().max(1));
                let last = last.filter(|last| !last.link.is_promoted());
                let follows = standby
                    .checkpoint(0)
                    .is_some_and(|it| !it.link.is_promoted());
                if follows && last.is_some_and(|last| last.history.commits.contains_key(group)) {
                    self.read(Role::Standby, group, index, count);
                }
            }
            Step::Trim(role, index, kept) => self.site(role).trim_to(index, kept),
            Step::AddPartition => active.extend(TOPIC, 3),
            Step::Recreate => {
                active.delete(TOPIC);
                active.extend(TOPIC, 2);
            }
            Step::Delete(with_checkpoints) => {
                standby.delete(TOPIC);
                if with_checkpoints {
                    standby.delete(CHECKPOINTS);
                }
            }
            Step::BackUp(role) => {
                self.backups[self.index(role)] = Some(self.site(role).data.borrow().clone());
            }
            Step::Restore(role) => {
                let site = self.site(role);
                if let Some(backup) = &self.backups[self.index(role)] {
                    site.data.replace(backup.clone());
                    site.epoch.update(|epoch| epoch + 1);
                }
            }
            Step::LoseTail(role, index, batches) => self.lose_tail(role, index, batches),
            Step::Recover(role, index, batches) => self.recover(role, index, batches),
            Step::Copy(..) | Step::FailOver(_) | Step::Follow | Step::Wait(_) => unreachable!(),
        }
    }

    fn produce(&mut self, role: Role, index: usize, count: u32, outcome: Outcome) {
        let site = self.site(role);
        if site.data.borrow().owner.is_some() {
            return;
        }
        self.has_strays |= role == Role::Standby;
        for _ in 0..count {
            self.records += 1;
            site.change(index, |log| {
                log.produce(self.records, outcome, site.epoch.get())
            });
        }
    }

    fn read(&self, role: Role, group: &str, index: usize, count: usize) {
        let site = self.site(role);
        let logs = site.logs();
        let Some(index) = index.checked_rem(logs.len()) else {
            return;
        };
        let name = TopicPartition {
            topic: TOPIC.into(),
            partition: index.try_into().unwrap(),
        };
        let (log, mut data) = (&logs[index], site.data.borrow_mut());
        let commits = data.groups.entry(group.into()).or_default();
        let from = commits.get(&name).map_or(0, |it| it.offset).max(log.start);
        let unread = Vec::from_iter(log.readable().into_iter().filter(|(at, _)| *at >= from));
        let offset = match count.checked_sub(1).map(|last| unread.get(last)) {
            None => from,
            Some(Some((last, _))) => last + 1,
            Some(None) => log.stable_end().max(from),
        };
        let mut oracle = self.stage.oracle.borrow_mut();
        if role == Role::Active {
            let read = oracle.read.entry((group.into(), name.partition));
            let passed = log.records().into_iter().filter(|(at, _)| *at < offset);
            read.or_default().extend(passed.map(|(_, value)| value));
        } else {
            oracle.drilled.insert(group.into());
        }
        let metadata = String::new();
        commits.insert(name, Commit { offset, metadata });
    }

    fn recover(&mut self, role: Role, index: usize, batches: usize) {
        let site = self.site(role);
        site.change(index, |log| {
            let end = log.end;
            log.lose(batches);
            log.skip_to(offset_after_unknown_end(end, crate::context::now_ms()));
        });
        site.epoch.update(|epoch| epoch + 1);
    }

    /// The operator sets the groups back to the new end.
    fn lose_tail(&self, role: Role, index: usize, batches: usize) {
        let site = self.site(role);
        site.change(index, |log| log.lose(batches));
        site.epoch.update(|epoch| epoch + 1);
        let logs = site.logs();
        for (name, commit) in site.data.borrow_mut().groups.values_mut().flatten() {
            commit.offset = commit.offset.min(logs[name.partition as usize].end);
        }
    }

    /// Does what the errors advise until the standby has the active cluster's records. Starting
    /// over is an answer only to damage.
    pub(crate) async fn settle(&mut self) -> Verdict {
        self.follower = None;
        for role in [Role::Active, Role::Standby] {
            self.take(Step::Decide(role, Outcome::Aborted)).await?;
        }
        let (stage, active) = (self.stage, self.active);
        let (mut to, mut import) = (1 - active, Import::default());
        for _ in 0..8 {
            stage.tell(&format!("// {import:?} into site {to}"));
            let errors = self.import(to, import).await?;
            let before = std::mem::take(&mut import);
            let has_resumed = before.resume;
            if errors.is_empty() && to != active {
                return Ok(());
            } else if errors.is_empty() || errors.contains("is not finished") {
                let ended = if errors.is_empty() { to } else { 1 - to };
                stage.run(ended, None, stage.finish(None, ended)).await;
                to = 1 - ended;
            } else if errors.contains("add --renumber") && !before.renumber {
                self.keeps_offsets = false;
                import = before;
                import.renumber = true;
            } else if errors.contains("add --resume") && !has_resumed {
                import.resume = true;
            } else if errors.contains("--finish without --from") {
                stage.run(to, None, stage.finish(None, to)).await;
                to = 1 - to;
            } else if has_resumed && to != active {
                // The command line adds: "copy the other way".
                to = active;
            } else {
                // The manual's limits: the target's producers have come before a finish.
                self.is_damaged |= self.has_strays && errors.contains("start over");
                break;
            }
        }
        if !self.is_damaged && !self.site(Role::Standby).logs().is_empty() {
            return Err("stuck: no remedy leads to a copy".into());
        }
        self.take(Step::Delete(true)).await?;
        self.site(Role::Active).extend(TOPIC, 1);
        match self.import(1 - active, Import::default()).await?.is_empty() {
            true => Ok(()),
            false => Err("stuck: starting over fails".into()),
        }
    }
}
