//! Sends messages that chance makes up between `highwater-kafka` and `kafka-protocol`, in every
//! version that both know.

#![cfg(test)]

use std::fmt::Debug;

use bytes::{Bytes, BytesMut};
use highwater_kafka::testing::{Chance, TwoWay};
use highwater_kafka::{ApiKey, ErrorCode, Request, RequestHeader, messages as ours};
use kafka_protocol::messages::{self as theirs, ResponseHeader};
use kafka_protocol::protocol::{
    Decodable, Encodable, HeaderVersion, Message, decode_request_header_from_buffer,
};

const MESSAGES_PER_VERSION: usize = 30;

trait Theirs: Message + Encodable + Decodable + HeaderVersion + Debug {}

impl<T: Message + Encodable + Decodable + HeaderVersion + Debug> Theirs for T {}

/// Values that a field has in versions without it.
const DEFAULTS: &[&str] = &[
    "0",
    "-1",
    "false",
    "None",
    "\"\"",
    "b\"\"",
    "00000000-0000-0000-0000-000000000000",
];

/// The fields of a message with their values, without those of [`DEFAULTS`]. Names are compared
/// without underscores.
///
/// Both codecs write the same bytes when two fields of one type have changed places; only their
/// names tell.
fn fields(message: &impl Debug) -> Vec<String> {
    let text = format!("{message:?}");
    let mut rest = text.as_str();
    let mut name = String::new();
    let mut fields = Vec::new();
    while let Some(first) = rest.chars().next() {
        let is_bytes = rest.starts_with("b\"");
        let length = if first == '"' || is_bytes {
            quoted(&rest[usize::from(is_bytes)..]) + usize::from(is_bytes)
        } else {
            let is_of_word = |c: char| c.is_alphanumeric() || "_-.".contains(c);
            rest.find(|c| !is_of_word(c)).unwrap_or(rest.len())
        };
        let (word, behind) = rest.split_at(length.max(first.len_utf8()));
        rest = behind;
        let is_type = behind.starts_with('(') || behind.starts_with(" {");
        if behind.starts_with(": ") {
            name = word.replace('_', "");
            // Kafka 4.4 calls the first of TxnOffsetCommit like the second.
            if name == "generationid" {
                name.push_str("ormemberepoch");
            }
        } else if length > 0 && !is_type {
            let is_code = word.starts_with(|c: char| c.is_ascii_uppercase());
            let mut codes = ErrorCode::ALL.iter().filter(|_| is_code);
            let code = codes.find(|code| format!("{code:?}") == word);
            let value = code.map_or(word.to_owned(), |code| (*code as i16).to_string());
            // Only ListOffsets 0 has the second, and the other codec lacks that version.
            if !DEFAULTS.contains(&value.as_str()) && name != "maxnumoffsets" {
                fields.push(format!("{name}: {value}"));
            }
        }
    }
    fields.sort();
    fields
}

/// How long the quoted text is that `text` begins with.
fn quoted(text: &str) -> usize {
    let mut is_escaped = false;
    for (place, c) in text.char_indices().skip(1) {
        match c {
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = true,
            '"' => return place + 1,
            _ => {}
        }
    }
    text.len()
}

fn encode(message: &impl Encodable, version: i16) -> Bytes {
    let mut bytes = BytesMut::new();
    message
        .encode(&mut bytes, version)
        .expect("they can write what they read");
    bytes.freeze()
}

