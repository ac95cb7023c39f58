//! Frames that were written down by hand from the protocol's definition.

use crate::consumer_protocol::ConsumerProtocolSubscription;
use crate::messages::*;
use crate::{
    ApiKey, DecodeError, EncodeError, ErrorCode, Problem, RecordBatches, Request, RequestHeader,
    frame_size,
};
use bytes::Bytes;

const BUDGET: usize = 64 * 1024;

fn frame(parts: &[&[u8]]) -> Bytes {
    parts.concat().into()
}

fn header(api: ApiKey, version: i16) -> RequestHeader {
    RequestHeader {
        api,
        version,
        correlation_id: 7,
        client_id: None,
    }
}

fn request<R: Request>(version: i16, body: &[&[u8]]) -> Result<R, DecodeError> {
    header(R::API, version).request(frame(body), BUDGET)
}

#[test]
fn a_flexible_header_keeps_the_old_form_of_the_client_id() {
    let (header, body) = RequestHeader::decode(frame(&[
        &[0, 18, 0, 3], // ApiVersions, version 3
        &[0, 0, 0, 7],  // correlation id
        &[0, 7],
        b"rdkafka", // client id with a length of two bytes
        &[0],       // no tagged fields
        &[11],
        b"librdkafka", // lengths are one more than they are
        &[6],
        b"2.4.0",
        &[0],
    ]))
    .expect("a header");
    assert_eq!(header.api, ApiKey::ApiVersions);
    assert_eq!(header.version, 3);
    assert_eq!(header.correlation_id, 7);
    assert_eq!(header.client_id.as_deref(), Some("rdkafka"));
    let request: ApiVersionsRequest = header.request(body, BUDGET).expect("a request");
    assert_eq!(request.client_software_name, "librdkafka");
    assert_eq!(request.client_software_version, "2.4.0");
}

#[test]
fn the_response_to_api_versions_has_the_first_header_in_every_version() {
    let response = ApiVersionsResponse {
        api_keys: ApiVersion::advertised([ApiKey::ApiVersions]),
        ..Default::default()
    };
    let slices = header(ApiKey::ApiVersions, 3)
        .response(&response)
        .expect("a response");
    let expected = frame(&[
        &[0, 0, 0, 19], // size
        &[0, 0, 0, 7],  // correlation id, and no tagged fields
        &[0, 0],        // error
        &[2],           // one API
        &[0, 18, 0, 0, 0, 4, 0],
        &[0, 0, 0, 0], // throttled for 0 ms
        &[0],
    ]);
    assert_eq!(slices.concat(), expected);
}

#[test]
fn who_asks_in_an_unknown_version_is_answered_in_version_0() {
    let (header, _) = RequestHeader::decode(frame(&[
        &[0, 18, 0, 99],
        &[0, 0, 0, 7],
        &[0xff, 0xff],
        &[0],
        b"what nobody knows yet",
    ]))
    .expect("a header");
    assert!(!header.is_supported());
    let response = ApiVersionsResponse {
        error_code: ErrorCode::UnsupportedVersion,
        api_keys: ApiVersion::advertised([ApiKey::ApiVersions]),
        ..Default::default()
    };
    let slices = header.response(&response).expect("a response");
    let expected = frame(&[
        &[0, 0, 0, 16],
        &[0, 0, 0, 7],
        &[0, 35],
        &[0, 0, 0, 1],
        &[0, 18, 0, 0, 0, 4],
    ]);
    assert_eq!(slices.concat(), expected);
}

#[test]
fn no_list_of_topics_is_not_an_empty_list() {
    let all: MetadataRequest = request(1, &[&[0xff; 4]]).expect("a request");
    assert_eq!(all.topics, None);
    assert!(
        all.allow_auto_topic_creation,
        "the default where the version has no such field"
    );
    let none: MetadataRequest = request(1, &[&[0; 4]]).expect("a request");
    assert_eq!(none.topics, Some(Vec::new()));
}

#[test]
fn metadata_leaves_out_what_old_clients_do_not_know() {
    let response = MetadataResponse {
        throttle_time_ms: 5,
        brokers: vec![MetadataResponseBroker {
            node_id: 1,
            host: "b".to_owned(),
            port: 9092,
            rack: Some("r".to_owned()),
        }],
        cluster_id: Some("c".to_owned()),
        controller_id: 1,
        ..Default::default()
    };
    let slices = header(ApiKey::Metadata, 0)
        .response(&response)
        .expect("a response");
    let expected = frame(&[
        &[0, 0, 0, 23],
        &[0, 0, 0, 7],
        &[0, 0, 0, 1], // brokers
        &[0, 0, 0, 1],
        &[0, 1],
        b"b",
        &[0, 0, 0x23, 0x84],
        &[0, 0, 0, 0], // topics
    ]);
    assert_eq!(slices.concat(), expected);
}

