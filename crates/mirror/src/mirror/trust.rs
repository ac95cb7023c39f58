//! Decides whether the source may rule over the target's users, rules and quotas.
//!
//! They have no checkpoints of their own, so the topics vouch for the source. It is not trusted if
//! the copy is finished or runs the other way, or if another cluster has taken its address.
//!
//! A source in doubt begins no new copy either: that copy would vouch for it in the next run.

use futures::future::join_all;

use super::Mirror;
use crate::topic::{self, Standing, copied_topics};
use crate::way_back::{finished, partly_finished};
use crate::{Error, ErrorKind, Result, Topic};

const COPY_ALONE: &str =
    "check both clusters and the direction; if they are right, copy once without --access";

/// A source that was found to be the right one, by [`Mirror::trust`].
pub struct Trust<'m, 'a> {
    mirror: &'m Mirror<'a>,
}

/// What a run has found out about its source.
#[derive(Clone, Default)]
pub(super) enum Verdict {
    /// Nothing depends on it.
    #[default]
    Unasked,
    /// With topics that this source is known to have had.
    Trusted(Vec<Topic>),
    /// With the refusal of new copies.
    Doubted(Error),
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
        let standings = self.standings(topics).await;
        let is_proven = has_copy(&standings);
        let doubt = match standings.iter().any(Result::is_err) {
            _ if has_finished(&standings) && is_proven => Some(partly_finished()),
            _ if has_finished(&standings) => Some(finished()),
            _ if is_proven => None,
            true => Some(unproven("a topic is refused")),
            false if prunes => match self.has_other_copies(topics).await {
                Ok(has_any) => has_any.then(|| unproven("the target has copies of other topics")),
                Err(error) => Some(error),
            },
            false => None,
        };
        let Some(doubt) = doubt else {
            let witnesses = standings.into_iter().flatten().map(|(topic, _)| topic);
            self.verdict.replace(Verdict::Trusted(witnesses.collect()));
            return Ok(Trust { mirror: self });
        };
        if !is_proven {
            self.verdict.replace(Verdict::Doubted(not_begun(&doubt)));
        }
        Err(doubt)
    }

    /// Begins no new copy if all earlier ones are finished: a supervisor has restarted the command.
    pub(super) async fn doubt_if_all_finished(&self, topics: &[String]) {
        let standings = self.standings(topics).await;
        if has_finished(&standings) && !has_copy(&standings) {
            self.verdict
                .replace(Verdict::Doubted(not_begun(&finished())));
        }
    }

    pub(super) fn doubt(&self) -> Option<Error> {
        match &*self.verdict.borrow() {
            Verdict::Doubted(refusal) => Some(refusal.clone()),
            Verdict::Unasked | Verdict::Trusted(_) => None,
        }
    }

    /// Checks that a source which was trusted is still that cluster.
    pub(super) async fn confirm_source(&self) -> Result<()> {
        let Verdict::Trusted(witnesses) = self.verdict.borrow().clone() else {
            return Ok(());
        };
        let copies = self.partitions.borrow().clone();
        let copies = Vec::from_iter(copies.into_values().filter(|it| it.source.index == 0));
        for witness in witnesses {
            let now = self.context.source.topic(&witness.name).await?;
            if now.is_some_and(|now| now.id == witness.id) {
                let others = copies.iter().filter(|it| it.source.topic != witness.name);
                let others = others.map(|copy| Topic {
                    name: copy.source.topic.clone(),
                    id: copy.source.topic_id,
                    partitions: 1,
                });
                let all = std::iter::once(witness.clone()).chain(others).collect();
                self.verdict.replace(Verdict::Trusted(all));
                return Ok(());
            }
        }
        let problem = "the source has none of its topics any more, and may be another cluster";
        Err(Error::permanent(problem).remedy(COPY_ALONE))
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
        let first = mirror.partitions.borrow().values().next().cloned();
        let is_finished = match first {
            Some(copy) => copy.was_finished().await?,
            None => false,
        };
        if is_finished || mirror.has_finished.get() {
            return Err(finished());
        }
        mirror.confirm_source().await
    }
}

fn has_copy(standings: &[Result<(Topic, Standing)>]) -> bool {
    standings
        .iter()
        .flatten()
        .any(|(_, it)| *it == Standing::Copy)
}

fn has_finished(standings: &[Result<(Topic, Standing)>]) -> bool {
    let mut errors = standings.iter().filter_map(|it| it.as_ref().err());
    errors.any(|error| error.kind == ErrorKind::Finished)
}

fn unproven(doubt: &str) -> Error {
    let problem = format!("{doubt}, and none is a copy from this source yet");
    Error::permanent(problem).remedy(COPY_ALONE)
}

fn not_begun(doubt: &Error) -> Error {
    match doubt.kind {
        ErrorKind::Finished => {
            Error::new(doubt.kind, "it is new, and the other copies are finished")
                .remedy("if you want it in the target, name it alone, without --access")
        }
        _ => Error::permanent("it is new, and the source is in doubt").remedy(COPY_ALONE),
    }
}
