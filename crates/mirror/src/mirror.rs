//! Runs the copies of topics, partitions and groups side by side.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::{Duration, Instant};

use futures::future::{LocalBoxFuture, join_all};
use futures::lock::Mutex;
use futures::stream::FuturesUnordered;
use futures::{StreamExt, TryStreamExt};
use highwater_proto::{CollectTree as _, SortIndirect as _};
use tokio::time::{sleep, timeout};

use crate::checkpoint::Link;
use crate::context::Context;
use crate::groups::{GroupCopies, Partitions};
use crate::link::{Step, finished, read_link};
use crate::partition::PartitionCopy;
use crate::retry::Retry;
use crate::topic::{self, Route};
use crate::{Cluster, Error, ErrorKind, Event, Options, Result, Topic, TopicStatus, configs};

/// How long a topic that cannot be read holds up the start of the others.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a cluster gets to refuse a login.
const LOGIN_PATIENCE: Duration = Duration::from_secs(5);
/// A topic counts as deleted when its cluster has denied it for so many intervals. A broker that
/// has just started may not know it yet.
const MISSING_INTERVALS: u32 = 6;

/// The configs of a source topic as they were copied last. `None` if they are not followed.
type KnownConfigs = Mutex<Option<BTreeMap<String, String>>>;

/// One run of a copy between two clusters. It runs on the caller's task; only the encoding of
/// records goes to other threads.
pub struct Mirror<'a> {
    pub(crate) context: Rc<Context<'a>>,
    partitions: RefCell<Partitions<'a>>,
    groups: GroupCopies,
    /// When following: the last status of each topic that has not begun or has failed as a whole.
    stalled: RefCell<BTreeMap<String, (TopicStatus, Instant)>>,
    /// Whether a topic that was followed has been finished.
    has_finished: Cell<bool>,
    /// What the selected topics had before this run changed anything.
    survey: OnceCell<Vec<Result<Route>>>,
    /// Whether topics without a link are refused, because all others are promoted.
    refuses_new: Cell<bool>,
    /// A route that this run has established, by which it knows that the target follows.
    first_route: RefCell<Option<Rc<Route>>>,
    started_at: Instant,
}

impl<'a> Mirror<'a> {
    /// A mirror that passes its notes and failures to `report`.
    pub fn new(
        source: &'a dyn Cluster,
        target: &'a dyn Cluster,
        options: Options,
        report: &'a dyn Fn(Event),
    ) -> Self {
        let started_at = Instant::now();
        Self {
            context: Rc::new(Context {
                source,
                target,
                source_cluster: OnceCell::new(),
                answered_at: started_at.into(),
                returned_at: started_at.into(),
                retry: Retry::new(&options, report),
                options,
                report,
            }),
            partitions: RefCell::default(),
            groups: GroupCopies::default(),
            stalled: RefCell::default(),
            has_finished: Cell::new(false),
            survey: OnceCell::new(),
            refuses_new: Cell::new(false),
            first_route: RefCell::default(),
            started_at,
        }
    }

    /// The topics for which the whole run must not begin, each with the reason: those of another
    /// cluster, and with [`Options::resume`] all that are refused. It changes nothing.
    pub async fn refusals(&self, topics: &[String]) -> Vec<(String, Error)> {
        let mut refusals = Vec::new();
        for (name, route) in topics.iter().zip(self.survey(topics).await) {
            if let Err(error) = route
                && (self.context.options.resume || error.kind == ErrorKind::OtherCluster)
            {
                refusals.push((name.clone(), error.clone()));
            }
        }
        refusals
    }

    /// What a run would do with each of the topics. They are read once.
    pub(crate) async fn survey(&self, topics: &[String]) -> &[Result<Route>] {
        if let Some(survey) = self.survey.get() {
            return survey;
        }
        let context = &*self.context;
        let look = async |name: &String| {
            let look = async || {
                let route = self.find_route(name).await?;
                if route.step == Step::Resume {
                    route.openings(context).await?;
                }
                Ok(route)
            };
            let limit = context.options.timeout.unwrap_or(SURVEY_TIMEOUT);
            let limit = limit.min(SURVEY_TIMEOUT);
            context.retry.run_within(Some(limit), look).await
        };
        let survey = join_all(topics.iter().map(look)).await;
        self.survey.get_or_init(|| survey)
    }