fn check_request<R: Request + TwoWay, T: Theirs>(header: &RequestHeader, chance: &mut Chance) {
    let version = header.version;
    let request: R = chance.message(version);
    let mut frame = header.encode_request(&request).expect("a request");
    let (_, body) = RequestHeader::decode(frame.clone()).expect("a header");

    let their_header = decode_request_header_from_buffer(&mut frame).expect("they know the header");
    assert_eq!(their_header.correlation_id, header.correlation_id);
    assert_eq!(
        their_header.client_id.as_deref(),
        header.client_id.as_deref()
    );
    let read = T::decode(&mut frame, version).expect("they can read the request");
    assert!(
        frame.is_empty(),
        "{:?} {version}: they leave {frame:?}",
        header.api
    );
    assert_eq!(
        fields(&read),
        fields(&request),
        "{:?} {version}",
        header.api
    );

    let returned = encode(&read, version);
    assert_eq!(returned, body, "{:?} {version}", header.api);
    if header.is_supported() {
        assert_eq!(header.request::<R>(returned, usize::MAX), Ok(request));
    }
}

fn check_response<R: Request<Response: TwoWay>, T: Theirs>(
    header: &RequestHeader,
    chance: &mut Chance,
) {
    let version = header.version;
    let response: R::Response = chance.message(version);
    let frame = Bytes::from(header.response(&response).expect("a response").concat()).slice(4..);
    let (_, response) = header
        .decode_response::<R::Response>(frame.clone())
        .expect("our own");

    let mut rest = frame.clone();
    let their_header = ResponseHeader::decode(&mut rest, T::header_version(version));
    assert_eq!(
        their_header.expect("a header").correlation_id,
        header.correlation_id
    );
    let size_of_header = frame.len() - rest.len();
    let read = T::decode(&mut rest, version).expect("they can read the response");
    assert!(
        rest.is_empty(),
        "{:?} {version}: they leave {rest:?}",
        header.api
    );
    assert_eq!(
        fields(&read),
        fields(&response),
        "{:?} {version}",
        header.api
    );

    let returned = encode(&read, version);
    assert_eq!(
        returned,
        frame[size_of_header..],
        "{:?} {version}",
        header.api
    );
}

/// Compares all versions and returns those that only this codec knows.
fn check<R, Q, S>(chance: &mut Chance) -> Vec<(ApiKey, i16)>
where
    R: Request<Response: TwoWay> + TwoWay,
    Q: Theirs,
    S: Theirs,
{
    let (known, unknown): (Vec<i16>, Vec<i16>) = R::API
        .versions()
        .partition(|version| (Q::VERSIONS.min..=Q::VERSIONS.max).contains(version));
    for version in known {
        let header = RequestHeader {
            api: R::API,
            version,
            correlation_id: 7,
            client_id: Some("me".to_owned()),
        };
        for _ in 0..MESSAGES_PER_VERSION {
            check_request::<R, Q>(&header, chance);
            // An ApiVersions request that the broker does not serve is answered in version 0.
            if R::API != ApiKey::ApiVersions || header.is_supported() {
                check_response::<R, S>(&header, chance);
            }
        }
    }
    unknown
        .into_iter()
        .map(|version| (R::API, version))
        .collect()
}

macro_rules! check_all {
    ($($request:ident $response:ident)*) => {{
        let mut chance = Chance::new(1);
        let checked = [$( ours::$request::API, )*];
        assert_eq!(checked, ApiKey::ALL, "an API is missing here");
        let mut only_ours = Vec::new();
        $( only_ours.extend(
            check::<ours::$request, theirs::$request, theirs::$response>(&mut chance)
        ); )*
        only_ours
    }};
}

