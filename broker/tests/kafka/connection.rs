//! A connection that sends exactly the requests that a test gives it.

use bytes::Bytes;
use highwater_broker::Broker;
use highwater_kafka::testing::TwoWay;
use highwater_kafka::{Request, RequestHeader, Response};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpStream, ToSocketAddrs};

pub(crate) struct Connection {
    pub(crate) socket: TcpStream,
    correlation_id: i32,
}

impl Connection {
    pub(crate) async fn to(broker: &Broker) -> Self {
        Self::at(broker.kafka_address().unwrap()).await
    }

    pub(crate) async fn at(address: impl ToSocketAddrs) -> Self {
        let socket = TcpStream::connect(address).await.unwrap();
        socket.set_nodelay(true).unwrap();
        Self {
            socket,
            correlation_id: 0,
        }
    }

    /// Sends a request and waits for its response.
    pub(crate) async fn ask<R>(&mut self, version: i16, request: R) -> R::Response
    where
        R: Request<Response: TwoWay> + TwoWay,
    {
        let header = self.send(version, request).await;
        self.receive(&header).await
    }

    /// Sends a request. Its header is what [`Self::receive`] takes.
    pub(crate) async fn send<R: Request + TwoWay>(
        &mut self,
        version: i16,
        request: R,
    ) -> RequestHeader {
        self.correlation_id += 1;
        let header = RequestHeader {
            api: R::API,
            version,
            correlation_id: self.correlation_id,
            client_id: Some("test".to_owned()),
        };
        let frame = header.encode_request(&request).unwrap();
        let size = u32::try_from(frame.len()).unwrap().to_be_bytes();
        self.socket
            .write_all(&[&size, &frame[..]].concat())
            .await
            .unwrap();
        header
    }

    /// The next response, which must be that to `header`.
    pub(crate) async fn receive<R: Response + TwoWay>(&mut self, header: &RequestHeader) -> R {
        let frame = self
            .frame()
            .await
            .expect("the broker closed the connection");
        let (correlation_id, response) = header.decode_response(frame).unwrap();
        assert_eq!(correlation_id, header.correlation_id);
        response
    }

    /// The next frame; `None` when the broker has closed the connection.
    pub(crate) async fn frame(&mut self) -> Option<Bytes> {
        let mut frame = vec![0; self.socket.read_u32().await.ok()? as usize];
        self.socket.read_exact(&mut frame).await.ok()?;
        Some(frame.into())
    }
}