    async fn find_route(&self, name: &str) -> Result<Route> {
        let context = &*self.context;
        let source = context.source.topic(name).await?;
        let source = source.ok_or_else(|| Error::permanent("the source has no such topic"))?;
        context.check_source(&source.cluster)?;
        Route::find(context, &source).await
    }

    /// Checks that the source is still the same cluster, and that the target follows it. Returns
    /// false if this run has not stored a link yet.
    pub(crate) async fn follows(&self) -> Result<bool> {
        let context = &*self.context;
        context.check_source(&context.source.id().await?)?;
        if self.has_finished.get() {
            return Err(finished());
        }
        let Some(route) = self.first_route.borrow().clone() else {
            return Ok(false);
        };
        if !context.options.dry_run {
            context.check_follows(&route).await?;
        }
        Ok(true)
    }

    /// Copies the topics, then the offsets of their groups. With [`Options::follow`] it returns
    /// only when all topics have failed or were [finished](crate::Finish). The future can be
    /// dropped at any time: a later run continues the copy.
    pub fn run<'b>(&'b self, topics: &'b [String]) -> LocalBoxFuture<'b, ()> {
        Box::pin(self.copy(topics, None))
    }

    /// As [`run`](Self::run). When following, it also takes up each later topic that `is_wanted`,
    /// and so returns only after a finish, or when a cluster refuses the login.
    pub fn run_matching<'b>(
        &'b self,
        topics: &'b [String],
        is_wanted: &'b dyn Fn(&str) -> bool,
    ) -> LocalBoxFuture<'b, ()> {
        Box::pin(self.copy(topics, self.context.options.follow.then_some(is_wanted)))
    }

    async fn copy(&self, topics: &[String], is_wanted: Option<&dyn Fn(&str) -> bool>) {
        let options = &self.context.options;
        if is_wanted.is_some() {
            // A supervisor may have restarted the command after a failover.
            let survey = self.survey(topics).await;
            let is_linked = survey.iter().flatten().any(|it| it.step != Step::Begin);
            self.refuses_new.set(has_finished(survey) && !is_linked);
        }
        let is_wanted = is_wanted.filter(|_| !self.refuses_new.get());
        let copies = async {
            let mut known: BTreeSet<_> = topics.iter().cloned().collect_tree();
            let copy = |name| self.copy_or_report(name);
            let mut copies = FuturesUnordered::from_iter(topics.iter().cloned().map(copy));
            let Some(is_wanted) = is_wanted else {
                return copies.collect().await;
            };
            loop {
                let copying = async {
                    copies.by_ref().collect::<()>().await;
                    self.wait_for_end(&known).await;
                };
                let new = tokio::select! {
                    new = self.wait_for_new_topics(&known, is_wanted) => new,
                    () = copying => return,
                };
                known.extend(new.iter().cloned());
                copies.extend(new.into_iter().map(copy));
            }
        };
        let follow_groups = async {
            loop {
                sleep(options.interval).await;
                self.copy_groups().await;
            }
        };
        tokio::select! {
            () = copies => {}
            () = follow_groups, if options.follow => {}
        }
        self.copy_groups().await;
    }

    /// Returns when one of these topics is finished, or a cluster refuses this user, so that no new
    /// topic can come. None of them is being copied any more.
    async fn wait_for_end(&self, topics: &BTreeSet<String>) {
        let context = &*self.context;
        while !self.has_finished.get() {
            let source = async { context.check_source(&context.source.id().await?) };
            // The source may be gone for good, and a finish must still be seen.
            let source = timeout(LOGIN_PATIENCE, source).await.unwrap_or(Ok(()));
            let target = timeout(LOGIN_PATIENCE, context.target.id()).await;
            for error in [source.err(), target.ok().and_then(Result::err)] {
                if let Some(error) = error.filter(|error| error.kind != ErrorKind::Transient) {
                    return context.fail("new topics".into(), error);
                }
            }
            sleep(context.options.interval).await;
            for name in topics {
                let link = read_link(context.target, &context.target_name(name)).await;
                if link.is_ok_and(|link| link.is_some_and(|link| link.is_promoted())) {
                    self.has_finished.set(true);
                }
            }
        }
    }

    /// How far each topic is, by name. One that is still being prepared, or has failed as a whole,
    /// is listed only when following: it falls further behind.
    pub fn status(&self) -> Vec<TopicStatus> {
        let mut groups = self.groups.by_topic();
        let mut topics = BTreeMap::new();
        let partitions = self.partitions.borrow();
        for (name, copy) in partitions.iter() {
            let status = topics.entry(&name.topic).or_insert_with(|| TopicStatus {
                topic: name.topic.to_string(),
                lag: Some(0),
                groups: Vec::from_iter(groups.remove(&name.topic).unwrap_or_default()),
                ..TopicStatus::default()
            });
            let complete_at = copy.freshness.complete_at.get().unwrap_or(self.started_at);
            status.partitions += 1;
            status.records += copy.copied_records.get();
            status.lag = status.lag.zip(copy.lag()).map(|(a, b)| a.saturating_add(b));
            status.behind = status.behind.max(complete_at.elapsed());
        }
        let stalled = self.stalled.borrow();
        let stalled = stalled.values().map(|(last, at)| TopicStatus {
            lag: None,
            behind: last.behind + at.elapsed(),
            ..last.clone()
        });
        let mut topics = Vec::from_iter(topics.into_values().chain(stalled));
        topics.sort_indirect_by(|a, b| a.topic.cmp(&b.topic));
        topics
    }

    fn keep_last_status(&self, name: &str) {
        let last = self.status().into_iter().find(|last| last.topic == name);
        let last = last.unwrap_or_else(|| TopicStatus {
            topic: name.into(),
            behind: self.started_at.elapsed(),
            ..TopicStatus::default()
        });
        (self.stalled.borrow_mut()).insert(name.into(), (last, Instant::now()));
    }

    async fn wait_for_new_topics(
        &self,
        known: &BTreeSet<String>,
        is_wanted: &dyn Fn(&str) -> bool,
    ) -> Vec<String> {
        let context = &*self.context;
        loop {
            sleep(context.options.interval).await;
            // The copies of the other topics report a source that is away.
            let all: BTreeSet<_> = context
                .source
                .topic_names()
                .await
                .unwrap_or_default()
                .collect_tree();
            // A copy within one cluster, or in both directions, must not copy its own copies.
            let is_copy = |name: &str| {
                let original = name.strip_prefix(&context.options.prefix);
                original.filter(|it| *it != name).is_some_and(|original| {
                    known.contains(original) || all.contains(&topic::checkpoint_topic(name))
                })
            };
            let is_new =
                |name: &&String| !known.contains(*name) && is_wanted(name) && !is_copy(name);
            let names = Vec::from_iter(all.iter().filter(is_new).cloned());
            let is_same = async || context.check_source(&context.source.id().await?);
            if !names.is_empty() && is_same().await.is_ok() {
                context.note(format!("new in the source: {}", names.join(", ")));
                return names;
            }
        }
    }

    async fn copy_or_report(&self, name: String) {
        let follows = self.context.options.follow;
        if follows {
            let waiting = TopicStatus {
                topic: name.clone(),
                ..TopicStatus::default()
            };
            (self.stalled.borrow_mut()).insert(name.clone(), (waiting, Instant::now()));
        }
        let Err(error) = self.copy_topic(&name).await else {
            return;
        };
        let has_begun = self.stalled.borrow_mut().remove(&name).is_none();
        let is_finished = error.kind == ErrorKind::Finished;
        self.has_finished.update(|any| any || is_finished);
        if follows && !is_finished {
            self.keep_last_status(&name);
        }
        let is_other = |route: &mut Rc<Route>| *route.source.name == *name && !is_finished;
        let mut first_route = self.first_route.borrow_mut();
        if first_route.take_if(is_other).is_some() {
            let partitions = self.partitions.borrow();
            let mut routes = partitions.values().map(|copy| copy.route());
            *first_route = routes.find(|it| *it.source.name != *name).cloned();
        }
        // The name may belong to another topic now, whose offsets must not be translated.
        self.partitions
            .borrow_mut()
            .retain(|partition, _| *partition.topic != *name);
        match follows && has_begun && is_finished {
            true => self.context.note(format!("topic \"{name}\": {error}")),
            false => self.context.fail(format!("topic \"{name}\""), error),
        }
    }

    /// Prepares the target, and stores the link.
    async fn establish(&self, name: &str) -> Result<Rc<Route>> {
        let route = self.find_route(name).await?;
        if self.refuses_new.get() && route.step == Step::Begin {
            let problem = "it is new, and the other copies are finished";
            return Err(Error::new(ErrorKind::Finished, problem)
                .remedy("if you want it in the target, name it alone, without --access"));
        }
        let route = Rc::new(route.establish(&self.context).await?);
        if route.stored.as_ref() != Some(&route.link) && !self.context.options.dry_run {
            let first = PartitionCopy::new(Rc::clone(&self.context), Rc::clone(&route), 0);
            first.update_link().await?;
        }
        Ok(route)
    }

    async fn copy_topic(&self, name: &str) -> Result<()> {
        let context = &*self.context;
        let mut route = context
            .retry
            .run(async || self.establish(name).await)
            .await?;
        (self.first_route.borrow_mut()).get_or_insert_with(|| Rc::clone(&route));
        let look = async || {
            let mut followed = BTreeMap::new();
            // A dry run creates no target.
            if route.target.partitions > 0 {
                followed = configs::followed_configs(context, name).await?;
                configs::note_differences(context, &route, &followed).await?;
            }
            Ok(followed)
        };
        // A user who may not read them can still continue a copy.
        let configs = context.retry.run(look).await.ok();
        let configs = &KnownConfigs::new(configs.filter(|_| context.options.follow));
        let mut copies = FuturesUnordered::new();
        let mut started = 0;
        loop {
            let retention = async || configs::tombstone_retention_ms(context, name).await;
            let retention_ms = context.retry.run(retention).await?;
            self.stalled.borrow_mut().remove(name);
            for index in started..route.source.partitions {
                let copy = PartitionCopy::new(Rc::clone(&self.context), Rc::clone(&route), index);
                copy.tombstone_retention_ms.set(retention_ms);
                let copy = Rc::new(copy);
                let mut partitions = self.partitions.borrow_mut();
                partitions.insert(copy.source().name(), Rc::clone(&copy));
                copies.push(async move { self.run_partition(&copy, configs).await });
            }
            started = route.source.partitions;
            route = tokio::select! {
                ended = copies.by_ref().try_collect() => return ended,
                () = self.wait_for_finish(&route), if context.options.follow => {
                    return Err(finished());
                }
                extended = self.wait_for_new_partitions(&route, configs) => extended?,
            };
        }
    }

    /// Reports the partition's error, unless that ends the whole topic.
    async fn run_partition(&self, copy: &PartitionCopy<'_>, configs: &KnownConfigs) -> Result<()> {
        match self.copy_partition(copy, configs).await {
            Err(error) if error.kind != ErrorKind::Finished => {
                let is_lag_unknown =
                    self.context.options.follow || error.kind == ErrorKind::Diverged;
                copy.has_failed.set(is_lag_unknown);
                self.context.fail(copy.source().to_string(), error);
                Ok(())
            }
            ended => ended,
        }
    }

    /// The limit for batches changes with the source's, whose records may come before that is seen.
    async fn copy_partition(&self, copy: &PartitionCopy<'_>, configs: &KnownConfigs) -> Result<()> {
        let update = async || {
            self.copy_configs(&copy.source().topic, configs).await?;
            copy.update_limit().await
        };
        loop {
            match copy.run().await {
                Err(error) if error.kind == ErrorKind::TooLarge => {
                    if !self.context.retry.run(&update).await.unwrap_or(false) {
                        return Err(error);
                    }
                }
                ended => return ended,
            }
        }
    }

    /// Fails only if trying again can help.
    async fn copy_configs(&self, topic: &str, configs: &KnownConfigs) -> Result<()> {
        let mut configs = configs.lock().await;
        let Some(known) = &mut *configs else {
            return Ok(());
        };
        match configs::copy_changes(&self.context, topic, known).await {
            Err(error) if error.kind != ErrorKind::Transient => {
                self.context.note(format!(
                    "topic \"{topic}\": changes of configs are not copied: {error}"
                ));
                *configs = None;
                Ok(())
            }
            outcome => outcome,
        }
    }

    /// Asks only the target, and without a permit: the source may be gone for good.
    async fn wait_for_finish(&self, route: &Route) {
        let head = route.head(&self.context);
        let mut known_end = None;
        loop {
            sleep(self.context.options.interval).await;
            if head.log.end().await.ok() == known_end {
                continue;
            }
            if let Ok((last, end)) = head.last().await {
                let is_over = |link: &Link| link.is_promoted() || link.epoch > route.link.epoch;
                if last.is_some_and(|last| is_over(&last.link)) {
                    return;
                }
                known_end = Some(end);
            }
        }
    }

    /// Copies changes of the `configs` meanwhile. Fails if one of the route's topics is deleted
    /// or replaced.
    async fn wait_for_new_partitions(
        &self,
        route: &Route,
        configs: &KnownConfigs,
    ) -> Result<Rc<Route>> {
        let context = &*self.context;
        if context.options.dry_run {
            return std::future::pending().await;
        }
        let patience = context.options.interval.saturating_mul(MISSING_INTERVALS);
        let source = Watched::new(context.source, &route.source, "source");
        let target = Watched::new(context.target, &route.target, "target");
        let check = async || {
            let source = match source.look_again(patience).await {
                Ok(source) => source,
                Err(error) => {
                    context.check_source(&context.source.id().await?)?;
                    return Err(error);
                }
            };
            context.check_source(&source.cluster)?;
            target.look_again(patience).await?;
            if source.partitions <= route.source.partitions {
                return Ok(None);
            }
            // A run that has resumed a copy does not resist the next promotion.
            context.check_follows(route).await?;
            self.establish(&source.name).await.map(Some)
        };
        loop {
            sleep(context.options.interval).await;
            if let Some(extended) = context.retry.run(&check).await? {
                return Ok(extended);
            }
            if let Err(error) = self.copy_configs(&route.source.name, configs).await {
                tracing::debug!(%error, "changes of configs are left to the next round");
            }
            self.update_tombstone_retention(route).await;
        }
    }

    async fn update_tombstone_retention(&self, route: &Route) {
        let retention = configs::tombstone_retention_ms(&self.context, &route.source.name);
        let Ok(retention_ms) = retention.await else {
            return;
        };
        let partitions = self.partitions.borrow();
        for index in 0..route.source.partitions {
            if let Some(copy) = partitions.get(&route.source.partition(index).name()) {
                copy.tombstone_retention_ms.set(retention_ms);
            }
        }
    }

    async fn copy_groups(&self) {
        let partitions = self.partitions.borrow().clone();
        if !partitions.is_empty() {
            self.groups.sync(&self.context, &partitions).await;
        }
    }
}

