//! Chooses the point of a restore, checks that the bucket has it, and says what comes back.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use highwater_access::{Login, Policy, Principal, RuleFilter};
use highwater_backup::{self as backup, Contents, Error, Lost, Objects, Root, Scope};
use highwater_controller::backup::{Backup, PointId};
use highwater_controller::erasure::{ErasedTopic, Erasure};
use highwater_controller::{ClusterImage, Topic};
use highwater_coordinator::RestoredOffsets;
use highwater_net::access::{Permission, Resource};
use highwater_proto::description::{RestorePlan, RestoredTopic};
use highwater_proto::{ApiError, CollectTree as _, SortIndirect as _, TopicId};

use super::history::topic_in;
use super::{
    CALL_TIME, DAMAGED, describe_point, is_damaged, no_point, of_bucket, refused, topic_of,
};

/// Principals that a note names.
const MOST_NAMED: usize = 20;

/// A point that has what is to be restored.
pub(super) struct Chosen {
    pub(super) root: Root,
    pub(super) topics: Vec<RestoredTopic>,
    /// As [`RestorePlan::notes`].
    pub(super) notes: Vec<String>,
    pub(super) image: ClusterImage,
    pub(super) image_bytes: Bytes,
    /// The only topic that is restored; `None` for the cluster.
    pub(super) topic: Option<Arc<Topic>>,
    /// As [`TopicRestore::later`](highwater_controller::backup::TopicRestore::later).
    pub(super) later: Vec<Range<u64>>,
    /// For a cluster: the erasures that the bucket lists as pending.
    pub(super) erasures: Vec<Erasure>,
    /// For one topic: as [`RestoreTopic::erasable`](highwater_controller::backup::RestoreTopic).
    pub(super) erasable_topic: Option<ErasedTopic>,
}

/// What the check of a point has found lost.
#[derive(Default)]
pub(super) struct Losses {
    pub(super) lost: Vec<Lost>,
    /// Whether every byte was read.
    pub(super) reads: bool,
}

/// The newest of the points that has the topic, or the newest of all.
pub(super) fn choose(
    objects: &dyn Objects,
    ids: &[PointId],
    name: Option<&str>,
    is_named: bool,
) -> Result<Chosen, ApiError> {
    for id in ids.iter().rev() {
        let root = Root::read(objects, *id).map_err(of_bucket)?;
        let (image, image_bytes) = root.image(objects).map_err(of_bucket)?;
        let topic = name
            .and_then(|name| image.client_topics().find(|it| it.name == name))
            .cloned();
        if name.is_some() && topic.is_none() {
            continue;
        }
        if let Some(flaw) = root.flaws.first().filter(|_| !is_named) {
            return Err(refused(format!(
                "{id} is the newest, and is inconsistent: {flaw}. Select it or an earlier restore \
                 point by its number: highwater remote points lists them"
            )));
        }
        let only = topic.as_ref().map(|it| it.id);
        let topics = describe(objects, &root, &image, only).map_err(of_bucket)?;
        return Ok(Chosen {
            root,
            topics,
            notes: Vec::new(),
            image,
            image_bytes,
            topic,
            later: Vec::new(),
            erasures: Vec::new(),
            erasable_topic: None,
        });
    }
    Err(match name.filter(|it| highwater_proto::is_topic_name(it)) {
        Some(topic) if is_named => refused(format!("that restore point has no topic `{topic}`")),
        Some(topic) => refused(format!(
            "no restore point of this cluster has a topic `{topic}`. Check the name. A topic is \
             backed up only while its `remote.storage.enable` is true"
        )),
        None if name.is_some() => highwater_machines::unknown_topic(name.unwrap_or_default()),
        None => no_point(),
    })
}

/// What a point has of one topic or of all, by name.
fn describe(
    objects: &dyn Objects,
    root: &Root,
    image: &ClusterImage,
    only: Option<TopicId>,
) -> Result<Vec<RestoredTopic>, Error> {
    let wanted = image
        .client_topics()
        .filter(|it| only.is_none_or(|id| it.id == id));
    let mut topics: BTreeMap<_, _> = wanted.map(|it| (it.id, empty_topic(it))).collect_tree();
    root.for_each_entry(objects, |entry| match entry.contents {
        Contents::Records(records) => {
            if let Some(topic) = topics.get_mut(&entry.partition.topic) {
                topic.bytes = topic.bytes.saturating_add(records.bytes());
                topic.records = topic.records.saturating_add(records.count());
                topic.is_backed_up &= !records.is_left_out;
                if only.is_some() {
                    for group in records.state.queue_groups() {
                        insert_sorted(&mut topic.queues, group);
                    }
                }
            }
        }
        Contents::Groups(snapshot) => {
            // The coordinator that restores a snapshot reports it if it is unreadable.
            if let Some(id) = only
                && let Some(topic) = topics.get_mut(&id)
                && let Ok(groups) = RestoredOffsets::in_snapshot(&snapshot, id, id)
            {
                for restored in groups {
                    insert_sorted(&mut topic.groups, &restored.group);
                }
            }
        }
    })?;
    let mut topics: Vec<_> = topics.into_values().collect();
    topics.sort_indirect_by(|one, other| one.name.cmp(&other.name));
    Ok(topics)
}