#[test]
fn produced_records_are_a_slice_of_the_frame() {
    let body = frame(&[
        &[0xff, 0xff],       // no transaction
        &[0xff, 0xff],       // acks: all
        &[0, 0, 0x75, 0x30], // 30 s
        &[0, 0, 0, 1],       // one topic
        &[0, 1],
        b"t",
        &[0, 0, 0, 1], // one partition
        &[0, 0, 0, 2],
        &[0, 0, 0, 5],
        b"batch",
    ]);
    let produce: ProduceRequest = header(ApiKey::Produce, 3)
        .request(body.clone(), BUDGET)
        .expect("a request");
    assert_eq!(produce.acks, -1);
    assert_eq!(produce.timeout_ms, 30_000);
    let topic = &produce.topic_data[0];
    assert_eq!(topic.name, "t");
    assert_eq!(topic.partition_data[0].index, 2);
    let records = topic.partition_data[0].records.as_ref().expect("records");
    assert_eq!(records, "batch");
    assert_eq!(records.as_ptr(), body[body.len() - 5..].as_ptr());
}

#[test]
fn fetched_batches_are_sent_without_a_copy() {
    let batch = Bytes::from(vec![9; 5000]);
    let partition = FetchResponsePartition {
        partition_index: 2,
        error_code: ErrorCode::NotLeaderOrFollower,
        high_watermark: 3,
        records: RecordBatches(vec![batch.clone(), Bytes::from_static(b"short")]),
        current_leader: LeaderIdAndEpoch {
            leader_id: 4,
            leader_epoch: 5,
        },
        ..Default::default()
    };
    let response = FetchResponse {
        responses: vec![FetchableTopicResponse {
            topic: "t".to_owned(),
            partitions: vec![partition],
            ..Default::default()
        }],
        ..Default::default()
    };
    let slices = header(ApiKey::Fetch, 12)
        .response(&response)
        .expect("a response");
    assert_eq!(slices.len(), 3);
    let before = frame(&[
        &[0, 0, 0x13, 0xd3], // 5075 bytes
        &[0, 0, 0, 7],
        &[0],          // no tagged fields in the header
        &[0, 0, 0, 0], // throttled for 0 ms
        &[0, 0],       // error
        &[0, 0, 0, 0], // no session
        &[2],          // one topic
        &[2],
        b"t",
        &[2], // one partition
        &[0, 0, 0, 2],
        &[0, 6],
        &[0, 0, 0, 0, 0, 0, 0, 3],
        &[0xff; 8],    // last stable offset
        &[0xff; 8],    // first offset
        &[0],          // aborted transactions: null
        &[0xff; 4],    // no other replica to read from
        &[0x8e, 0x27], // 5005 bytes and one
    ]);
    assert_eq!(slices[0], before);
    assert_eq!(slices[1].as_ptr(), batch.as_ptr());
    let behind = frame(&[
        b"short",
        &[1, 1, 9], // one tagged field: number 1, of 9 bytes
        &[0, 0, 0, 4, 0, 0, 0, 5, 0],
        &[0],
        &[0],
    ]);
    assert_eq!(slices[2], behind);
}

#[test]
fn a_response_that_an_old_client_would_misread_fails() {
    let response = LeaveGroupResponse {
        members: vec![LeavingMemberResponse::default()],
        ..Default::default()
    };
    let error = header(ApiKey::LeaveGroup, 2).response(&response);
    let field = "LeaveGroupResponse.members";
    assert_eq!(error, Err(EncodeError::NoSuchField { field, version: 2 }));
}

#[test]
fn null_is_written_as_empty_where_the_version_has_no_null() {
    let response = JoinGroupResponse::default();
    assert_eq!(response.protocol_name, None);
    let slices = header(ApiKey::JoinGroup, 0)
        .response(&response)
        .expect("a response");
    let expected = frame(&[
        &[0, 0, 0, 20],
        &[0, 0, 0, 7],
        &[0, 0],
        &[0xff; 4],    // generation
        &[0, 0],       // protocol
        &[0, 0],       // leader
        &[0, 0],       // member
        &[0, 0, 0, 0], // members
    ]);
    assert_eq!(slices.concat(), expected);
}

