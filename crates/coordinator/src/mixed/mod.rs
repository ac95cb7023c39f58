//! Groups that change their protocol one member at a time.
//!
//! While a group has members of both protocols it is a consumer group, and the coordinator assigns
//! all partitions. A classic member's generation is its epoch. Its heartbeat tells it to join again
//! when it has partitions to give up or to take, its join reports what it still owns, and its sync
//! gets the result. It is never the leader.
//!
//! When only classic members are left, the group is classic again, with their own assignor.

pub(crate) mod conversion;
pub(crate) mod requests;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_kafka::consumer_protocol::ConsumerProtocolSubscription;
use highwater_proto::{CollectTree as _, TopicIdPartition};

use crate::catalog::Catalog;
use crate::classic::Profile;
use crate::classic::consumer_protocol::{DECODE_BYTES, existing};
use crate::consumer::member::Member;
use crate::group::Epoch;
use crate::subscription::{Resolver, Subscription};
use crate::tasks::Tasks;

/// Assignors whose user data only helps them to keep partitions where they are. The data of
/// another, such as that of Kafka Streams, may be something that its members cannot do without.
const PLAIN_ASSIGNORS: [&str; 4] = ["range", "roundrobin", "sticky", "cooperative-sticky"];

/// A classic member as one of a consumer group.
struct Translated {
    member: Member,
    /// The partitions that it owned when it last joined.
    owned: BTreeSet<TopicIdPartition>,
}

pub(crate) fn generation_of(epoch: Epoch) -> i32 {
    i32::try_from(epoch.0).unwrap_or(i32::MAX)
}

/// `None` unless it is a plain consumer. `protocol` is the one in use, if there is one.
fn translate(profile: &Profile, protocol: &str, catalog: &Catalog) -> Option<Translated> {
    let mut offered = profile.protocols.iter();
    let protocol = (offered.find(|it| it.name == protocol)).or(profile.protocols.first())?;
    let metadata = protocol.metadata.clone();
    let (named, rest) =
        ConsumerProtocolSubscription::decode_with_rest(metadata, DECODE_BYTES).ok()?;
    if !rest.user_data.is_empty() && !PLAIN_ASSIGNORS.contains(&&*protocol.name) {
        return None;
    }
    let subscription = Subscription {
        names: named.topics.into_iter().collect_tree(),
        ..Subscription::default()
    };
    let member = Member {
        id: Arc::clone(&profile.id),
        instance: profile.instance.clone(),
        rack: None,
        client_id: profile.client_id.clone(),
        client_host: profile.client_host.clone(),
        rebalance_timeout_ms: profile.rebalance_timeout_ms,
        session_timeout_ms: profile.session_timeout_ms,
        topics: Resolver::new(catalog).topics(&subscription),
        subscription,
        assignor: None,
        tasks: Tasks::default(),
        classic_protocols: profile.protocols.iter().map(|it| it.name.clone()).collect(),
        active_since_ms: None,
    };
    let owned = existing(rest.owned_partitions, catalog);
    Some(Translated { member, owned })
}
