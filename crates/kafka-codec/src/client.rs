//! The client's side of the protocol: requests are encoded, responses decoded.

use bytes::Bytes;

use crate::decode::{Decode, DecodeError, Reader};
use crate::encode::{Encode, EncodeError, TaggedFields, Writer};
use crate::header::decode_body;
use crate::schema::Field;
use crate::{ApiKey, Request, RequestHeader, Response};

/// A request that a client can encode, and whose response it can decode.
pub trait ClientRequest: Request<Response: Decode> + Encode {}

impl<R: Request<Response: Decode> + Encode> ClientRequest for R {}

impl RequestHeader {
    /// The frame of a request behind this header, without the size before it.
    ///
    /// # Errors
    /// If the version cannot carry what the request says.
    pub fn encode_request<R: Request + Encode>(&self, request: &R) -> Result<Bytes, EncodeError> {
        let mut writer = Writer::new(self.version, false);
        (self.api as i16).encode(&mut writer);
        self.version.encode(&mut writer);
        self.correlation_id.encode(&mut writer);
        writer.field(
            const { &Field::new("RequestHeader.client_id") },
            &self.client_id,
            &None,
        );
        writer.set_flexible(self.api.is_flexible(self.version));
        writer.end_of_struct(&TaggedFields::default());
        request.encode(&mut writer);
        Ok(Bytes::from(writer.finish()?.concat()).slice(4..))
    }

    /// The response in a frame, without the size before it, and the number of its request.
    ///
    /// # Errors
    /// If the frame is malformed.
    pub fn decode_response<R: Response + Decode>(
        &self,
        frame: Bytes,
    ) -> Result<(i32, R), DecodeError> {
        self.decode_response_within(frame, usize::MAX)
    }

    /// The same for a peer that is not trusted: the response may take `budget` bytes of memory
    /// beside the frame.
    ///
    /// # Errors
    /// If the frame is malformed or the response exceeds the budget.
    pub fn decode_response_within<R: Response + Decode>(
        &self,
        frame: Bytes,
        budget: usize,
    ) -> Result<(i32, R), DecodeError> {
        let is_flexible = self.api.is_flexible(self.version) && self.api != ApiKey::ApiVersions;
        let mut reader = Reader::new(frame, self.version, is_flexible, budget);
        let correlation_id = i32::decode(&mut reader)?;
        reader.tagged_fields(&mut |_, _| Ok(false))?;
        let response = decode_body(self.api, self.version, reader.rest(), budget, usize::MAX)?;
        Ok((correlation_id, response))
    }
}
