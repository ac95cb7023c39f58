//! Decides from the stored links of two topics what a copy between them may do.
//!
//! ```text
//!          begin               promote               reverse, in the other cluster
//! (none) --------> following -----------> promoted ---------------------------------> following
//!                   epoch n  <-----------  epoch n                                   epoch n + 1
//!                               resume
//! ```

use crate::checkpoint::{Checkpoint, Link, LinkState};
use crate::checkpoint_log::CheckpointLog;
use crate::topic::{checkpoint_topic, conflict};
use crate::{Cluster, Error, ErrorKind, Result, Topic};

pub(crate) const OF_ANOTHER_TOPIC: &str = "the target is a copy of another topic with this name";

/// What a run does with the link of a topic before it copies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Begin,
    Follow,
    Resume,
    Reverse,
}

/// The topics of a copy, and the links that they have.
pub(crate) struct Sides<'a> {
    pub(crate) source: &'a Topic,
    pub(crate) target: &'a Topic,
    /// The target's link.
    pub(crate) own: Option<&'a Link>,
    /// The source's link, if the source is a copy of the target.
    pub(crate) reverse: Option<&'a Link>,
}

impl Link {
    /// Whether `topic` is the source. `None` if the link does not tell.
    ///
    /// The topic id decides if there is one, because it survives the recovery of a controller,
    /// which changes the cluster id.
    pub(crate) fn is_from(&self, topic: &Topic) -> Option<bool> {
        if !self.source_topic.0.is_nil() && !topic.id.0.is_nil() {
            return Some(self.source_topic == topic.id);
        }
        (!self.source_cluster.is_empty()).then(|| self.source_cluster == topic.cluster)
    }

    /// Whether the link names a source cluster, and that is not `cluster`.
    pub(crate) fn is_from_other_than(&self, cluster: &str) -> bool {
        !self.source_cluster.is_empty() && self.source_cluster != cluster
    }
}

impl Sides<'_> {
    /// The step, and the link that the target has afterwards.
    pub(crate) fn decide(&self, may_resume: bool) -> Result<(Step, Link)> {
        let step = self.step(may_resume)?;
        let mut epoch = self.own.map_or(0, |own| own.epoch);
        let mut carries_access = self.own.is_some_and(|own| own.carries_access);
        if let Some(reverse) = self.reverse.filter(|_| step == Step::Reverse) {
            epoch = epoch.max(reverse.epoch).saturating_add(1);
            carries_access = reverse.carries_access;
        }
        let link = Link {
            source_cluster: self.source.cluster.clone(),
            target_cluster: self.target.cluster.clone(),
            source_topic: self.source.id,
            target_topic: self.target.id,
            epoch,
            state: LinkState::Following,
            carries_access,
        };
        Ok((step, link))
    }

    fn step(&self, may_resume: bool) -> Result<Step> {
        if let Some(reverse) = self.reverse.filter(|reverse| self.is_later(reverse)) {
            return self.check_reversal(reverse).map(|()| Step::Reverse);
        }
        let Some(own) = self.own else {
            return Ok(Step::Begin);
        };
        let is_from_source = own.is_from(self.source);
        // A promoted link copies nothing, and can still be measured against a recovered source.
        let is_confirmed = (may_resume || own.is_promoted()) && is_from_source == Some(true);
        if own.is_from_other_than(&self.source.cluster) && !is_confirmed {
            return Err(other_cluster(&own.source_cluster, &self.source.cluster));
        }
        if own.is_promoted() && !may_resume {
            return Err(finished());
        }
        if is_from_source == Some(false) {
            return Err(conflict(&self.target.name, OF_ANOTHER_TOPIC));
        }
        if own.is_promoted() {
            return Ok(Step::Resume);
        }
        Ok(Step::Follow)
    }

    /// Whether the source's link is later than the target's.
    fn is_later(&self, reverse: &Link) -> bool {
        let Some(own) = self.own else {
            return true;
        };
        if own.epoch < reverse.epoch {
            return true;
        }
        // Epochs order only the links of the same two topics. Here the source has replaced the
        // topic that the target came from, or the target was promoted before it had a source.
        let is_unrelated = match own.is_from(self.source) {
            Some(is_from_source) => !is_from_source,
            None => own.epoch == reverse.epoch && reverse.is_from(self.target).is_some(),
        };
        own.is_promoted() && is_unrelated
    }

    fn check_reversal(&self, reverse: &Link) -> Result<()> {
        if !reverse.is_promoted() {
            return Err(not_promoted());
        }
        let is_up_to_date = match self.own {
            Some(own) => own.is_promoted(),
            None => reverse.epoch == 0,
        };
        if !is_up_to_date {
            let problem = "the target has lost the checkpoints of its last copy";
            return Err(conflict(&self.target.name, problem));
        }
        Ok(())
    }
}

/// The checkpoint that holds the link of a topic, and the topic in which it is stored.
pub(crate) struct Stored {
    pub(crate) checkpoints: Topic,
    pub(crate) head: Option<Checkpoint>,
    /// The offset for the next checkpoint of partition 0.
    pub(crate) next_offset: u64,
}

impl Stored {
    pub(crate) async fn read(cluster: &dyn Cluster, topic: &Topic) -> Result<Self> {
        let name = checkpoint_topic(&topic.name);
        let checkpoints = cluster.topic(&name).await?;
        let checkpoints = checkpoints.unwrap_or_else(|| Topic::missing(&name, &topic.cluster));
        let log = |index| CheckpointLog::new(cluster, &checkpoints, topic, index);
        let (mut head, next_offset) = log(0).last().await?;
        // Legacy checkpoints began in whichever partition came first.
        for index in 1..checkpoints.partitions {
            if head.is_some() {
                break;
            }
            head = log(index).last().await?.0.filter(|last| last.is_legacy);
        }
        Ok(Self {
            checkpoints,
            head,
            next_offset,
        })
    }

    pub(crate) fn link(&self) -> Option<&Link> {
        self.head.as_ref().map(|head| &head.link)
    }
}

/// The link of the topic with this name, if it has one.
pub(crate) async fn read_link(cluster: &dyn Cluster, name: &str) -> Result<Option<Link>> {
    let Some(topic) = cluster.topic(name).await? else {
        return Ok(None);
    };
    Ok(Stored::read(cluster, &topic).await?.link().cloned())
}

/// The error for a link that is promoted.
pub(crate) fn finished() -> Error {
    Error::new(ErrorKind::Finished, "its copy was finished").remedy(
        "if nothing else has written to the target, add --resume; otherwise copy the other way",
    )
}

/// The error for a failback from a source that still follows the target.
pub(crate) fn not_promoted() -> Error {
    let problem = "the source is a copy of the target, and that copy is not finished";
    Error::permanent(problem).remedy(
        "check the direction. If it is right, first finish that copy in the source: import \
         --finish without --from, or export --finish --target-only",
    )
}

/// The error for a source whose cluster id is `found` instead of `expected`.
pub(crate) fn other_cluster(expected: &str, found: &str) -> Error {
    let problem =
        format!("the copy is from cluster {expected}, and the source is another cluster, {found}");
    Error::new(ErrorKind::OtherCluster, problem).remedy(
        "check the source's address. A cluster gets a new id when it is restored or its \
         controller is recovered: then run the command once with --resume. To copy from a second \
         cluster, use --prefix",
    )
}