/// Whether the link of one of these topics is promoted.
pub(crate) fn has_finished(survey: &[Result<Route>]) -> bool {
    let mut errors = survey.iter().filter_map(|route| route.as_ref().err());
    errors.any(|error| error.kind == ErrorKind::Finished)
}

/// A topic of a copy that runs.
struct Watched<'a> {
    cluster: &'a dyn Cluster,
    known: &'a Topic,
    side: &'a str,
    /// Since when every look has been answered with "no such topic".
    missing_since: Cell<Option<Instant>>,
}

impl<'a> Watched<'a> {
    fn new(cluster: &'a dyn Cluster, known: &'a Topic, side: &'a str) -> Self {
        Self {
            cluster,
            known,
            side,
            missing_since: Cell::default(),
        }
    }

    async fn look_again(&self, patience: Duration) -> Result<Topic> {
        let (name, side) = (&self.known.name, self.side);
        let since = self.missing_since.take().unwrap_or_else(Instant::now);
        let missing_for = since.elapsed();
        match self.cluster.topic(name).await? {
            Some(topic) if topic.id == self.known.id => Ok(topic),
            Some(_) => Err(Error::permanent(format!(
                "it was deleted and created again in the {side}"
            ))),
            None if missing_for >= patience => {
                let problem = format!("it was deleted in the {side}, or is hidden from this user");
                Err(Error::permanent(problem).remedy(
                    "what was copied is left as it is. A new run takes up the topics that the \
                     source has then",
                ))
            }
            None => {
                self.missing_since.set(Some(since));
                let problem = format!("the {side} has no topic \"{name}\"");
                Err(Error::transient(problem))
            }
        }
    }
}
