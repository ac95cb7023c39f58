//! Request and response headers.

use bytes::Bytes;

use crate::api::{ApiKey, Request, Response};
use crate::decode::{DecodeError, Problem, Reader};
use crate::encode::{Encode, EncodeError, TaggedFields, Writer};
use crate::schema::Field;

/// A frame's size prefix, which does not count itself.
///
/// # Errors
/// If it is negative or above `limit`.
pub fn frame_size(prefix: [u8; 4], limit: usize) -> Result<usize, DecodeError> {
    let claimed = i32::from_be_bytes(prefix);
    usize::try_from(claimed)
        .ok()
        .filter(|size| *size <= limit)
        .ok_or_else(|| Problem::FrameSize { claimed, limit }.into())
}

/// A request header: identifies the request and correlates its response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestHeader {
    /// What the client asks for.
    pub api: ApiKey,
    /// In which version of that.
    pub version: i16,
    /// The response carries the same number. Responses leave in the order of the requests.
    pub correlation_id: i32,
    /// What the client calls itself.
    pub client_id: Option<String>,
}

impl RequestHeader {
    /// Splits a frame into its header and the request's body.
    ///
    /// # Errors
    /// If the codec does not know the API, or if the header is malformed.
    pub fn decode(frame: Bytes) -> Result<(Self, Bytes), DecodeError> {
        const API: &Field = &Field::new("RequestHeader.api");
        const VERSION: &Field = &Field::new("RequestHeader.version");
        const CORRELATION_ID: &Field = &Field::new("RequestHeader.correlation_id");
        const CLIENT_ID: &Field = &Field::new("RequestHeader.client_id");
        // Only the client's id takes memory, at most 32 KiB.
        let mut reader = Reader::new(frame, 0, false, usize::MAX);
        let (mut key, mut version, mut correlation_id, mut client_id) = Default::default();
        reader.field(API, &mut key)?;
        reader.field(VERSION, &mut version)?;
        reader.field(CORRELATION_ID, &mut correlation_id)?;
        reader.field(CLIENT_ID, &mut client_id)?;
        let header = Self {
            api: ApiKey::new(key).ok_or(Problem::UnknownApi(key))?,
            version,
            correlation_id,
            client_id,
        };
        reader.set_flexible(header.api.is_flexible(header.version));
        let tagged = reader.tagged_fields(&mut |_, _| Ok(false));
        tagged.map_err(|error| error.within("RequestHeader"))?;
        Ok((header, reader.rest()))
    }

    /// Whether the broker can read the request. If not, ApiVersions is answered with
    /// [`UnsupportedVersion`](crate::ErrorCode::UnsupportedVersion); for any other API the
    /// connection ends.
    pub fn is_supported(&self) -> bool {
        self.api.versions().contains(&self.version) && self.api.advertised().contains(&self.version)
    }

    /// The request behind this header. It may take `budget` bytes of memory beside the frame; a
    /// well-formed one takes a few times the size of its body, without the records. Bytes behind it
    /// are ignored, as by Kafka: librdkafka sends some when it asks for all topics.
    ///
    /// # Errors
    /// If the version is not supported, or if the body is malformed.
    ///
    /// # Panics
    /// If `R` belongs to another API.
    pub fn request<R: Request>(&self, body: Bytes, budget: usize) -> Result<R, DecodeError> {
        self.request_within(body, budget, usize::MAX)
    }

    /// As [`request`](Self::request), with at most so many `elements` in all lists together. Each
    /// may take one byte to send, and far more to answer.
    ///
    /// # Errors
    /// Those of [`request`](Self::request); [`Problem::TooLong`].
    pub fn request_within<R: Request>(
        &self,
        body: Bytes,
        budget: usize,
        elements: usize,
    ) -> Result<R, DecodeError> {
        assert_eq!(R::API, self.api, "the type must be the header's");
        if !self.is_supported() {
            return Err(Problem::UnsupportedVersion(self.api, self.version).into());
        }
        decode_body(self.api, self.version, body, budget, elements)
    }

    /// The frame that answers this request, with its size before it, as slices to write one after
    /// the other. Long ones are the response's own, without a copy.
    ///
    /// # Errors
    /// If the client's version cannot carry what the response says.
    ///
    /// # Panics
    /// If `R` belongs to another API.
    pub fn response<R: Response>(&self, response: &R) -> Result<Vec<Bytes>, EncodeError> {
        assert_eq!(R::API, self.api, "the type must be the header's");
        let is_api_versions = self.api == ApiKey::ApiVersions;
        // A client that sends a version unknown to the broker can read version 0.
        let version = if is_api_versions && !self.is_supported() {
            0
        } else {
            self.version
        };
        let mut writer = Writer::new(version, self.api.is_flexible(version));
        self.correlation_id.encode(&mut writer);
        // The client does not know yet which headers the broker writes.
        if !is_api_versions {
            writer.end_of_struct(&TaggedFields::default());
        }
        response.encode(&mut writer);
        writer.finish()
    }
}

/// The message at the start of `body`.
pub(crate) fn decode_body<T: crate::decode::Decode>(
    api: ApiKey,
    version: i16,
    body: Bytes,
    budget: usize,
    elements: usize,
) -> Result<T, DecodeError> {
    let mut reader = Reader::new(body, version, api.is_flexible(version), budget);
    reader.elements = elements;
    T::decode(&mut reader).map_err(|error| error.within(api.name()))
}
