use super::*;
use crate::header::decode_body;
use crate::{ApiKey, RequestHeader};

const BUDGET: usize = 1 << 20;
const ELEMENTS: usize = 10_000;

fn header(api: ApiKey, version: i16) -> RequestHeader {
    RequestHeader {
        api,
        version,
        correlation_id: -5,
        client_id: Some("test".to_owned()),
    }
}

fn body_behind(header: &RequestHeader, frame: Bytes) -> Bytes {
    let (read, body) = RequestHeader::decode(frame).expect("a header");
    assert_eq!(read, *header);
    body
}

/// Sends made-up messages of every version both ways.
struct ThereAndBack(Chance);

impl Visitor for ThereAndBack {
    fn visit<R: Request<Response: TwoWay> + TwoWay>(&mut self) {
        for version in R::API.versions() {
            let header = header(R::API, version);
            for _ in 0..20 {
                let sent: R = self.0.message(version);
                let frame = header.encode_request(&sent).expect("a request");
                let body = body_behind(&header, frame);
                let read = decode_body::<R>(R::API, version, body, BUDGET, ELEMENTS);
                assert_eq!(read, Ok(sent), "version {version}");
            }
        }
        for version in R::API.versions() {
            let header = header(R::API, version);
            if R::API == ApiKey::ApiVersions && !header.is_supported() {
                // That is answered in version 0.
                continue;
            }
            for _ in 0..20 {
                let sent: R::Response = self.0.message(version);
                let frame = Bytes::from(header.response(&sent).expect("a response").concat());
                let size = frame_size_of(&frame);
                assert_eq!(size, frame.len() - 4, "the size stands before the frame");
                let read = header.decode_response(frame.slice(4..));
                assert_eq!(read, Ok((-5, sent)), "version {version}");
            }
        }
    }
}

fn frame_size_of(frame: &[u8]) -> usize {
    let prefix = frame[..4].try_into().expect("four bytes");
    crate::frame_size(prefix, usize::MAX).expect("a size")
}

#[test]
fn every_message_of_every_version_arrives_as_it_was_sent() {
    visit_all(&mut ThereAndBack(Chance::new(1)));
}

/// Damages requests of every version.
struct Damage(Chance);

impl Visitor for Damage {
    fn visit<R: Request<Response: TwoWay> + TwoWay>(&mut self) {
        let chance = &mut self.0;
        for version in R::API.versions() {
            let header = header(R::API, version);
            for _ in 0..200 {
                let request: R = chance.message(version);
                let frame = header.encode_request(&request).expect("a request");
                let mut body = body_behind(&header, frame).to_vec();
                for _ in 0..=chance.below(3) {
                    let place = chance.below(body.len() + 1);
                    match chance.below(4) {
                        0 => body.truncate(place),
                        1 => body.insert(place, u8::made_up(chance)),
                        2 => body.splice(place..place, [0xff; 4]).for_each(drop),
                        _ => body
                            .iter_mut()
                            .skip(place)
                            .take(1)
                            .for_each(|byte| *byte ^= 0x80),
                    }
                }
                // Whatever it says, it says it without a panic and within the budget.
                let _ = decode_body::<R>(R::API, version, body.into(), BUDGET, ELEMENTS);
            }
        }
    }
}

#[test]
fn no_damage_makes_the_decoder_panic() {
    visit_all(&mut Damage(Chance::new(2)));
}

#[test]
fn no_bytes_make_the_header_panic() {
    let mut chance = Chance::new(3);
    for _ in 0..100_000 {
        let key = i16::try_from(chance.below(100)).expect("small");
        let rest: Vec<u8> = (0..chance.below(24))
            .map(|_| u8::made_up(&mut chance))
            .collect();
        let frame = [&key.to_be_bytes()[..], &rest].concat();
        let _ = RequestHeader::decode(frame.into());
    }
}

/// Truncates requests of every version.
struct Truncation(Chance);

impl Visitor for Truncation {
    fn visit<R: Request<Response: TwoWay> + TwoWay>(&mut self) {
        for version in R::API.versions() {
            let header = header(R::API, version);
            let request: R = self.0.message(version);
            let frame = header.encode_request(&request).expect("a request");
            let body = body_behind(&header, frame);
            for end in 0..body.len() {
                let cut = decode_body::<R>(R::API, version, body.slice(..end), BUDGET, ELEMENTS);
                assert!(cut.is_err(), "{:?} {version} cut at {end}", R::API);
            }
            let longer = [&body[..], b"\0"].concat();
            let decoded = decode_body::<R>(R::API, version, longer.into(), BUDGET, ELEMENTS);
            assert_eq!(
                decoded,
                decode_body(R::API, version, body, BUDGET, ELEMENTS)
            );
        }
    }
}

#[test]
fn a_cut_request_is_refused_and_bytes_behind_one_are_ignored() {
    visit_all(&mut Truncation(Chance::new(4)));
}

#[test]
fn what_is_advertised_can_be_read() {
    for api in ApiKey::ALL {
        let latest = *api.advertised().end();
        assert!(header(*api, latest).is_supported(), "{api:?} {latest}");
        assert_eq!(ApiKey::new(*api as i16), Some(*api));
    }
}
