//! Copies access rules, quotas and users into a Highwater cluster.

mod plan;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use highwater_client::access::{Limits, Outcome, QuotaEntity, Rule, User};

use self::plan::{Plan, Sides, Step};
use crate::retry::Retry;
use crate::way_back::partly_finished;
use crate::{Cluster, Error, ErrorKind, Event, HighwaterCluster, Mirror, Options, Result, Trust};

/// What the failures of an [`AccessCopy`] are about.
pub const SUBJECT: &str = "access rules, quotas and users";
/// How long a finish may take to reach all of its topics.
const FINISHING: Duration = Duration::from_secs(10);

/// Who may do what in a cluster.
#[derive(Clone, Debug, Default)]
pub struct Access {
    /// The access rules; `None` if the cluster has no authorizer.
    pub rules: Option<BTreeSet<Rule>>,
    /// The limits of each entity.
    pub quotas: BTreeMap<QuotaEntity, Limits>,
    /// The users with their keys, by name; `None` if the protocol cannot tell them.
    pub users: Option<BTreeMap<String, User>>,
    /// What the cluster has and Highwater cannot take, each with its reason.
    pub left_out: Vec<String>,
}

impl Access {
    /// Adds the rules, limits and users of `other`.
    fn include(&mut self, other: &Self) {
        let other = other.clone();
        let rules = self.rules.get_or_insert_default();
        rules.extend(other.rules.into_iter().flatten());
        let users = self.users.get_or_insert_default();
        users.extend(other.users.into_iter().flatten());
        for (entity, limits) in other.quotas {
            self.quotas.entry(entity).or_default().extend(limits);
        }
    }
}

/// The copy of one cluster's [`Access`]. It keeps no state in the target, where whoever could write
/// it could have rules removed.
pub struct AccessCopy<'a> {
    source: &'a dyn Cluster,
    target: &'a HighwaterCluster,
    options: &'a Options,
    prunes: bool,
    report: &'a dyn Fn(Event),
    retry: Retry<'a>,
    /// All that the target may have from the source. What has gone from there is removed.
    copied: RefCell<Access>,
    /// The lasting remarks and failures of the round before and of this one. Each is told once.
    said: RefCell<[BTreeSet<String>; 2]>,
}

impl<'a> AccessCopy<'a> {
    /// If it `prunes`, it also removes what only the target has.
    pub fn new(
        source: &'a dyn Cluster,
        target: &'a HighwaterCluster,
        options: &'a Options,
        prunes: bool,
        report: &'a dyn Fn(Event),
    ) -> Self {
        Self {
            source,
            target,
            options,
            prunes,
            report,
            retry: Retry::new(options, report),
            copied: RefCell::default(),
            said: RefCell::default(),
        }
    }

    /// Runs the `mirror`'s copy of the `records`. Beside it, if its `topics` vouch for the source,
    /// copies once or, with [`Options::follow`], at each interval until that ends or is finished.
    pub async fn run_beside(
        &self,
        records: impl Future<Output = ()>,
        mirror: &Mirror<'_>,
        topics: &[String],
    ) {
        let trust = &match mirror.trust(topics, self.prunes).await {
            Ok(trust) => trust,
            Err(error) => {
                self.fail(SUBJECT.into(), error);
                return records.await;
            }
        };
        if !self.options.follow {
            tokio::join!(records, self.run(trust));
            return;
        }
        let following = async {
            self.run(trust).await;
            // That ends at the first finished topic. If all are, the records end meanwhile.
            tokio::time::sleep(FINISHING.saturating_add(self.options.interval)).await;
            self.fail(SUBJECT.into(), partly_finished());
            std::future::pending().await
        };
        tokio::select! {
            () = records => {}
            () = following => {}
        }
    }

    async fn run(&self, trust: &Trust<'_, '_>) {
        loop {
            match self.retry.run(async || self.round(trust).await).await {
                Err(error) if error.kind == ErrorKind::Finished => return,
                Err(error) => self.fail(SUBJECT.into(), error),
                Ok(()) => {}
            }
            if !self.options.follow {
                return;
            }
            self.said
                .replace_with(|[_, now]| [std::mem::take(now), BTreeSet::new()]);
            tokio::time::sleep(self.options.interval).await;
        }
    }

    async fn round(&self, trust: &Trust<'_, '_>) -> Result<()> {
        let source = self.source.access().await?;
        let target = self.target.access_with(source.users.is_some()).await?;
        let me = self.target.user().await?;
        trust.confirm().await?;
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let Plan { steps, remarks } = plan::plan(&Sides {
            source: &source,
            target: &target,
            copied: &self.copied.borrow(),
            prunes: self.prunes,
            me: &me,
            now_ms: i64::try_from(now.as_millis()).unwrap_or(i64::MAX),
        });
        let left_out = source.left_out.iter();
        let left_out = left_out.map(|what| format!("not copied: {what}"));
        left_out.chain(remarks).for_each(|it| self.remark(it));
        // The steps before one that fails stay taken.
        self.copied.borrow_mut().include(&source);
        for step in steps {
            // A later step may allow what this one was to deny.
            let outcome = self.take(&step).await.map_err(|error| match error.kind {
                ErrorKind::Transient => error,
                _ => Error::permanent(format!("{step}: {error}")),
            })?;
            (self.report)(Event::Note(step.to_string()));
            outcome.warnings.into_iter().for_each(|it| self.remark(it));
        }
        self.copied.replace(source);
        Ok(())
    }

    async fn take(&self, step: &Step) -> Result<Outcome> {
        let admin = self.target.admin();
        Ok(match step {
            _ if self.options.dry_run => Outcome::default(),
            Step::User(name, action) => admin.alter_user(name, action.clone()).await?,
            Step::Rules { remove, add } => {
                let remove = remove.iter().cloned().map(Into::into).collect();
                let add = add.clone();
                let change = highwater_client::access::RulesChange { remove, add };
                admin.alter_rules(&change).await?
            }
            Step::Quota(change) => admin.alter_quota(change).await?,
        })
    }

    fn remark(&self, text: String) {
        if self.is_new(&text) {
            (self.report)(Event::Note(text));
        }
    }

    fn fail(&self, subject: String, error: Error) {
        if self.is_new(&error.message) {
            (self.report)(Event::Failed { subject, error });
        }
    }

    fn is_new(&self, text: &str) -> bool {
        let [before, now] = &mut *self.said.borrow_mut();
        now.insert(text.to_owned()) && !before.contains(text)
    }
}