fn empty_topic(topic: &Topic) -> RestoredTopic {
    RestoredTopic {
        name: topic.name.clone(),
        partitions: u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX),
        bytes: 0,
        records: 0,
        is_backed_up: true,
        groups: Vec::new(),
        queues: Vec::new(),
    }
}

fn insert_sorted(names: &mut Vec<String>, name: &str) {
    if let Err(index) = names.binary_search_by(|other| other.as_str().cmp(name)) {
        names.insert(index, name.to_owned());
    }
}

impl Chosen {
    pub(super) fn into_plan(self) -> RestorePlan {
        RestorePlan {
            point: describe_point(&self.root),
            topics: self.topics,
            notes: self.notes,
        }
    }

    /// Looks up the objects that the restore needs, as many as a few seconds allow. Reads all their
    /// bytes if the controller has marked the point.
    pub(super) fn check(
        &mut self,
        objects: &dyn Objects,
        backup: &Backup,
    ) -> Result<Losses, Error> {
        let reads = is_damaged(backup, self.root.id);
        let scope = Scope {
            reads,
            topic: self.topic.as_ref().map(|it| it.id),
            ..Scope::default()
        };
        let began = Instant::now();
        let verified = backup::verify(objects, &self.root, scope, || began.elapsed() >= CALL_TIME)?;
        if verified.position.is_some() {
            let checked = verified.objects;
            self.notes.push(format!(
                "only the first {checked} chunks were checked: highwater remote verify checks all"
            ));
            if reads {
                self.root.flaws.push(DAMAGED.to_owned());
            }
        }
        Ok(Losses {
            lost: verified.lost,
            reads,
        })
    }

    /// A restore cannot end without its pieces. It can without uploaded chunks, whose readers then
    /// get an error, so that is allowed for a point that was named.
    pub(super) fn judge(&mut self, lost: &[Lost], is_named: bool) -> Result<(), ApiError> {
        let piece = lost.iter().find(|it| it.is_piece);
        let Some(first) = piece.or(lost.first()) else {
            return Ok(());
        };
        let mut flaw = format!(
            "the bucket lacks offsets {} to {} of partition {} of topic {}",
            first.offsets.start,
            first.offsets.end.0 - 1,
            first.partition.index,
            topic_of(&self.image, first),
        );
        if lost.len() > 1 {
            flaw += &format!(", and {} more objects", lost.len() - 1);
        }
        let advice = match piece {
            Some(_) => "Use another restore point",
            None if is_named => {
                self.root.flaws.push(flaw);
                return Ok(());
            }
            None => {
                "Use another restore point, or select this one by its number to restore the rest"
            }
        };
        Err(refused(format!(
            "{} is corrupt: {flaw}. {advice}. What the brokers still have is in their next restore \
             point: highwater remote backup",
            self.root.id
        )))
    }

    /// Tells of earlier points that have another topic of the name, or more records of this one.
    /// Reads as many of them as a few seconds allow.
    pub(super) fn note_alternatives(&mut self, objects: &dyn Objects, ids: &[PointId]) {
        let (Some(topic), Some(planned)) = (&self.topic, self.topics.first()) else {
            return;
        };
        let name = &topic.name;
        let began = Instant::now();
        let mut seen = BTreeSet::from([topic.id]);
        let mut fullest = (planned.records, None);
        for id in ids
            .iter()
            .rev()
            .filter(|it| it.number < self.root.id.number)
        {
            if began.elapsed() >= CALL_TIME {
                let note = format!(
                    "earlier restore points may have more: highwater remote points --topic \
                         {name}"
                );
                self.notes.push(note);
                break;
            }
            let found = Root::read(objects, *id).and_then(|root| topic_in(objects, &root, name));
            let Ok(Some(found)) = found else {
                continue;
            };
            let number = id.number;
            if seen.insert(found.id) {
                self.notes.push(format!(
                    "restore point {number} has an earlier topic of this name, with {} records: \
                     --point {number} restores that one",
                    found.records
                ));
            } else if found.id == topic.id && found.records > fullest.0 {
                fullest = (found.records, Some(number));
            }
        }
        if let (records, Some(number)) = fullest {
            self.notes.push(format!(
                "restore point {number} has more records of this topic, {records}, because some \
                 were trimmed or expired later: --point {number} restores those"
            ));
        }
    }
}

/// Names the principals whom the ACLs let read the topic `new` but not the topic `old`.
pub(super) fn note_on_readers(policy: &Policy, old: &str, new: &str) -> Option<String> {
    let all = RuleFilter::default();
    let principals: BTreeSet<&Principal> = policy
        .rules()
        .select(&all)
        .map(|it| &it.principal)
        .collect_tree();
    let may_read = |principal: &Principal, topic| {
        let login = Login::of(principal.clone());
        policy
            .decide(&[], &login, Permission::Read, Resource::Topic(topic))
            .verdict
            .allows()
    };
    let gaining = principals
        .into_iter()
        .filter(|it| may_read(it, new) && !may_read(it, old));
    let mut names: Vec<_> = gaining.map(ToString::to_string).collect();
    if names.len() > MOST_NAMED {
        let more = names.drain(MOST_NAMED..).count();
        names.push(format!("{more} more"));
    }
    (!names.is_empty()).then(|| {
        format!(
            "ACLs go by name: {} may read `{new}`, but not `{old}`. Choose another name, or add \
             deny ACLs first",
            names.join(", ")
        )
    })
}