#[test]
fn lengths_that_the_frame_cannot_hold_are_refused_before_memory_is_taken() {
    let length = |claimed, remaining| {
        Err(DecodeError {
            field: "MetadataRequest.topics",
            problem: Problem::Length { claimed, remaining },
        })
    };
    let largest = request::<MetadataRequest>(1, &[&[0x7f, 0xff, 0xff, 0xff], &[0; 4]]);
    assert_eq!(largest, length(i64::from(i32::MAX), 4));
    let negative = request::<MetadataRequest>(1, &[&[0xff, 0xff, 0xff, 0xfe]]);
    assert_eq!(negative, length(-2, 0));
    let compact = request::<MetadataRequest>(9, &[&[0xff, 0xff, 0xff, 0xff, 0x0f], &[0; 3]]);
    assert_eq!(compact, length(i64::from(u32::MAX) - 1, 3));
    // Each partition takes 12 bytes at least, so that 17 bytes hold one.
    let body: &[&[u8]] = &[
        &[0xff; 4],
        &[0],
        &[0, 0, 0, 1],
        &[0, 0],
        &[0, 0, 0, 2],
        &[0; 17],
    ];
    let two = request::<ListOffsetsRequest>(2, body).map_err(|error| error.field);
    assert_eq!(two, Err("ListOffsetsTopic.partitions"));
}

#[test]
fn the_first_version_of_list_offsets_has_lists() {
    let (one, topic) = (&[0, 0, 0, 1][..], &[0, 1, b't'][..]);
    let (partition, latest, most) = (&[0, 0, 0, 3], &[0xff; 8], &[0, 0, 0, 2]);
    let body = [&[0xff; 4], one, topic, one, partition, latest, most];
    let request: ListOffsetsRequest = request(0, &body).expect("a request");
    let wanted = &request.topics[0].partitions[0];
    assert_eq!((wanted.timestamp, wanted.max_num_offsets), (-1, 2));

    let found = ListOffsetsPartitionResponse {
        partition_index: 3,
        old_style_offsets: vec![9],
        offset: 9,
        ..Default::default()
    };
    let response = ListOffsetsResponse {
        topics: vec![ListOffsetsTopicResponse {
            name: "t".into(),
            partitions: vec![found],
        }],
        ..Default::default()
    };
    let written = header(ApiKey::ListOffsets, 0).response(&response);
    let (no_error, offset) = (&[0, 0], &9_i64.to_be_bytes());
    let expected = frame(&[one, topic, one, partition, no_error, one, offset]);
    assert_eq!(written.expect("a response").concat()[8..], expected);
}

#[test]
fn a_request_takes_no_more_memory_than_its_budget() {
    let topics = [&1000_i32.to_be_bytes()[..], &[0; 2000]].concat();
    let header = header(ApiKey::Metadata, 1);
    let read = |budget| header.request::<MetadataRequest>(topics.clone().into(), budget);
    let needed = 1000 * size_of::<MetadataRequestTopic>();
    assert!(
        read(needed + 32).is_ok(),
        "an allocation costs something itself"
    );
    let error = DecodeError {
        field: "MetadataRequest.topics",
        problem: Problem::Budget,
    };
    assert_eq!(read(needed), Err(error));
}

#[test]
fn malformed_fields_are_named() {
    let problem = |error: Result<_, DecodeError>| {
        let error: DecodeError = error.map(|_: HeartbeatRequest| ()).expect_err("malformed");
        (error.field, error.problem)
    };
    let null = problem(request(0, &[&[0xff, 0xff]]));
    assert_eq!(null, ("HeartbeatRequest.group_id", Problem::Null));
    let latin: HeartbeatRequest = request(0, &[&[0, 1, 0xe9], &[0; 6]]).unwrap();
    assert_eq!(latin.group_id, "\u{fffd}");
    let cut = problem(request(0, &[&[0, 1], b"g", &[0, 0]]));
    assert_eq!(cut, ("HeartbeatRequest.generation_id", Problem::Ends));
    let endless = problem(request(4, &[&[0xff; 8]]));
    assert_eq!(endless, ("HeartbeatRequest.group_id", Problem::Varint));
    let version = problem(request(5, &[]));
    assert_eq!(version.1, Problem::UnsupportedVersion(ApiKey::Heartbeat, 5));
}

#[test]
fn unknown_tagged_fields_are_skipped_and_repeated_ones_refused() {
    let heartbeat = [1, 0, 0, 0, 0, 1, 0];
    let unknown: HeartbeatRequest =
        request(4, &[&heartbeat, &[2], &[5, 2, 9, 9], &[6, 0]]).expect("a request");
    assert_eq!(unknown, HeartbeatRequest::default());
    let repeated = request::<HeartbeatRequest>(4, &[&heartbeat, &[2], &[5, 0], &[5, 0]]);
    let error = DecodeError {
        field: "Heartbeat",
        problem: Problem::TagOrder(5),
    };
    assert_eq!(repeated, Err(error));
}

