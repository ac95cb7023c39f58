//! Validates and converts requests about groups.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_config::GroupsConfig;
use highwater_coordinator::classic::Join;
use highwater_coordinator::{
    self as coordinator, Assignor, Catalog, CommitItem, Epoch, HeartbeatKind, Subscription,
};
use highwater_net::access::Caller;
use highwater_proto::{ApiError, CollectTree as _, Reason, TopicIdPartition};

use super::{Heartbeat, OffsetToCommit};
use crate::limits::within;

/// Bytes of a group id. Each event of a rebalance repeats it, so it cannot have Kafka's 32,767.
const MAX_GROUP_BYTES: usize = 4_096;
/// Maximum length of member and instance ids: Kafka's limit for topic names, which tools expect.
const MAX_NAME_BYTES: usize = 249;
/// Bytes of the name of a client and of a rack, which are shown to people.
const MAX_LABEL_BYTES: usize = 256;
/// Bytes of a regular expression: the longest text of Kafka's protocol.
const MAX_REGEX_BYTES: usize = 32_767;
/// Protocols of one classic member. Clients offer up to a handful, and votes compare all of them.
const MAX_PROTOCOLS: usize = 32;
/// The error metadata that names the regular expression as the cause.
const ABOUT_REGEX: (&str, &str) = ("field", "topic_regex");

pub(super) fn invalid(problem: impl Into<String>) -> ApiError {
    ApiError::new(Reason::InvalidRequest, problem)
}

pub(super) fn is_name(text: &str) -> bool {
    !text.is_empty() && text.len() <= MAX_NAME_BYTES && !text.chars().any(char::is_control)
}

/// The id of a group.
pub(crate) fn group_id(text: &str) -> Result<Arc<str>, ApiError> {
    if (1..=MAX_GROUP_BYTES).contains(&text.len()) && !text.contains(char::is_control) {
        return Ok(text.into());
    }
    Err(ApiError::new(
        Reason::InvalidGroupId,
        format!("a group id has 1 to {MAX_GROUP_BYTES} bytes and no control characters"),
    ))
}

pub(crate) fn member_id(text: &str) -> Result<Arc<str>, ApiError> {
    if is_name(text) {
        return Ok(text.into());
    }
    Err(invalid(format!(
        "`member_id` must have 1 to {MAX_NAME_BYTES} bytes and no control characters: generate a \
         random UUID"
    )))
}

/// The requesting member and its epoch; `None` if the sender is not a member.
pub(super) fn member(id: &str, epoch: i64) -> Result<Option<(Arc<str>, Epoch)>, ApiError> {
    if id.is_empty() {
        return Ok(None);
    }
    let epoch = u64::try_from(epoch).map_err(|_| invalid("`member_epoch` is negative"))?;
    Ok(Some((member_id(id)?, Epoch(epoch))))
}

/// Refuses more items than one request may have.
pub(super) fn check_items(count: usize, config: &GroupsConfig) -> Result<(), ApiError> {
    within(count, "partitions", "groups.max_items", config.max_items)
}

/// The IP address that is shown for a member; empty if it is not known.
pub fn client_host(caller: &Caller) -> String {
    let address = caller.client().and_then(|client| client.address);
    address.map_or_else(String::new, |address| {
        address.ip().to_canonical().to_string()
    })
}

/// A heartbeat without time and topics.
pub(super) fn heartbeat(
    caller: &Caller,
    beat: &Heartbeat<'_>,
    group: &Arc<str>,
    config: &GroupsConfig,
) -> Result<coordinator::Heartbeat, ApiError> {
    let presence = match beat.epoch {
        0 => HeartbeatKind::Join,
        -1 => HeartbeatKind::Leave,
        -2 => HeartbeatKind::LeaveForAWhile,
        epoch => HeartbeatKind::Stay(Epoch(u64::try_from(epoch).map_err(|_| {
            invalid(
                "`member_epoch` is 0 to join, -1 or -2 to leave, or the epoch of the last response",
            )
        })?)),
    };
    let instance = match beat.instance {
        "" => None,
        text if is_name(text) => Some(text.into()),
        _ => {
            return Err(invalid(format!(
                "`instance_id` must have at most {MAX_NAME_BYTES} bytes"
            )));
        }
    };
    check_labels(beat.client_id, beat.rack)?;
    let assignor = match beat.assignor {
        "" => None,
        name => Some(name.parse::<Assignor>().map_err(|()| {
            ApiError::new(
                Reason::UnsupportedAssignor,
                "unknown `assignor`: use `uniform`, `range` or `task`",
            )
        })?),
    };
    if let Some(subscription) = &beat.subscription {
        check_subscription(subscription, config)?;
    }
    Ok(coordinator::Heartbeat {
        group: Arc::clone(group),
        member: member_id(beat.member)?,
        presence,
        instance,
        rack: (!beat.rack.is_empty()).then(|| beat.rack.to_owned()),
        client_id: beat.client_id.to_owned(),
        client_host: client_host(caller),
        dialect: beat.dialect,
        rebalance_timeout_ms: rebalance_timeout_ms(beat.rebalance_timeout_ms, config)?,
        session_timeout_ms: match beat.session_timeout_ms {
            0 => config.session_timeout_ms,
            asked => session_timeout_ms(asked, config)?,
        },
        subscription: beat.subscription.clone(),
        readable: caller.readable_topics(),
        assignor,
        tasks: super::tasks::stages(beat, assignor)?,
        task_lags: super::tasks::lags(&beat.tasks, config)?,
        owned: partitions("owned", &beat.owned, config)?,
        paused: partitions("paused", &beat.paused, config)?,
        catalog: Arc::<Catalog>::default(),
        at: Duration::ZERO,
    })
}

