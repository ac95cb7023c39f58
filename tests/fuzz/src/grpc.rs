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

/// Requests with nested messages, a `oneof`, lists of strings and lists of numbers.
const METHODS: [(&str, Recode); 3] = [
    ("ProduceService/Produce", recode::<v1::ProduceRequest>),
    ("FetchService/Subscribe", recode::<v1::SubscribeRequest>),
    ("GroupsService/Heartbeat", recode::<v1::HeartbeatRequest>),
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
    (0..).zip(requests).map(seed).collect()
}