#[test]
fn frames_have_a_size_within_the_limit() {
    assert_eq!(frame_size([0, 0, 1, 0], 256), Ok(256));
    for (prefix, claimed) in [([0, 0, 1, 1], 257), ([0xff; 4], -1)] {
        let problem = Problem::FrameSize {
            claimed,
            limit: 256,
        };
        assert_eq!(frame_size(prefix, 256), Err(problem.into()));
    }
}

#[test]
fn the_topics_of_a_member_are_read_from_any_version_of_its_metadata() {
    let metadata = frame(&[
        &[0, 3],
        &[0, 0, 0, 1],
        &[0, 1],
        b"t",
        &[0xff; 4],
        b"what later versions add",
    ]);
    let subscription = ConsumerProtocolSubscription::decode_prefix(metadata, BUDGET);
    assert_eq!(subscription.expect("a subscription").topics, ["t"]);
}

/// One topic with partition 3, in which offset 5 is accepted and the lock of offset 6 renewed.
const SHARE_TOPICS: &[&[u8]] = &[
    &[2],
    &[9; 16],
    &[2, 0, 0, 0, 3],
    &[2],
    &5_i64.to_be_bytes(),
    &6_i64.to_be_bytes(),
    &[3, 1, 4],
    &[0, 0, 0], // no tagged fields in the batch, the partition and the topic
];

#[test]
fn version_2_of_share_requests_has_its_flags_before_the_topics() {
    let session: &[u8] = b"\x02g\x02m\0\0\0\x07";
    let topics = SHARE_TOPICS.concat();
    let limits = [1_i32, 2, 3, 4, 5].map(i32::to_be_bytes).concat();
    let fetch: ShareFetchRequest =
        request(2, &[session, &limits, &[1, 0], &topics, &[1, 0]]).expect("a request");
    assert_eq!((fetch.max_records, fetch.batch_size), (4, 5));
    assert_eq!((fetch.share_acquire_mode, fetch.is_renew_ack), (1, false));
    let batch = AcknowledgementBatch {
        first_offset: 5,
        last_offset: 6,
        acknowledge_types: vec![1, 4],
    };
    let partition = &fetch.topics[0].partitions[0];
    assert_eq!(partition.acknowledgement_batches, [batch]);

    let expected = ShareAcknowledgeRequest {
        group_id: Some("g".to_owned()),
        member_id: Some("m".to_owned()),
        share_session_epoch: 7,
        is_renew_ack: true,
        topics: fetch.topics,
    };
    assert_eq!(request(2, &[session, &[1], &topics, &[0]]), Ok(expected));
}

#[test]
fn only_version_2_of_share_acknowledge_tells_how_long_locks_last() {
    let response = ShareAcknowledgeResponse {
        acquisition_lock_timeout_ms: 258,
        ..Default::default()
    };
    for (version, timeout) in [(1, &[][..]), (2, &[0, 0, 1, 2][..])] {
        let slices = header(ApiKey::ShareAcknowledge, version).response(&response);
        let expected = frame(&[
            &[0, 0, 0, 7, 0],
            &[0; 7], // not throttled, no error, no message
            timeout,
            &[1, 1, 0], // no topics, no brokers
        ]);
        assert_eq!(slices.expect("a response").concat()[4..], expected[..]);
    }
}

#[test]
fn the_lag_of_a_share_group_stands_behind_the_leader_epoch() {
    let partition = DescribeShareGroupOffsetsResponsePartition {
        partition_index: 1,
        start_offset: 2,
        leader_epoch: 3,
        lag: 4,
        ..Default::default()
    };
    let topic = DescribeShareGroupOffsetsResponseTopic {
        topic_name: "t".to_owned(),
        partitions: vec![partition],
        ..Default::default()
    };
    let response = DescribeShareGroupOffsetsResponse {
        throttle_time_ms: 0,
        groups: vec![DescribeShareGroupOffsetsResponseGroup {
            group_id: "g".to_owned(),
            topics: vec![topic],
            ..Default::default()
        }],
    };
    let slices = header(ApiKey::DescribeShareGroupOffsets, 1).response(&response);
    let expected = frame(&[
        &[0, 0, 0, 7, 0],
        &[0; 4],
        b"\x02\x02g\x02\x02t",
        &[0; 16],
        &[2, 0, 0, 0, 1],
        &2_i64.to_be_bytes(),
        &3_i32.to_be_bytes(),
        &4_i64.to_be_bytes(),
        &[0; 4], // the partition has no error, no message and no tagged fields
        &[0],
        &[0; 4], // nor has the group
        &[0],
    ]);
    assert_eq!(slices.expect("a response").concat()[4..], expected[..]);
}
