//! The configs of a copy, and what they make it lose.

use std::collections::BTreeMap;

use highwater_proto::CollectTree as _;

use crate::context::Context;
use crate::fence::{OWNER, Owner};
use crate::log::Log;
use crate::topic::{Route, has_records};
use crate::{Cluster, Config, Error, ErrorKind, NewTopic, Result, Topic};

pub(crate) const CLEANUP_POLICY: &str = "cleanup.policy";
pub(crate) const MAX_MESSAGE_BYTES: &str = "max.message.bytes";
pub(crate) const TIMESTAMP_TYPE: &str = "message.timestamp.type";
pub(crate) const SEGMENT_BYTES: &str = "segment.bytes";
pub(crate) const CREATE_TIME: &str = "CreateTime";
const RETENTION_BYTES: &str = "retention.bytes";
const RETENTION_MS: &str = "retention.ms";
const LIMITS: [&str; 2] = [RETENTION_BYTES, RETENTION_MS];
const NO_LIMIT: &str = "-1";
const TOMBSTONE_RETENTION: &str = "delete.retention.ms";

/// Copied even where the source inherits them: other defaults would delete or refuse records.
const ESSENTIAL_CONFIGS: &[&str] = &[
    MAX_MESSAGE_BYTES,
    CLEANUP_POLICY,
    RETENTION_BYTES,
    RETENTION_MS,
];
/// Those that decide together which records are deleted.
const DELETING: [&str; 3] = [CLEANUP_POLICY, RETENTION_BYTES, RETENTION_MS];

/// Copied where the topic sets them and the target accepts them. The remaining configs describe the
/// cluster rather than the data, or would refuse old records.
const OPTIONAL_CONFIGS: &[&str] = &[
    "compression.type",
    TOMBSTONE_RETENTION,
    "max.compaction.lag.ms",
    "message.timestamp.after.max.ms",
    "min.cleanable.dirty.ratio",
    "min.compaction.lag.ms",
    SEGMENT_BYTES,
    "segment.ms",
];

/// The largest batch that Highwater takes over gRPC by default.
pub(crate) const LARGEST_MESSAGE_BYTES: usize = 16 << 20;

/// The configs for the copy of `source`. Tells the user which ones are left out.
pub(crate) async fn target_configs(
    context: &Context<'_>,
    source: &Topic,
    copy: &str,
) -> Result<BTreeMap<String, String>> {
    let mut originals = context.source.configs(&source.name).await?;
    lift_unused_limits(&mut originals, context.options.configs.get(CLEANUP_POLICY));
    let mut configs = BTreeMap::from([(TIMESTAMP_TYPE.to_owned(), CREATE_TIME.to_owned())]);
    let mut owner = None;
    if context.target.is_native() {
        // Under another name, a topic is no part of its app.
        let original = originals.remove(OWNER).filter(|_| *source.name == *copy);
        let chosen = context.options.configs.get(OWNER).cloned();
        let app = chosen.or(original.map(|config| config.value));
        owner = Some((OWNER.to_owned(), Owner(&app.unwrap_or_default()).fenced()));
    }
    let mut left_out = Vec::new();
    for (name, Config { value, is_override }) in originals {
        let is_essential = ESSENTIAL_CONFIGS.contains(&name.as_str());
        let is_optional = OPTIONAL_CONFIGS.contains(&name.as_str());
        let is_copied = match configs.get(&name) {
            _ if context.options.configs.contains_key(&name) => continue,
            Some(fixed) => *fixed == value,
            None if is_essential => true,
            None if !is_override => continue,
            None if !is_optional => false,
            None => {
                let alone = [(name.clone(), value.clone())].into();
                refusal(context, copy, alone).await?.is_none()
            }
        };
        if is_copied {
            configs.insert(name, value);
        } else if let Some(fixed) = configs.get(&name) {
            left_out.push(format!("{name}={value} (the copy has {fixed})"));
        } else {
            left_out.push(format!("{name}={value}"));
        }
    }
    if !left_out.is_empty() {
        let (topic, list) = (&source.name, left_out.join(", "));
        context.note(format!("topic \"{topic}\": configs not copied: {list}"));
    }
    configs.extend(context.options.configs.clone());
    configs.extend(owner);
    if context.options.dry_run {
        note_size_limit(context, &source.name, |name| configs.get(name));
    }
    Ok(configs)
}

/// Takes the [unused limits](unused_limits) out of a source's configs.
fn lift_unused_limits(source: &mut BTreeMap<String, Config>, copy_policy: Option<&String>) {
    for name in unused_limits(source, copy_policy) {
        let (value, is_override) = (NO_LIMIT.into(), true);
        source.insert(name.to_string(), Config { value, is_override });
    }
}

/// The limits that have no effect in the source, and must get none from the policy of its copy.
fn unused_limits(
    source: &BTreeMap<String, Config>,
    copy_policy: Option<&String>,
) -> &'static [&'static str] {
    match ignores_limits(source) && copy_policy.is_some_and(|it| deletes(it)) {
        true => &LIMITS,
        false => &[],
    }
}

