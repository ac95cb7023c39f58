//! Decides whether the source may rule over the target's users, rules and quotas.
//!
//! They have no checkpoints of their own, so the topics vouch for the source. It is not trusted if
//! the copy is finished or runs the other way, or if another cluster has taken its address.

use std::cell::RefCell;

use futures::future::join_all;

use super::Mirror;
use crate::topic::{self, Standing, copied_topics};
use crate::way_back::finished;
use crate::{Error, ErrorKind, Result, Topic};

/// A source that was found to be the right one, by [`Mirror::trust`].
pub struct Trust<'m, 'a> {
    mirror: &'m Mirror<'a>,
    /// Topics that this source is known to have had.
    witnesses: RefCell<Vec<Topic>>,
}

impl<'a> Mirror<'a> {
    /// The topics that a run would refuse, each with the reason. It changes nothing.
    pub async fn refusals(&self, topics: &[String]) -> Vec<(String, Error)> {
        let outcomes = topics.iter().cloned().zip(self.standings(topics).await);
        let refused = outcomes.filter_map(|(name, outcome)| Some((name, outcome.err()?)));
        refused.collect()
    }

    /// Checks by these topics that the source is the right one. Call it before a run.
    ///
    /// # Errors
    /// It is not, or that is in doubt. To copy with `prunes`, less doubt is enough.
    pub async fn trust(&self, topics: &[String], prunes: bool) -> Result<Trust<'_, 'a>> {
        let (mut witnesses, mut is_proven, mut doubt) = (Vec::new(), false, None);
        for outcome in self.standings(topics).await {
            match outcome {
                Ok((topic, standing)) => {
                    is_proven |= standing == Standing::Copy;
                    witnesses.push(topic);
                }
                Err(error) if error.kind == ErrorKind::Finished => return Err(error),
                Err(_) => doubt = Some("a topic is refused"),
            }
        }
        if !is_proven && doubt.is_none() && prunes && self.has_other_copies(topics).await? {
            doubt = Some("the target has copies of other topics");
        }
        if let Some(doubt) = doubt.filter(|_| !is_proven) {
            let problem = format!("{doubt}, and none is a copy from this source yet");
            let remedy = "check both clusters and the direction, and copy the topics alone first";
            return Err(Error::permanent(problem).remedy(remedy));
        }
        Ok(Trust {
            mirror: self,
            witnesses: witnesses.into(),
        })
    }

    async fn standings(&self, topics: &[String]) -> Vec<Result<(Topic, Standing)>> {
        let context = &*self.context;
        let look = async |name: &String| {
            let source = context.source.topic(name).await?;
            let source = source.ok_or_else(|| Error::permanent("the source has no such topic"))?;
            let standing = topic::standing(context, &source).await?;
            Ok((source, standing))
        };
        join_all(
            topics
                .iter()
                .map(|name| context.retry.run(async || look(name).await)),
        )
        .await
    }

    /// Copies under another prefix count too: their source may be the one that the access is from.
    async fn has_other_copies(&self, topics: &[String]) -> Result<bool> {
        let context = &*self.context;
        let list = async || copied_topics(context.target, "").await;
        let is_selected = |copy: &String| {
            let name = copy.strip_prefix(&context.options.prefix);
            name.is_some_and(|name| topics.iter().any(|topic| topic == name))
        };
        Ok(!context.retry.run(list).await?.iter().all(is_selected))
    }
}

impl Trust<'_, '_> {
    /// Checks that the source is still that cluster, and the copy not finished. So whatever was
    /// read from the source before this call may be applied.
    pub(crate) async fn confirm(&self) -> Result<()> {
        let mirror = self.mirror;
        let copies = mirror.partitions.borrow().clone();
        let copies = Vec::from_iter(copies.into_values().filter(|it| it.source.index == 0));
        let is_finished = match copies.first() {
            Some(copy) => copy.was_finished().await?,
            None => false,
        };
        if is_finished || mirror.has_finished.get() {
            return Err(finished());
        }
        let witnesses = self.witnesses.borrow().clone();
        for witness in witnesses {
            let now = mirror.context.source.topic(&witness.name).await?;
            if now.is_some_and(|now| now.id == witness.id) {
                let others = copies.iter().filter(|it| it.source.topic != witness.name);
                let others = others.map(|copy| Topic {
                    name: copy.source.topic.clone(),
                    id: copy.source.topic_id,
                    partitions: 1,
                });
                let all = std::iter::once(witness.clone()).chain(others).collect();
                self.witnesses.replace(all);
                return Ok(());
            }
        }
        let problem = "the source has none of its topics any more, and may be another cluster";
        Err(Error::permanent(problem).remedy("if it is the right one, run the command again"))
    }
}
