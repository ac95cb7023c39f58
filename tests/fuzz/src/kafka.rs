//! Kafka's protocol: the requests that a broker reads, and the responses that `import` reads.

use bytes::Bytes;
use highwater_kafka::consumer_protocol::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, ConsumerProtocolTopicPartitions,
};
use highwater_kafka::testing::{Chance, TwoWay, Visitor, visit_all};
use highwater_kafka::{ApiKey, Request, RequestHeader};

use crate::within;

/// So small that inputs exceed it.
const BUDGET_BYTES: usize = 16 << 10;

/// What decoding may hold: its budget, and an error.
const CAP_BYTES: u64 = BUDGET_BYTES as u64 + 1024;

/// A message behind its header. It goes through the check of its own API only.
struct Message {
    header: RequestHeader,
    body: Bytes,
    is_response: bool,
    is_taken: bool,
}

impl Message {
    fn check(input: &[u8], is_response: bool) -> bool {
        let Ok((header, body)) = RequestHeader::decode(Bytes::copy_from_slice(input)) else {
            return false;
        };
        let mut message = Self {
            header,
            body,
            is_response,
            is_taken: false,
        };
        visit_all(&mut message);
        message.is_taken
    }

    /// Encodings are compared, since a value may be NaN.
    fn request<R: Request + TwoWay>(&self) -> Option<()> {
        let (header, body) = (&self.header, self.body.clone());
        let request: R = within(CAP_BYTES, || header.request(body, BUDGET_BYTES)).ok()?;
        let frame = header.encode_request(&request).expect("it was read");
        let (same, body) = RequestHeader::decode(frame.clone()).expect("our own header");
        assert_eq!(same, *header);
        let again: R = header.request(body, usize::MAX).expect("our own request");
        assert_eq!(header.encode_request(&again).ok(), Some(frame));
        Some(())
    }

    fn response<R: Request<Response: TwoWay>>(&self) -> Option<()> {
        let header = Some(&self.header).filter(|header| header.is_supported())?;
        let decode = |frame, budget| header.decode_response_within::<R::Response>(frame, budget);
        let encode = |response| header.response(&response).expect("it was read").concat();
        let (_, response) = within(CAP_BYTES, || decode(self.body.clone(), BUDGET_BYTES)).ok()?;
        let frame = Bytes::from(encode(response));
        let (_, again) = decode(frame.slice(4..), usize::MAX).expect("our own response");
        assert_eq!(encode(again), frame);
        Some(())
    }
}

impl Visitor for Message {
    fn visit<R: Request<Response: TwoWay> + TwoWay>(&mut self) {
        if R::API == self.header.api {
            self.is_taken = match self.is_response {
                true => self.response::<R>().is_some(),
                false => self.request::<R>().is_some(),
            };
        }
    }
}

/// The input is a frame without its size, or what a member of a group tells the others.
pub(crate) fn kafka_request(input: &[u8]) -> bool {
    Message::check(input, false) | consumer_protocol(&Bytes::copy_from_slice(input))
}

/// The input is the header of a request, and then the frame of its response without the size.
pub(crate) fn kafka_response(input: &[u8]) -> bool {
    Message::check(input, true)
}

fn consumer_protocol(input: &Bytes) -> bool {
    type Subscription = ConsumerProtocolSubscription;
    type Assignment = ConsumerProtocolAssignment;
    let whole = || Subscription::decode_with_rest(input.clone(), BUDGET_BYTES);
    let subscription = within(CAP_BYTES, whole).map(|(subscription, _)| {
        let prefix = Subscription::decode_prefix(input.clone(), BUDGET_BYTES);
        assert_eq!(prefix, Ok(subscription));
    });
    let assignment = || Assignment::decode_prefix(input.clone(), BUDGET_BYTES);
    let assignment = within(CAP_BYTES, assignment).map(|assignment| {
        let topics = assignment.assigned_partitions;
        let bytes = Assignment::bytes_of(topics.clone()).expect("it was read");
        let again = Assignment::decode_prefix(bytes, usize::MAX).expect("our own assignment");
        assert_eq!(again.assigned_partitions, topics);
    });
    subscription.is_ok() || assignment.is_ok()
}

/// The messages of the oldest and the newest version of each API.
struct Seeds {
    chance: Chance,
    requests: Vec<Vec<u8>>,
    responses: Vec<Vec<u8>>,
}

impl Seeds {
    fn new() -> Self {
        let mut seeds = Self {
            chance: Chance::new(1),
            requests: Vec::new(),
            responses: Vec::new(),
        };
        visit_all(&mut seeds);
        seeds
    }
}

fn supported(api: ApiKey) -> Vec<RequestHeader> {
    let headers = api.versions().map(|version| RequestHeader {
        api,
        version,
        correlation_id: 1,
        client_id: None,
    });
    headers.filter(RequestHeader::is_supported).collect()
}

impl Visitor for Seeds {
    fn visit<R: Request<Response: TwoWay> + TwoWay>(&mut self) {
        let headers = supported(R::API);
        for header in [headers.first(), headers.last()].into_iter().flatten() {
            let request: R = self.chance.message(header.version);
            let request = header.encode_request(&request).expect("a request");
            let (_, body) = RequestHeader::decode(request.clone()).expect("a header");
            let response: R::Response = self.chance.message(header.version);
            let response = header.response(&response).expect("a response").concat();
            let head = &request[..request.len() - body.len()];
            self.responses.push([head, &response[4..]].concat());
            self.requests.push(request.to_vec());
        }
    }
}

pub(crate) fn request_seeds() -> Vec<Vec<u8>> {
    let assigned = ConsumerProtocolTopicPartitions {
        topic: "orders".to_owned(),
        partitions: vec![0, 3],
    };
    let of_members = [
        ConsumerProtocolSubscription::bytes_of(vec!["orders".to_owned()]),
        ConsumerProtocolAssignment::bytes_of(vec![assigned]),
    ];
    let mut seeds = Seeds::new().requests;
    seeds.extend(of_members.map(|bytes| bytes.expect("short names").to_vec()));
    seeds
}

pub(crate) fn response_seeds() -> Vec<Vec<u8>> {
    Seeds::new().responses
}