fn ignores_limits(configs: &BTreeMap<String, Config>) -> bool {
    let policy = configs.get(CLEANUP_POLICY);
    policy.is_some_and(|it| !deletes(&it.value))
}

fn deletes(policy: &str) -> bool {
    policy.contains("delete")
}

/// Tells the user of a size limit in the copy, unless `-c` has asked for just that one.
fn note_size_limit<'a>(
    context: &Context<'_>,
    topic: &str,
    config: impl Fn(&str) -> Option<&'a String>,
) {
    if let Some(limit) = config(RETENTION_BYTES).filter(|it| !it.starts_with('-'))
        && config(CLEANUP_POLICY).is_none_or(|policy| deletes(policy))
        && context.options.configs.get(RETENTION_BYTES) != Some(limit)
    {
        context.note(format!(
            "topic \"{topic}\": {RETENTION_BYTES}={limit} can delete records in the copy that the \
             source still has, because Kafka keeps up to a segment more. To keep them all, begin \
             the copy with -c {RETENTION_BYTES}=-1"
        ));
    }
}

/// Gives an existing `target` the configs that the user has chosen, if this run `begins` to fill it
/// and they cannot delete its records. Otherwise it names the difference: someone may have set it.
pub(crate) async fn apply_chosen(
    context: &Context<'_>,
    [source, target]: [&Topic; 2],
    begins: bool,
) -> Result<()> {
    let (cluster, options) = (context.target, &context.options);
    if options.configs.is_empty() {
        return Ok(());
    }
    let copy = &*target.name;
    let present = cluster.configs(copy).await?;
    let is_empty = begins && !has_records(cluster, target).await?;
    let mut chosen: BTreeMap<_, _> = options
        .configs
        .iter()
        .map(|(k, v)| (&**k, &**v))
        .collect_tree();
    // The fence has it.
    if cluster.is_native() {
        chosen.remove(OWNER);
    }
    if is_empty && let policy @ Some(_) = options.configs.get(CLEANUP_POLICY) {
        for name in unused_limits(&context.source.configs(&source.name).await?, policy) {
            chosen.entry(name).or_insert(NO_LIMIT);
        }
    }
    let (mut changes, mut notes) = (Vec::new(), Vec::new());
    for (name, value) in chosen {
        let old = present.get(name).map_or("its default", |it| &it.value);
        if old == value {
            continue;
        }
        let applies = is_empty || begins && keeps_more(name, old, value);
        changes.extend(applies.then_some((name, Some(value))));
        notes.push(match applies {
            true => format!("topic \"{copy}\" in the target gets {name}={value} for {old}"),
            false => format!(
                "topic \"{copy}\" in the target keeps {old} for {name}: it is in use, so set \
                 {value} there if you mean it"
            ),
        });
    }
    let set = match options.dry_run {
        _ if changes.is_empty() => Ok(()),
        // The user may lack the right to try them.
        true => match refusal(context, &format!("{copy}-trial"), options.configs.clone()).await {
            Ok(Some(error)) => Err(error),
            _ => Ok(()),
        },
        false => cluster.set_configs(copy, &changes).await,
    };
    set.map_err(|error| error.remedy("set that config in the target, or leave it out of -c"))?;
    notes.into_iter().for_each(|note| context.note(note));
    Ok(())
}

/// Why the target would refuse these configs for a new topic. It creates none.
async fn refusal(
    context: &Context<'_>,
    name: &str,
    configs: BTreeMap<String, String>,
) -> Result<Option<Error>> {
    let trial = NewTopic {
        name: name.to_owned(),
        partitions: 1,
        replicas: context.options.replicas,
        configs,
        validate_only: true,
    };
    match context.target.create_topic(&trial).await {
        Err(error) if error.kind == ErrorKind::InvalidConfig => Ok(Some(error)),
        outcome => outcome.map(|()| None),
    }
}

/// Whether a change raises a limit of retention. A negative one is no limit.
fn keeps_more(name: &str, old: &str, new: &str) -> bool {
    let [old, new] = [old, new].map(|it| it.parse().ok().map(i64::cast_unsigned));
    name.starts_with("retention.") && old.is_some() && new > old
}

/// How long a topic of the source keeps tombstones. `None` if it is not compacted.
pub(crate) async fn tombstone_retention_ms(
    context: &Context<'_>,
    topic: &str,
) -> Result<Option<u64>> {
    let configs = match context.source.configs(topic).await {
        // A user who may not read them can still continue a copy.
        Err(error) if error.kind != ErrorKind::Transient => {
            context.target.configs(&context.target_name(topic)).await?
        }
        configs => configs?,
    };
    let retention = configs.get(TOMBSTONE_RETENTION);
    let retention_ms = retention.and_then(|config| config.value.parse().ok());
    Ok(compacts(&configs).then(|| retention_ms.unwrap_or(0)))
}

