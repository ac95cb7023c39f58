//! The count of a gRPC request's elements, by which a broker knows what decoding it would build.
//!
//! The scanner is private to `highwater-net` and needs nothing of it, so its file is compiled here.

#[allow(dead_code, unreachable_pub, reason = "only the scanner is fuzzed")]
#[path = "../../../crates/net/src/net/schema.rs"]
mod schema;

use std::sync::LazyLock;

use highwater_proto::v1;
use prost::Message;

use self::schema::{Malformed, Scanner, Schema};

static SCHEMA: LazyLock<Schema> = LazyLock::new(Schema::for_clients);

/// Decodes a request, and encodes it again.
type Recode = fn(&[u8]) -> Option<Vec<u8>>;

/// Requests with nested messages, a `oneof`, lists of strings, lists of numbers and a map.
const METHODS: [(&str, Recode); 9] = [
    ("ProduceService/Produce", recode::<v1::ProduceRequest>),
    ("FetchService/Subscribe", recode::<v1::SubscribeRequest>),
    ("GroupsService/Heartbeat", recode::<v1::HeartbeatRequest>),
    (
        "QueuesService/Heartbeat",
        recode::<v1::QueueHeartbeatRequest>,
    ),
    ("QueuesService/Take", recode::<v1::TakeRequest>),
    ("QueuesService/Settle", recode::<v1::SettleRequest>),
    ("QueuesService/Reset", recode::<v1::ResetQueuesRequest>),
    ("QueuesService/Delete", recode::<v1::DeleteQueuesRequest>),
    (
        "QueuesService/AlterConfigs",
        recode::<v1::AlterGroupConfigsRequest>,
    ),
];

fn recode<M: Message + Default>(bytes: &[u8]) -> Option<Vec<u8>> {
    Some(M::decode(bytes).ok()?.encode_to_vec())
}

fn count(method: &str, request: &[u8], piece_bytes: usize) -> Result<u64, Malformed> {
    let method = SCHEMA.method(&format!("/highwater.v1.{method}"));
    let mut scanner = Scanner::new(method.expect("a method").request, request.len() as u64);
    for piece in request.chunks(piece_bytes) {
        scanner.push(&SCHEMA, piece)?;
    }
    Ok(scanner.elements())
}

/// The input is the number of a method, the size of the pieces that arrive, and the request.
pub(crate) fn grpc_request(input: &[u8]) -> bool {
    let [method, piece_bytes, request @ ..] = input else {
        return false;
    };
    let (method, recode) = METHODS[usize::from(*method) % METHODS.len()];
    let counted = count(method, request, usize::MAX);
    let in_pieces = count(method, request, usize::from(*piece_bytes) + 1);
    assert_eq!(in_pieces.ok(), counted.ok());
    let Ok(counted) = counted else {
        return false;
    };
    let Some(decoded) = recode(request) else {
        return false;
    };
    let built = count(method, &decoded, usize::MAX).expect("a client may send this");
    assert!(built <= counted, "{counted} counted, {built} built");
    true
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let record = v1::Record {
        key: Some("k".into()),
        headers: vec![v1::Header::default()],
        timestamp_ms: Some(-5),
        ..Default::default()
    };
    let records = v1::Records {
        records: vec![record],
    };
    let produce = v1::ProduceRequest {
        items: vec![v1::ProduceItem {
            payload: Some(v1::produce_item::Payload::Records(records)),
            ..Default::default()
        }],
        ..Default::default()
    };
    let assign = v1::SubscribeAssign {
        partitions: vec![v1::FetchPartition::default()],
        ..Default::default()
    };
    let subscribe = v1::SubscribeRequest {
        request: Some(v1::subscribe_request::Request::Assign(assign)),
    };
    let requests = [
        produce.encode_to_vec(),
        subscribe.encode_to_vec(),
        v1::HeartbeatRequest::default().encode_to_vec(),
    ];
    let seed = |(method, request)| [vec![method, 2], request].concat();
    let requests = requests.into_iter().chain(of_queues());
    (0..).zip(requests).map(seed).collect()
}

/// In the order of [`METHODS`].
fn of_queues() -> [Vec<u8>; 6] {
    let name = || "n".to_owned();
    let partition = Some(v1::TopicPartition {
        topic: name(),
        ..Default::default()
    });
    let rejection = v1::Acknowledgement {
        verdict: v1::Verdict::Reject.into(),
        retry_after_ms: Some(5),
        message: name(),
        ..Default::default()
    };
    let partitions = vec![v1::QueuePartitionRequest {
        partition: partition.clone(),
        acknowledgements: vec![rejection],
    }];
    let heartbeat = v1::QueueHeartbeatRequest {
        member_epoch: -1,
        topics: vec![name()],
        ..Default::default()
    };
    let take = v1::TakeRequest {
        partitions: partitions.clone(),
        max_records: 10,
        ..Default::default()
    };
    let settle = v1::SettleRequest {
        group_id: name(),
        member_id: name(),
        partitions,
    };
    let reset = v1::ResetQueuesRequest {
        group_id: name(),
        queues: vec![v1::QueueReset {
            partition,
            offset: 5,
        }],
    };
    let delete = v1::DeleteQueuesRequest {
        group_id: name(),
        topics: vec![name()],
    };
    let alter = v1::AlterGroupConfigsRequest {
        set: [(name(), name())].into(),
        unset: vec![name()],
        ..Default::default()
    };
    [
        heartbeat.encode_to_vec(),
        take.encode_to_vec(),
        settle.encode_to_vec(),
        reset.encode_to_vec(),
        delete.encode_to_vec(),
        alter.encode_to_vec(),
    ]
}
