//! What a client can ask for, and in which versions.

use std::ops::RangeInclusive;

use crate::decode::Decode;
use crate::encode::Encode;
use crate::messages::ApiVersion;

/// A message of a client.
pub trait Request: Decode {
    /// What it asks for.
    const API: ApiKey;
    /// The type of its response.
    type Response: Response;
}

/// The answer to a [`Request`].
pub trait Response: Encode + Throttled {
    /// What was asked for.
    const API: ApiKey;
}

/// A message that may tell a client how long a quota makes it wait (KIP-219).
pub trait Throttled {
    /// Sets `throttle_time_ms`, if the message has that field in this version.
    fn set_throttle_time(&mut self, _version: i16, _ms: i32) {}
}

macro_rules! apis {
    ($( $api:ident = $key:literal: $versions:expr, $flexible:expr $(, $advertised:expr)?; )*) => {
        /// What a client can ask for. The names and numbers are Kafka's; the requests are in
        /// [`messages`](crate::messages).
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        #[repr(i16)]
        #[allow(missing_docs)]
        pub enum ApiKey {
            $( $api = $key, )*
        }

        impl ApiKey {
            /// Every API of the codec, in the order of their keys.
            pub const ALL: &[Self] = &[$( Self::$api, )*];

            /// The API with the key that stands in requests.
            pub fn new(key: i16) -> Option<Self> {
                match key {
                    $( $key => Some(Self::$api), )*
                    _ => None,
                }
            }

            /// Kafka's name for it.
            pub fn name(self) -> &'static str {
                match self {
                    $( Self::$api => stringify!($api), )*
                }
            }

            /// The versions that the codec knows: those of Kafka 4.4.
            pub fn versions(self) -> RangeInclusive<i16> {
                match self {
                    $( Self::$api => $versions, )*
                }
            }

            /// The versions that ApiVersions tells clients.
            pub fn advertised(self) -> RangeInclusive<i16> {
                match self {
                    $( $( Self::$api => $advertised, )? )*
                    _ => self.versions(),
                }
            }

            /// Whether messages of this version have compact lengths and tagged fields (KIP-482).
            pub fn is_flexible(self, version: i16) -> bool {
                let first = match self {
                    $( Self::$api => $flexible, )*
                };
                version >= first
            }
        }
    };
}

// The key, the versions that the codec knows, the first flexible one (`i16::MAX`: none), and what
// is advertised if that is something else.
//
// librdkafka before 2.11 sends nothing compressed to a broker without Produce 0, and then uses the
// highest version that both know. AddPartitionsToTxn 4 and later is for brokers only. Burrow 1.2
// sends ListOffsets 0 whatever the broker advertises.
apis! {
    Produce = 0: 3..=13, 9, 0..=13;
    Fetch = 1: 4..=18, 12, 4..=17;
    ListOffsets = 2: 0..=11, 6, 0..=10;
    Metadata = 3: 0..=13, 9;
    OffsetCommit = 8: 2..=10, 8, 2..=9;
    OffsetFetch = 9: 1..=10, 6, 1..=9;
    FindCoordinator = 10: 0..=6, 3;
    JoinGroup = 11: 0..=9, 6;
    Heartbeat = 12: 0..=4, 4;
    LeaveGroup = 13: 0..=5, 4;
    SyncGroup = 14: 0..=5, 4;
    DescribeGroups = 15: 0..=6, 5;
    ListGroups = 16: 0..=5, 3;
    SaslHandshake = 17: 0..=1, i16::MAX;
    ApiVersions = 18: 0..=5, 3, 0..=4;
    CreateTopics = 19: 2..=7, 5;
    DeleteTopics = 20: 1..=6, 4;
    DeleteRecords = 21: 0..=2, 2;
    InitProducerId = 22: 0..=6, 2, 0..=5;
    OffsetForLeaderEpoch = 23: 2..=4, 4;
    AddPartitionsToTxn = 24: 0..=5, 3, 0..=3;
    AddOffsetsToTxn = 25: 0..=4, 3;
    EndTxn = 26: 0..=5, 3;
    WriteTxnMarkers = 27: 1..=2, 1, 1..=1;
    TxnOffsetCommit = 28: 0..=6, 3, 0..=5;
    DescribeAcls = 29: 1..=3, 2;
    CreateAcls = 30: 1..=3, 2;
    DeleteAcls = 31: 1..=3, 2;
    DescribeConfigs = 32: 1..=4, 4;
    AlterConfigs = 33: 0..=2, 2;
    AlterReplicaLogDirs = 34: 1..=2, 2;
    DescribeLogDirs = 35: 1..=5, 2, 1..=4;
    SaslAuthenticate = 36: 0..=2, 2;
    CreatePartitions = 37: 0..=3, 2;
    DeleteGroups = 42: 0..=3, 2, 0..=2;
    ElectLeaders = 43: 0..=2, 2;
    IncrementalAlterConfigs = 44: 0..=1, 1;
    AlterPartitionReassignments = 45: 0..=1, 0;
    ListPartitionReassignments = 46: 0..=0, 0;
    OffsetDelete = 47: 0..=0, i16::MAX;
    DescribeClientQuotas = 48: 0..=1, 1;
    AlterClientQuotas = 49: 0..=1, 1;
    DescribeUserScramCredentials = 50: 0..=0, 0;
    AlterUserScramCredentials = 51: 0..=0, 0;
    DescribeQuorum = 55: 0..=2, 0;
    UpdateFeatures = 57: 0..=2, 0;
    DescribeCluster = 60: 0..=2, 0;
    DescribeProducers = 61: 0..=0, 0;
    UnregisterBroker = 64: 0..=0, 0;
    DescribeTransactions = 65: 0..=0, 0;
    ListTransactions = 66: 0..=2, 0;
    ConsumerGroupHeartbeat = 68: 0..=1, 0;
    ConsumerGroupDescribe = 69: 0..=1, 0;
    ListConfigResources = 74: 0..=1, 0;
    DescribeTopicPartitions = 75: 0..=0, 0;
    ShareGroupHeartbeat = 76: 1..=1, 0;
    ShareGroupDescribe = 77: 1..=1, 0;
    ShareFetch = 78: 1..=2, 0;
    ShareAcknowledge = 79: 1..=2, 0;
    DescribeShareGroupOffsets = 90: 0..=1, 0;
    AlterShareGroupOffsets = 91: 0..=0, 0;
    DeleteShareGroupOffsets = 92: 0..=0, 0;
}

impl ApiVersion {
    /// What a response to ApiVersions says about the APIs that a broker serves.
    pub fn advertised(served: impl IntoIterator<Item = ApiKey>) -> Vec<Self> {
        let of_api = |api: ApiKey| Self {
            api_key: api as i16,
            min_version: *api.advertised().start(),
            max_version: *api.advertised().end(),
        };
        served.into_iter().map(of_api).collect()
    }
}
