//! Logins on the wire. tests/kafka-clients runs each mechanism with real clients.

use highwater_auth::jwt::testing::{AUDIENCE, ISSUER, Issuer};
use highwater_auth::sasl::encode_bearer;
use highwater_broker::{Broker, Clock};
use highwater_kafka::messages::{
    MetadataRequest, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
};
use highwater_kafka::{ApiKey, ErrorCode};
use tempfile::NamedTempFile;
use tokio::io::AsyncWriteExt as _;

use crate::kafka::connection::Connection;
use crate::kafka::records::{batch, builder, create, long_poll};

const KEY: Issuer = Issuer("key");
const HOUR_MS: u32 = 3_600_000;

struct Stage {
    broker: Broker,
    clock: Clock,
    _keys: NamedTempFile,
}

impl Stage {
    async fn start(enforce: bool) -> Self {
        let (keys, clock) = (NamedTempFile::new().unwrap(), Clock::default());
        std::fs::write(&keys, KEY.key_set()).unwrap();
        let builder = builder().clock(clock.clone()).configure(|config| {
            let auth = &mut config.auth;
            (auth.methods, auth.enforce, auth.login_timeout_ms) =
                ("token".into(), enforce, 600_000);
            (auth.token.issuer, auth.token.audience) = (ISSUER.into(), AUDIENCE.into());
            (auth.token.keys, auth.token.clock_skew_ms) = (keys.path().display().to_string(), 0);
        });
        Self {
            broker: builder.start().await.unwrap(),
            clock,
            _keys: keys,
        }
    }

    /// With a token that is valid for an hour.
    async fn log_in(&self, connection: &mut Connection, user: &str) -> SaslAuthenticateResponse {
        assert_eq!(
            connection.ask(1, handshake("OAUTHBEARER")).await.error_code,
            ErrorCode::None
        );
        let token = KEY.token(user, self.clock.now_ms() + i64::from(HOUR_MS));
        connection
            .ask(2, step(encode_bearer(&token).expose()))
            .await
    }
}

fn handshake(mechanism: &str) -> SaslHandshakeRequest {
    SaslHandshakeRequest {
        mechanism: mechanism.to_owned(),
    }
}

fn step(message: &str) -> SaslAuthenticateRequest {
    SaslAuthenticateRequest {
        auth_bytes: message.to_owned().into(),
    }
}

#[tokio::test]
async fn before_a_login_other_requests_and_large_ones_close_the_connection_unread() {
    let stage = Stage::start(true).await;
    for api in ApiKey::ALL {
        let is_open = matches!(api, ApiKey::ApiVersions | ApiKey::SaslHandshake);
        let size: u32 = if is_open { 40 << 10 } else { 100 };
        let mut connection = Connection::to(&stage.broker).await;
        let head = [&size.to_be_bytes()[..], &(*api as i16).to_be_bytes()].concat();
        connection.socket.write_all(&head).await.unwrap();
        assert_eq!(connection.frame().await, None, "{api:?}");
    }
    let mut connection = Connection::to(&stage.broker).await;
    connection.send(12, MetadataRequest::default()).await;
    assert_eq!(connection.frame().await, None);
}

#[tokio::test]
async fn a_failed_login_is_answered_before_the_connection_closes() {
    let stage = Stage::start(false).await;
    for (version, mechanism, code) in [
        (1, "PLAIN", ErrorCode::UnsupportedSaslMechanism),
        (0, "OAUTHBEARER", ErrorCode::UnsupportedVersion),
    ] {
        let mut connection = Connection::to(&stage.broker).await;
        let response = connection.ask(version, handshake(mechanism)).await;
        assert_eq!(
            (response.error_code, response.mechanisms),
            (code, vec!["OAUTHBEARER".into()])
        );
        assert_eq!(connection.frame().await, None);
    }
    for confirms in [true, false] {
        let mut connection = Connection::to(&stage.broker).await;
        let response = stage.log_in(&mut connection, "*").await;
        assert_eq!(response.auth_bytes, r#"{"status":"invalid_token"}"#);
        if confirms {
            let response = connection.ask(2, step("\x01")).await;
            assert_eq!(response.error_code, ErrorCode::SaslAuthenticationFailed);
        } else {
            connection.send(12, MetadataRequest::default()).await;
        }
        assert_eq!(connection.frame().await, None);
    }
}

#[tokio::test]
async fn an_expired_session_ends_a_waiting_fetch_and_can_be_renewed_by_the_same_user() {
    let stage = Stage::start(false).await;
    create(&stage.broker, &[]).await;
    let connect = async || {
        let mut connection = Connection::to(&stage.broker).await;
        let lifetime_ms = stage
            .log_in(&mut connection, "ada")
            .await
            .session_lifetime_ms;
        assert!((1..=HOUR_MS.into()).contains(&lifetime_ms));
        connection
    };
    let mut waiting = connect().await;
    waiting.send(12, long_poll(0, 1)).await;
    let (mut late, mut renewing) = (connect().await, connect().await);

    stage.clock.pass_ms(HOUR_MS);
    assert_eq!(waiting.frame().await, None);
    late.send(12, MetadataRequest::default()).await;
    assert_eq!(late.frame().await, None);
    stage.log_in(&mut renewing, "ada").await;
    assert_eq!(renewing.append(batch(&[1])).await, Ok(0));
    let other = stage.log_in(&mut renewing, "bob").await;
    assert_eq!(other.error_code, ErrorCode::SaslAuthenticationFailed);
}
