//! How messages become bytes on a stream.
//!
//! Produces the same bytes as tonic's codec, with fewer copies. That codec begins with a small
//! buffer for each message and lets it grow, which copies a message full of batches about once
//! more. The codecs here reserve the full size first.

use std::fmt;
use std::marker::PhantomData;

use bytes::{Buf as _, Bytes};
use prost::Message;
use tonic::Status;
use tonic::codec::{BufferSettings, Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};

/// The buffers of a call begin small, because each idle stream and waiting call holds two. Messages
/// that are ready together are sent in pieces of 32 KiB, as by tonic's codec.
fn buffer_settings() -> BufferSettings {
    BufferSettings::new(512, 32 << 10)
}

/// Decodes a message. Its `bytes` fields share the memory of the input.
///
/// # Errors
/// `Internal`, as from tonic's codec.
pub fn decode<M: Message + Default>(bytes: Bytes) -> Result<M, Status> {
    M::decode(bytes).map_err(internal)
}

fn internal(error: impl fmt::Display) -> Status {
    Status::internal(error.to_string())
}

/// Takes a whole message out of the receive buffer without copying it.
fn take_message(buffer: &mut DecodeBuf<'_>) -> Bytes {
    buffer.copy_to_bytes(buffer.remaining())
}

/// The encoding half of [`Message`], which can be called through `dyn`.
trait Encode: Send + Sync {
    fn encode_into(&self, buffer: &mut EncodeBuf<'_>) -> Result<(), Status>;
}

impl<M: Message> Encode for M {
    fn encode_into(&self, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.reserve(self.encoded_len());
        self.encode(buffer).map_err(internal)
    }
}

/// A message of any type. It is encoded straight into the send buffer.
pub struct Outgoing(Box<dyn Encode>);

impl Outgoing {
    /// Erases the type of `message`.
    pub fn new<M: Message + 'static>(message: M) -> Self {
        Self(Box::new(message))
    }
}

impl fmt::Debug for Outgoing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Outgoing")
    }
}

/// The codec of all unary methods. It sends any message, and leaves received messages as bytes.
#[derive(Debug)]
pub struct UnaryCodec;

impl Codec for UnaryCodec {
    type Encode = Outgoing;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for UnaryCodec {
    type Item = Outgoing;
    type Error = Status;

    fn encode(&mut self, message: Outgoing, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        message.0.encode_into(buffer)
    }

    fn buffer_settings(&self) -> BufferSettings {
        buffer_settings()
    }
}

impl Decoder for UnaryCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(take_message(buffer)))
    }

    fn buffer_settings(&self) -> BufferSettings {
        buffer_settings()
    }
}

/// The codec of a stream. It sends messages of type `E` and receives those of type `D`, and needs
/// no allocation to erase their types.
#[derive(Debug)]
pub struct SizedCodec<E, D>(PhantomData<(E, D)>);

impl<E, D> Default for SizedCodec<E, D> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<E, D> Codec for SizedCodec<E, D>
where
    E: Message + 'static,
    D: Message + Default + 'static,
{
    type Encode = E;
    type Decode = D;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self::default()
    }

    fn decoder(&mut self) -> Self {
        Self::default()
    }
}

impl<E: Message, D> Encoder for SizedCodec<E, D> {
    type Item = E;
    type Error = Status;

    fn encode(&mut self, message: E, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        message.encode_into(buffer)
    }

    fn buffer_settings(&self) -> BufferSettings {
        buffer_settings()
    }
}

impl<E, D: Message + Default> Decoder for SizedCodec<E, D> {
    type Item = D;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<D>, Status> {
        decode(take_message(buffer)).map(Some)
    }

    fn buffer_settings(&self) -> BufferSettings {
        buffer_settings()
    }
}