#[test]
fn both_codecs_mean_the_same() {
    let only_ours = check_all! {
        ProduceRequest ProduceResponse
        FetchRequest FetchResponse
        ListOffsetsRequest ListOffsetsResponse
        MetadataRequest MetadataResponse
        OffsetCommitRequest OffsetCommitResponse
        OffsetFetchRequest OffsetFetchResponse
        FindCoordinatorRequest FindCoordinatorResponse
        JoinGroupRequest JoinGroupResponse
        HeartbeatRequest HeartbeatResponse
        LeaveGroupRequest LeaveGroupResponse
        SyncGroupRequest SyncGroupResponse
        DescribeGroupsRequest DescribeGroupsResponse
        ListGroupsRequest ListGroupsResponse
        SaslHandshakeRequest SaslHandshakeResponse
        ApiVersionsRequest ApiVersionsResponse
        CreateTopicsRequest CreateTopicsResponse
        DeleteTopicsRequest DeleteTopicsResponse
        DeleteRecordsRequest DeleteRecordsResponse
        InitProducerIdRequest InitProducerIdResponse
        OffsetForLeaderEpochRequest OffsetForLeaderEpochResponse
        AddPartitionsToTxnRequest AddPartitionsToTxnResponse
        AddOffsetsToTxnRequest AddOffsetsToTxnResponse
        EndTxnRequest EndTxnResponse
        WriteTxnMarkersRequest WriteTxnMarkersResponse
        TxnOffsetCommitRequest TxnOffsetCommitResponse
        DescribeAclsRequest DescribeAclsResponse
        CreateAclsRequest CreateAclsResponse
        DeleteAclsRequest DeleteAclsResponse
        DescribeConfigsRequest DescribeConfigsResponse
        AlterConfigsRequest AlterConfigsResponse
        AlterReplicaLogDirsRequest AlterReplicaLogDirsResponse
        DescribeLogDirsRequest DescribeLogDirsResponse
        SaslAuthenticateRequest SaslAuthenticateResponse
        CreatePartitionsRequest CreatePartitionsResponse
        DeleteGroupsRequest DeleteGroupsResponse
        ElectLeadersRequest ElectLeadersResponse
        IncrementalAlterConfigsRequest IncrementalAlterConfigsResponse
        AlterPartitionReassignmentsRequest AlterPartitionReassignmentsResponse
        ListPartitionReassignmentsRequest ListPartitionReassignmentsResponse
        OffsetDeleteRequest OffsetDeleteResponse
        DescribeClientQuotasRequest DescribeClientQuotasResponse
        AlterClientQuotasRequest AlterClientQuotasResponse
        DescribeUserScramCredentialsRequest DescribeUserScramCredentialsResponse
        AlterUserScramCredentialsRequest AlterUserScramCredentialsResponse
        DescribeQuorumRequest DescribeQuorumResponse
        UpdateFeaturesRequest UpdateFeaturesResponse
        DescribeClusterRequest DescribeClusterResponse
        DescribeProducersRequest DescribeProducersResponse
        UnregisterBrokerRequest UnregisterBrokerResponse
        DescribeTransactionsRequest DescribeTransactionsResponse
        ListTransactionsRequest ListTransactionsResponse
        ConsumerGroupHeartbeatRequest ConsumerGroupHeartbeatResponse
        ConsumerGroupDescribeRequest ConsumerGroupDescribeResponse
        ListConfigResourcesRequest ListConfigResourcesResponse
        DescribeTopicPartitionsRequest DescribeTopicPartitionsResponse
        ShareGroupHeartbeatRequest ShareGroupHeartbeatResponse
        ShareGroupDescribeRequest ShareGroupDescribeResponse
        ShareFetchRequest ShareFetchResponse
        ShareAcknowledgeRequest ShareAcknowledgeResponse
        DescribeShareGroupOffsetsRequest DescribeShareGroupOffsetsResponse
        AlterShareGroupOffsetsRequest AlterShareGroupOffsetsResponse
        DeleteShareGroupOffsetsRequest DeleteShareGroupOffsetsResponse
    };
    // Kafka 4 has dropped the first, and the others are newer than the other codec.
    let in_golden_bytes = [
        (ApiKey::ListOffsets, 0),
        (ApiKey::ShareFetch, 2),
        (ApiKey::ShareAcknowledge, 2),
        (ApiKey::DescribeShareGroupOffsets, 1),
    ];
    let unchecked: Vec<_> = only_ours
        .iter()
        .filter(|known| !in_golden_bytes.contains(known))
        .filter(|(api, version)| api.advertised().contains(version))
        .collect();
    assert!(
        unchecked.is_empty(),
        "advertised and not compared: {unchecked:?}"
    );
}