pub(super) fn check_labels(client_id: &str, rack: &str) -> Result<(), ApiError> {
    if client_id.len() > MAX_LABEL_BYTES || rack.len() > MAX_LABEL_BYTES {
        return Err(invalid(format!(
            "`client_id` and `rack` must have at most {MAX_LABEL_BYTES} bytes"
        )));
    }
    Ok(())
}

/// Checks the properties of a classic member.
pub(super) fn check_join(join: &Join, config: &GroupsConfig) -> Result<(), ApiError> {
    let profile = &join.profile;
    session_timeout_ms(profile.session_timeout_ms, config)?;
    if profile.protocols.len() > MAX_PROTOCOLS {
        return Err(invalid(format!(
            "a member may offer at most {MAX_PROTOCOLS} protocols"
        )));
    }
    let protocols = profile.protocols.iter().map(|protocol| &*protocol.name);
    let mut names = protocols
        .chain([&*join.protocol_type])
        .chain(profile.instance.as_deref());
    if names.any(|name| !name.is_empty() && !is_name(name)) {
        return Err(invalid(format!(
            "instance ids, protocol types and protocol names must have at most {MAX_NAME_BYTES} \
             bytes and no control characters"
        )));
    }
    Ok(())
}

fn session_timeout_ms(asked: u32, config: &GroupsConfig) -> Result<u32, ApiError> {
    let (least, most) = (config.min_session_timeout_ms, config.max_session_timeout_ms);
    match asked {
        asked if (least..=most).contains(&asked) => Ok(asked),
        asked => Err(ApiError::new(
            Reason::InvalidSessionTimeout,
            format!(
                "`session_timeout_ms` is {asked}: between {least} (groups.min_session_timeout_ms) \
                 and {most} (groups.max_session_timeout_ms) is allowed"
            ),
        )
        .with("least", least)
        .with("most", most)),
    }
}

fn rebalance_timeout_ms(asked: u32, config: &GroupsConfig) -> Result<u32, ApiError> {
    let most = config.max_rebalance_timeout_ms;
    match asked {
        0 => Ok(config.rebalance_timeout_ms),
        asked if asked <= most => Ok(asked),
        asked => Err(invalid(format!(
            "`rebalance_timeout_ms` is {asked}: groups.max_rebalance_timeout_ms allows {most}"
        ))),
    }
}

/// Checks the names of the topics that a member asks for.
pub(super) fn check_topics(
    names: &BTreeSet<String>,
    config: &GroupsConfig,
) -> Result<(), ApiError> {
    within(
        names.len(),
        "topics",
        "groups.max_topics",
        config.max_topics,
    )?;
    if names.iter().any(|name| !is_name(name)) {
        return Err(invalid("the subscription contains an invalid topic name"));
    }
    Ok(())
}

fn check_subscription(wanted: &Subscription, config: &GroupsConfig) -> Result<(), ApiError> {
    check_topics(&wanted.names, config)?;
    let unusable = |problem: String| {
        let (key, value) = ABOUT_REGEX;
        invalid(format!("`topic_regex` cannot be used: {problem}")).with(key, value)
    };
    let regex = wanted.regex.as_ref();
    if regex.is_some_and(|regex| regex.len() > MAX_REGEX_BYTES) {
        return Err(unusable(format!(
            "it has more than {MAX_REGEX_BYTES} bytes"
        )));
    }
    wanted.check().map_err(unusable)
}

/// Whether a heartbeat was refused because of its regular expression.
pub fn is_about_regex(error: &ApiError) -> bool {
    let (key, value) = ABOUT_REGEX;
    error.metadata.get(key).is_some_and(|field| field == value)
}

/// The partitions that a member reports as owned or paused.
fn partitions(
    field: &str,
    named: &[TopicIdPartition],
    config: &GroupsConfig,
) -> Result<BTreeSet<TopicIdPartition>, ApiError> {
    check_items(named.len(), config)?;
    let partitions: BTreeSet<_> = named.iter().copied().collect_tree();
    if partitions.len() < named.len() {
        return Err(invalid(format!("`{field}` names a partition twice")));
    }
    Ok(partitions)
}

/// An offset of a partition, as its coordinator keeps it.
pub(super) fn offset_to_commit(
    partition: TopicIdPartition,
    offset: &OffsetToCommit<'_>,
    config: &GroupsConfig,
) -> Result<CommitItem, ApiError> {
    let (bytes, most) = (offset.metadata.len(), config.max_metadata_bytes);
    if bytes > most {
        return Err(ApiError::new(
            Reason::OffsetMetadataTooLarge,
            format!("the metadata has {bytes} bytes, groups.max_metadata_bytes allows {most}"),
        )
        .with("limit", "groups.max_metadata_bytes")
        .with("most", most));
    }
    if i64::try_from(offset.offset).is_err() {
        return Err(invalid("`offset` is 2^63 or more, which no offset can be"));
    }
    Ok(CommitItem {
        partition,
        offset: offset.offset,
        leader_epoch: offset.leader_epoch,
        metadata: offset.metadata.to_owned(),
    })
}
