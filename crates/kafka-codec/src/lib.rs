//! Kafka's wire protocol, as a broker speaks it: requests are decoded, responses encoded, in all
//! versions that Kafka 4.4 knows. The feature `client` adds the other direction.
//!
//! The crate is pure: frames come in as [`Bytes`](bytes::Bytes) and go out as a list of them.
//!
//! ```
//! use bytes::Bytes;
//! use highwater_kafka::messages::{ApiVersion, ApiVersionsRequest, ApiVersionsResponse};
//! use highwater_kafka::{ApiKey, ErrorCode, RequestHeader};
//!
//! // What follows the frame's size, which `frame_size` reads: ApiVersions, version 0,
//! // request 7 of the client "me".
//! let frame = Bytes::from_static(b"\0\x12\0\0\0\0\0\x07\0\x02me");
//! let (header, body) = RequestHeader::decode(frame)?;
//! assert_eq!(header.api, ApiKey::ApiVersions);
//!
//! let mut response = ApiVersionsResponse::default();
//! if header.is_supported() {
//!     let _request: ApiVersionsRequest = header.request(body, 64 * 1024)?;
//!     response.api_keys = ApiVersion::advertised([ApiKey::ApiVersions, ApiKey::Metadata]);
//! } else {
//!     response.error_code = ErrorCode::UnsupportedVersion;
//! }
//! let slices: Vec<Bytes> = header.response(&response)?;
//! assert_eq!(slices.concat()[..8], *b"\0\0\0\x16\0\0\0\x07");
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # What a peer can do
//!
//! - Nothing that it sends makes the codec panic, recurse or loop: each element of a list takes
//!   bytes of the frame.
//! - What a request takes in memory beside its frame is charged to the budget that
//!   [`RequestHeader::request`] is given, before it is taken.
//! - Record batches and other fields of [`Bytes`](bytes::Bytes) are slices of the frame and keep
//!   all of it alive: copy what outlives the request.
//!
//! # What is left out
//!
//! Record batches are opaque here. So is what the members of a classic group tell each other,
//! except
//! [for the topics](consumer_protocol).

#[macro_use]
mod schema;

mod api;
#[cfg(any(test, feature = "client"))]
mod client;
pub mod consumer_protocol;
mod decode;
mod encode;
mod error_code;
mod header;
pub mod messages;
mod record_batches;
#[cfg(any(test, feature = "testing"))]
pub mod testing;

pub use api::{ApiKey, Request, Response, Throttled};
#[cfg(any(test, feature = "client"))]
pub use client::ClientRequest;
pub use decode::{DecodeError, Problem};
pub use encode::EncodeError;
pub use error_code::ErrorCode;
pub use header::{RequestHeader, frame_size};
pub use record_batches::RecordBatches;

#[cfg(test)]
mod golden_bytes;