/// The configs of a source topic that its existing copy follows, by name.
pub(crate) async fn followed_configs(
    context: &Context<'_>,
    source: &str,
) -> Result<BTreeMap<String, String>> {
    let mut configs = context.source.configs(source).await?;
    lift_unused_limits(&mut configs, context.options.configs.get(CLEANUP_POLICY));
    if ignores_limits(&configs) {
        let copy = context.target_name(source);
        let copies = context.target.configs(&copy).await?;
        lift_unused_limits(&mut configs, copies.get(CLEANUP_POLICY).map(|it| &it.value));
    }
    let followed = configs.into_iter().filter(|(name, config)| {
        let is_optional = config.is_override && OPTIONAL_CONFIGS.contains(&name.as_str());
        (is_optional || ESSENTIAL_CONFIGS.contains(&name.as_str()))
            && !context.options.configs.contains_key(name)
    });
    Ok(followed
        .map(|(name, config)| (name, config.value))
        .collect_tree())
}

/// Tells the user where an existing copy keeps less than its source. Someone may have set it so.
pub(crate) async fn note_differences(
    context: &Context<'_>,
    route: &Route,
    originals: &BTreeMap<String, String>,
) -> Result<()> {
    let copies = context.target.configs(&route.target.name).await?;
    note_size_limit(context, &route.source.name, |name| {
        Some(&copies.get(name)?.value)
    });
    for name in &DELETING {
        if let Some((original, copy)) = originals.get(*name).zip(copies.get(*name))
            && *original != copy.value
        {
            let (topic, copy) = (&route.source.name, &copy.value);
            // That may stand for a limit which the source's policy does not use.
            let has = match original == NO_LIMIT {
                true => format!("is not limited by {name}"),
                false => format!("has {name}={original}"),
            };
            context.note(format!(
                "topic \"{topic}\" {has}, and its copy keeps {copy}"
            ));
        }
    }
    Ok(())
}

/// Copies the configs that have changed in the source since they were `known`.
pub(crate) async fn copy_changes(
    context: &Context<'_>,
    topic: &str,
    known: &mut BTreeMap<String, String>,
) -> Result<()> {
    let copy = context.target_name(topic);
    let now = followed_configs(context, topic).await?;
    let names = ESSENTIAL_CONFIGS.iter().chain(OPTIONAL_CONFIGS).copied();
    // A policy that begins to delete must not wake a limit which the source raised before this run.
    let [deleted, will_delete] =
        [&*known, &now].map(|it| it.get(CLEANUP_POLICY).is_some_and(|it| deletes(it)));
    let copies = match will_delete && !deleted {
        true => context.target.configs(&copy).await?,
        false => BTreeMap::new(),
    };
    let changed = names.filter(|name| {
        let both = copies.get(*name).zip(now.get(*name));
        now.get(*name) != known.get(*name)
            || both.is_some_and(|(old, new)| keeps_more(name, &old.value, new))
    });
    let changes = changed.map(|name| (name, now.get(name).map(String::as_str)));
    // A new policy under the old limits could delete records. Others may be refused one by one.
    let (together, others): (Vec<_>, Vec<_>) = changes.partition(|it| DELETING.contains(&it.0));
    for step in together.chunks(DELETING.len()).chain(others.chunks(1)) {
        let refusal = match context.target.set_configs(&copy, step).await {
            Err(error) if error.kind == ErrorKind::Transient => return Err(error),
            outcome => outcome.err(),
        };
        for (name, value) in step {
            let change = format!(
                "topic \"{topic}\": {name} is {}",
                value.unwrap_or("its default")
            );
            context.note(match &refusal {
                None => format!("{change} in the copy too"),
                Some(error) => format!("{change}, but not in the copy: {error}"),
            });
        }
    }
    *known = now;
    Ok(())
}

/// The largest batch that a topic takes.
pub(crate) async fn batch_limit(cluster: &dyn Cluster, topic: &str) -> Result<usize> {
    let config = cluster.configs(topic).await?.remove(MAX_MESSAGE_BYTES);
    let limit = config.and_then(|config| config.value.parse().ok());
    Ok(limit.unwrap_or(LARGEST_MESSAGE_BYTES))
}

/// Whether compaction may explain a gap. A user who may not read configs can still continue a copy.
pub(crate) async fn may_compact(log: &Log<'_>) -> Result<bool> {
    if !log.exists {
        return Ok(false);
    }
    match log.cluster.configs(&log.partition.topic).await {
        Err(error) if error.kind != ErrorKind::Transient => Ok(true),
        configs => Ok(compacts(&configs?)),
    }
}

fn compacts(configs: &BTreeMap<String, Config>) -> bool {
    let policy = configs.get(CLEANUP_POLICY);
    policy.is_some_and(|policy| highwater_proto::compacts(&policy.value))
}
