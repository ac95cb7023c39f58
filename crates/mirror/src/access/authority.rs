//! Decides whether the source may replace the target's access control.
//!
//! That belongs to the whole cluster, while links belong to topics. So a selected topic must follow
//! the source, and no other link may say that the access control has another origin.

use std::collections::BTreeSet;

use futures::future::try_join_all;
use highwater_proto::CollectTree as _;

use crate::checkpoint::Link;
use crate::context::Context;
use crate::link::{Step, finished, not_promoted, read_link};
use crate::mirror::has_finished;
use crate::topic::{Route, copied_topics};
use crate::{Cluster, Error, ErrorKind, Mirror, Result};

/// Checks that access control may be copied over the links of these `topics`. Returns whether one
/// of them has carried it before, so that the target has no grants of its own.
pub(super) async fn check(mirror: &Mirror<'_>, topics: &[String]) -> Result<bool> {
    let context = &*mirror.context;
    let survey = mirror.survey(topics).await;
    let routes: Vec<&Route> = survey.iter().flatten().collect();
    let is_linked = routes.iter().any(|route| route.step != Step::Begin);
    if has_finished(survey) {
        return Err(if is_linked {
            partly_finished()
        } else {
            finished()
        });
    }
    if !is_linked && let Some(error) = survey.iter().find_map(|route| route.as_ref().err()) {
        return Err(error.clone());
    }
    let Some(Route { source, target, .. }) = routes.first() else {
        return Err(Error::permanent("no topic follows the source"));
    };
    for (_, link) in other_links(context, context.source, &routes).await? {
        let follows_target = !link.is_promoted() && link.source_cluster == target.cluster;
        if follows_target && (link.carries_access || !is_linked) {
            return Err(not_promoted());
        }
    }
    for (name, link) in other_links(context, context.target, &routes).await? {
        let follows_source = !link.is_promoted() && link.source_cluster == source.cluster;
        // A legacy link does not tell whether it carries access control.
        let may_carry = link.carries_access || link.source_cluster.is_empty();
        if link.carries_access && !link.is_promoted() && !follows_source {
            return Err(other_origin(&name).remedy("finish that copy first, or leave out --access"));
        }
        if may_carry && !follows_source && !is_linked {
            return Err(other_origin(&name).remedy(
                "check both clusters and the direction. If they are right, copy once without \
                 --access",
            ));
        }
    }
    Ok(routes.iter().any(|route| has_carried_access(route)))
}

fn has_carried_access(route: &Route) -> bool {
    let reverse = route.reverse.as_ref().map(|(link, _)| link);
    let before = match route.step {
        Step::Reverse => reverse,
        Step::Begin | Step::Follow | Step::Resume => route.stored.as_ref(),
    };
    before.is_some_and(|link| link.carries_access)
}

/// The links of a `cluster`, except those of the run's `routes`, with their topics' names.
async fn other_links(
    context: &Context<'_>,
    cluster: &dyn Cluster,
    routes: &[&Route],
) -> Result<Vec<(String, Link)>> {
    let selected: BTreeSet<_> = routes.iter().map(|it| &*it.source.name).collect_tree();
    let list = async || copied_topics(cluster, "").await;
    let mut names = context.retry.run(list).await?;
    names.retain(|name| !selected.contains(name.as_str()));
    let read = async |name: String| {
        let read = async || match read_link(cluster, &name).await {
            // The user needs no right on the checkpoints of other topics.
            Err(error) if error.kind != ErrorKind::Transient => Ok(None),
            link => link,
        };
        let link = context.retry.run(read).await?;
        Ok::<_, Error>(link.map(|link| (name, link)))
    };
    let links = try_join_all(names.into_iter().map(read)).await?;
    Ok(links.into_iter().flatten().collect())
}

fn other_origin(topic: &str) -> Error {
    Error::permanent(format!(
        "the target has its access control with the copy of \"{topic}\", which does not follow \
         this source"
    ))
}

/// The error for a copy of access control whose topics are finished only in part.
pub(super) fn partly_finished() -> Error {
    Error::permanent("the copy of a selected topic is finished, and that of others goes on")
        .remedy("select only topics whose copy is not finished, or leave out --access")
}
