//! What a client without a login can see, and what it can cost.

use highwater_client::{ApiError, Credentials, Reason};
use highwater_proto::v1::LoginRequest;
use highwater_proto::v1::auth_service_client::AuthServiceClient;
use prost::Message as _;
use prost_types::FileDescriptorSet;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tonic_prost::ProstCodec;

use crate::security::stage::{
    builder, create_ada, end_of, endpoint, get, log_in, refusal, wait_for_text,
};
use crate::security::tls::round_trip;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

#[tokio::test]
async fn only_the_health_check_and_the_login_are_open() {
    let broker = builder("scram").start().await.unwrap();
    let mut client = tonic::client::Grpc::new(endpoint(&broker).connect_lazy());
    let mut call = async |path: &str| {
        client.ready().await.unwrap();
        let (request, codec) = (tonic::Request::new(()), ProstCodec::<(), ()>::default());
        client
            .unary(request, path.parse().unwrap(), codec)
            .await
            .map_err(ApiError::from)
    };
    call("/grpc.health.v1.Health/Check").await.unwrap();
    refusal(call("/grpc.health.v1.Health/Watch").await);
    refusal(call("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo").await);
    for file in FileDescriptorSet::decode(highwater_proto::FILE_DESCRIPTOR_SET)
        .unwrap()
        .file
    {
        for service in &file.service {
            for method in service
                .method
                .iter()
                .filter(|method| method.name() != "Login")
            {
                let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                assert!(
                    refusal(call(&path).await).contains("requires authentication"),
                    "{path}"
                );
            }
        }
    }
}

#[tokio::test]
async fn two_thousand_connections_without_a_login_keep_nobody_out() {
    let _limit = highwater_broker::raise_open_file_limit();
    let broker = builder("scram")
        .kafka_address("127.0.0.1:0")
        .configure(|config| {
            (
                config.auth.max_pending,
                config.server.client.max_connections,
            ) = (50, 8);
        });
    let broker = broker.start().await.unwrap();
    create_ada(&broker, "right").await;
    let before = log_in(&broker, Credentials::scram("ada", "right"))
        .await
        .unwrap();
    let mut stalled = Vec::new();
    for (address, words) in [
        (broker.addresses().client, PREFACE),
        (broker.kafka_address(), b"\0"),
    ] {
        for number in 0..2000 {
            let mut socket = TcpStream::connect(address.unwrap()).await.unwrap();
            // Half of them are silent, the others stop after their first words.
            if number % 2 == 0 {
                socket.write_all(words).await.unwrap();
            }
            stalled.push(socket);
        }
    }
    wait_for_text(
        &broker,
        "/metrics",
        "\nhighwater_pending_dropped_total 1900\n",
    )
    .await;
    wait_for_text(&broker, "/metrics", "\nhighwater_pending_connections 100\n").await;
    log_in(&broker, Credentials::scram("ada", "right"))
        .await
        .unwrap();
    round_trip(&before).await.unwrap();
}

#[tokio::test]
async fn a_connection_that_does_not_log_in_is_closed() {
    let broker = builder("scram").configure(|config| config.auth.login_timeout_ms = 10);
    let broker = broker.start().await.unwrap();
    let mut socket = TcpStream::connect(broker.address()).await.unwrap();
    socket.write_all(PREFACE).await.unwrap();
    drop(socket.read_to_end(&mut Vec::new()).await);
    wait_for_text(&broker, "/metrics", "\nhighwater_pending_dropped_total 1\n").await;
}

#[tokio::test]
async fn logins_are_limited_in_size_and_number() {
    let broker = builder("scram").start().await.unwrap();
    let connect = || AuthServiceClient::new(endpoint(&broker).connect_lazy());
    let large = LoginRequest {
        mechanism: "SCRAM-SHA-256".into(),
        message: vec![b'n'; 40 << 10].into(),
    };
    let stream = connect()
        .login(tokio_stream::once(large))
        .await
        .unwrap()
        .into_inner();
    assert_eq!(end_of(stream).await.reason, Reason::LimitExceeded);

    let (mut client, mut open) = (connect(), Vec::new());
    for _ in 0..8 {
        open.push(client.login(tokio_stream::pending()).await.unwrap());
    }
    let refused = client.login(tokio_stream::pending()).await.unwrap_err();
    assert_eq!(ApiError::from(refused).reason, Reason::Throttled);
}

#[tokio::test]
async fn metrics_and_findings_need_the_token() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "right\n").unwrap();
    let broker = builder("").configure(|config| config.server.http.token_file = file.path().into());
    let broker = broker.start().await.unwrap();
    for path in [
        "/metrics",
        "/metrics/topics",
        "/metrics/groups",
        "/metrics/users",
    ] {
        for (token, status) in [("", "401"), ("righ", "401"), ("right", "200")] {
            assert_eq!(
                get(&broker, path, token).await.split(' ').nth(1),
                Some(status)
            );
        }
    }
    assert!(get(&broker, "/livez", "").await.ends_with("\r\nlive\n"));
    assert!(get(&broker, "/readyz", "").await.ends_with("\r\nready\n"));
}
