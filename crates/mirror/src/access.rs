//! Copies access rules, quotas and users into a Highwater cluster.

mod authority;
mod plan;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_client::access::{Limits, Outcome, QuotaEntity, Rule, User};

use self::authority::partly_finished;
use self::plan::{Plan, Sides, Step};
use crate::context::now_ms;
use crate::retry::{Backoff, Retry};
use crate::{Cluster, Error, ErrorKind, Event, HighwaterCluster, Mirror, Options, Result};

/// What the failures of an [`AccessCopy`] are about.
pub const SUBJECT: &str = "ACLs, quotas and users";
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

/// What a copy removes of the access control that only the target has. A run that follows also
/// removes whatever it sees disappear from the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Removal {
    /// Nothing.
    Nothing,
    /// Allow rules, users and their passwords. Deny rules, blocks and quotas stay.
    Grants,
    /// Everything.
    All,
}

/// The copy of one cluster's [`Access`]. It keeps no list of what it has copied in the target,
/// where whoever could write that list could have deny rules removed.
pub struct AccessCopy<'a> {
    source: &'a dyn Cluster,
    target: &'a HighwaterCluster,
    options: &'a Options,
    removal: Removal,
    report: &'a dyn Fn(Event),
    retry: Retry<'a>,
    /// All that the target may have from the source. What has gone from there is removed.
    copied: RefCell<Access>,
    /// The lasting remarks and failures of the round before and of this one. Each is told once.
    said: RefCell<[BTreeSet<String>; 2]>,
}

impl<'a> AccessCopy<'a> {
    /// A copy that passes its notes and failures to `report`.
    pub fn new(
        source: &'a dyn Cluster,
        target: &'a HighwaterCluster,
        options: &'a Options,
        removal: Removal,
        report: &'a dyn Fn(Event),
    ) -> Self {
        Self {
            source,
            target,
            options,
            removal,
            report,
            retry: Retry::new(options, report),
            copied: RefCell::default(),
            said: RefCell::default(),
        }
    }

    /// Checks that the source may replace the target's access control, by the links of the
    /// `mirror`'s `topics`. Call it before a run. It changes nothing.
    ///
    /// # Errors
    /// The target does not follow the source, or has grants of its own that nobody has given up.
    pub async fn check(&self, mirror: &Mirror<'_>, topics: &[String]) -> Result<()> {
        let is_replaced = authority::check(mirror, topics).await?;
        if is_replaced || self.removal != Removal::Grants {
            return Ok(());
        }
        let (source, target, me) = self.retry.run(async || self.read().await).await?;
        let own = plan::own_grants(&source, &target, &me);
        if own.is_empty() {
            return Ok(());
        }
        let problem = format!(
            "the target has grants that the source lacks, which a copy would remove:\n  - {}",
            own.join("\n  - ")
        );
        Err(Error::permanent(problem).remedy(
            "for a standby, add --prune to remove them. To keep them, add --merge: then a \
             permission that the source revokes while no copy runs stays too",
        ))
    }

    /// Runs the `mirror`'s copy of the `records`, and copies once after it. With
    /// [`Options::follow`] it copies beside it at each interval, until that ends or is finished.
    pub async fn run_beside(&self, records: impl Future<Output = ()>, mirror: &Mirror<'_>) {
        if !self.options.follow {
            records.await;
            return self.run(mirror).await;
        }
        let following = async {
            let mut backoff = Backoff::default();
            while !mirror.follows().await.unwrap_or(true) {
                backoff.pause().await;
            }
            self.run(mirror).await;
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

    async fn run(&self, mirror: &Mirror<'_>) {
        loop {
            match self.retry.run(async || self.round(mirror).await).await {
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

    /// Both sides, and the user who copies.
    async fn read(&self) -> Result<(Access, Access, String)> {
        let source = self.source.access().await?;
        let target = self.target.access_with(source.users.is_some()).await?;
        Ok((source, target, self.target.user().await?))
    }

    async fn round(&self, mirror: &Mirror<'_>) -> Result<()> {
        let (source, target, me) = self.read().await?;
        // This comes after the reading, so that it covers what was read.
        if !mirror.follows().await? {
            return Err(Error::permanent("no topic follows the source"));
        }
        let Plan { steps, remarks } = plan::plan(&Sides {
            source: &source,
            target: &target,
            copied: &self.copied.borrow(),
            removal: self.removal,
            me: &me,
            now_ms: now_ms(),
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
