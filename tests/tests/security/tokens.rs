//! Logins by token, with an issuer on loopback.

use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use futures::future::join_all;
use highwater_auth::jwt::testing::{AUDIENCE, ISSUER, Issuer};
use highwater_auth::{Secret, sasl};
use highwater_broker::{Broker, BrokerBuilder, Clock};
use highwater_client::{ApiError, Credentials, NewTopic, Reason, Record, StartOffset};
use highwater_kit::eventually;
use highwater_proto::v1::LoginRequest;
use highwater_proto::v1::auth_service_client::AuthServiceClient;
use serde_json::json;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use crate::security::stage::{
    HOUR_MS, WithHeader, builder, end_of, endpoint, failed_login, log_in, refusal, wait_for_text,
};

const FIRST: Issuer = Issuer("first");
const SECOND: Issuer = Issuer("second");

/// Serves keys over HTTP.
#[derive(Default)]
struct Provider {
    clock: Clock,
    /// `None`: it never answers.
    response: Mutex<Option<String>>,
    fetches: AtomicUsize,
}

impl Provider {
    async fn start(builder: BrokerBuilder) -> (Arc<Self>, Broker) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let provider = Arc::new(Self::default());
        let builder = builder.clock(provider.clock.clone()).configure(|config| {
            let token = &mut config.auth.token;
            (token.issuer, token.audience) = (ISSUER.into(), AUDIENCE.into());
            token.keys = format!("http://{}/keys", listener.local_addr().unwrap());
        });
        provider.answer(ok(&FIRST.key_set()));
        tokio::spawn(Arc::clone(&provider).serve(listener));
        (provider, builder.start().await.unwrap())
    }

    async fn serve(self: Arc<Self>, listener: TcpListener) {
        let mut unanswered = Vec::new();
        loop {
            let mut lines = BufReader::new(listener.accept().await.unwrap().0).lines();
            while matches!(lines.next_line().await, Ok(Some(line)) if !line.is_empty()) {}
            self.fetches.fetch_add(1, SeqCst);
            let response = self.response.lock().unwrap().clone();
            match response {
                Some(response) => drop(lines.get_mut().write_all(response.as_bytes()).await),
                None => unanswered.push(lines),
            }
        }
    }

    /// Changes the response, and makes the next fetch due.
    fn answer(&self, response: impl Into<Option<String>>) {
        *self.response.lock().unwrap() = response.into();
        self.clock.pass_ms(5 * 60_000);
    }

    fn token(&self, issuer: Issuer, hours: u32) -> Secret {
        issuer.token("ada", self.clock.now_ms() + i64::from(hours * HOUR_MS))
    }

    async fn log_in(&self, broker: &Broker, issuer: Issuer) -> Result<String, ApiError> {
        bearer(broker, self.token(issuer, 1).expose())
            .principal()
            .await
    }
}

fn ok(body: &str) -> String {
    format!("HTTP/1.0 200 OK\r\n\r\n{body}")
}

fn bearer(broker: &Broker, token: &str) -> WithHeader {
    WithHeader::new(broker, format!("Bearer {token}"))
}

#[tokio::test]
async fn keys_rotate_and_unknown_ones_do_not_flood_the_issuer() {
    let began = Instant::now();
    let (provider, broker) = Provider::start(builder("token")).await;
    assert_eq!(provider.log_in(&broker, FIRST).await.unwrap(), "User:ada");
    *provider.response.lock().unwrap() = Some(ok(&SECOND.key_set()));
    provider.clock.pass_ms(10_000);
    provider.log_in(&broker, SECOND).await.unwrap();

    provider.clock.pass_ms(10_000);
    for outcome in join_all((0..100).map(|_| provider.log_in(&broker, FIRST))).await {
        outcome.unwrap_err();
    }
    assert!(provider.fetches.load(SeqCst) as u64 <= 3 + began.elapsed().as_secs() / 10);
    provider.clock.pass_ms(10_000);
    refusal(provider.log_in(&broker, FIRST).await);
}

#[tokio::test]
async fn known_keys_outlast_a_broken_issuer_by_a_day() {
    let (provider, broker) = Provider::start(builder("token")).await;
    provider.log_in(&broker, FIRST).await.unwrap();
    for (response, finding) in [
        (Some(ok("{}")), "not a JSON Web Key Set"),
        (Some(ok(&" ".repeat(300 << 10))), "256 KiB"),
        (
            Some("HTTP/1.0 302 Found\r\nlocation: /other\r\n\r\n".into()),
            "302 Found",
        ),
        (None, "no response in 5 s"),
        (Some(String::new()), "connection closed"),
    ] {
        provider.answer(response);
        wait_for_text(&broker, "/readyz", finding).await;
        provider.log_in(&broker, FIRST).await.unwrap();
    }
    assert!(
        provider
            .log_in(&broker, SECOND)
            .await
            .unwrap_err()
            .is_retriable()
    );
    provider.clock.pass_ms(24 * HOUR_MS);
    assert!(
        provider
            .log_in(&broker, FIRST)
            .await
            .unwrap_err()
            .is_retriable()
    );
    wait_for_text(&broker, "/readyz", "critical TOKEN_KEYS_OLD").await;
    provider.answer(ok(&FIRST.key_set()));
    eventually(async || provider.log_in(&broker, FIRST).await.ok()).await;
}

#[tokio::test]
async fn keys_that_the_issuer_withdraws_stop_working() {
    let (provider, broker) = Provider::start(builder("token")).await;
    provider.log_in(&broker, FIRST).await.unwrap();
    provider.answer(ok(r#"{"keys":[]}"#));
    wait_for_text(&broker, "/readyz", "critical TOKEN_KEYS_OLD").await;
    provider.clock.pass_ms(10_000);
    let told = refusal(provider.log_in(&broker, FIRST).await);
    assert!(told.contains("key is not in auth.token.keys"), "{told}");
    provider.answer(ok(&SECOND.key_set()));
    eventually(async || provider.log_in(&broker, SECOND).await.ok()).await;
}

#[tokio::test]
async fn any_listed_issuer_and_audience_passes_and_refusals_are_audited_with_their_check() {
    let files = tempfile::tempdir().unwrap();
    let audit = files.path().join("audit");
    let broker = builder("token").configure(|config| {
        let token = &mut config.auth.token;
        (token.issuer, token.audience) = ("v1, v2".into(), "a,b".into());
        (token.groups_claim, token.required_scopes) = ("groups".into(), "events".into());
        let keys = crate::security::tls::write(files.path(), "keys", &FIRST.key_set());
        token.keys = keys.display().to_string();
        config.audit.file.clone_from(&audit);
    });
    let broker = broker.start().await.unwrap();
    let with = async |name: &str, value| {
        let mut claims =
            json!({"iss": "v1", "aud": "a", "sub": "ada", "exp": 1e11, "scp": "events"});
        claims[name] = value;
        let token = FIRST.sign(&json!({"alg": "EdDSA"}), &claims);
        bearer(&broker, token.expose()).principal().await
    };
    for (name, value) in [("iss", "v2"), ("aud", "b"), ("aud", "a,b")] {
        assert_eq!(with(name, json!(value)).await.unwrap(), "User:ada");
    }
    for (name, value, check) in [
        ("iss", json!("v3"), "iss"),
        ("aud", json!("c"), "aud"),
        ("scp", json!("mail"), "scope"),
        ("typ", json!("ID"), "typ"),
        ("_claim_names", json!({"groups": "src1"}), "groups"),
    ] {
        refusal(with(name, value).await);
        let line = json!({"cause": "invalid_token", "check": check, "principal": "User:ada"});
        failed_login(&audit, line).await;
    }
}

#[tokio::test]
async fn a_stream_ends_with_its_token_unless_the_login_is_renewed() {
    let (provider, broker) = Provider::start(builder("token")).await;
    let (requests, to_send) = mpsc::channel(1);
    let mut service = AuthServiceClient::new(endpoint(&broker).connect_lazy());
    let mut responses = service
        .login(ReceiverStream::new(to_send))
        .await
        .unwrap()
        .into_inner();
    let mut log_in_for = async |hours| {
        let message = sasl::encode_bearer(&provider.token(FIRST, hours))
            .expose()
            .to_owned()
            .into();
        requests
            .send(LoginRequest {
                mechanism: "OAUTHBEARER".into(),
                message,
            })
            .await
            .unwrap();
        responses.message().await.unwrap().unwrap().session_token
    };
    let renewed = bearer(&broker, &log_in_for(1).await);
    let direct = bearer(&broker, provider.token(FIRST, 1).expose());
    let (mut of_renewed, of_direct) = (renewed.watch().await, direct.watch().await);
    log_in_for(3).await;

    provider.clock.pass_ms(2 * HOUR_MS);
    assert_eq!(end_of(of_direct).await.reason, Reason::SessionExpired);
    assert!(refusal(direct.principal().await).contains("by the broker's clock"));
    let client = log_in(
        &broker,
        Credentials::token(provider.token(FIRST, 1).expose()),
    )
    .await;
    client
        .unwrap()
        .admin()
        .create_topic(NewTopic::new("t"))
        .await
        .unwrap();
    while of_renewed
        .message()
        .await
        .unwrap()
        .unwrap()
        .metadata
        .unwrap()
        .topics
        .is_empty()
    {}

    drop(requests);
    let error = eventually(async || renewed.principal().await.err()).await;
    assert_eq!(error.reason, Reason::SessionExpired);
    provider.clock.pass_ms(2 * HOUR_MS);
    assert_eq!(end_of(of_renewed).await.reason, Reason::SessionExpired);
}

#[tokio::test]
async fn the_client_renews_its_login_and_survives_an_expiry() {
    let short = builder("token").configure(|config| config.auth.login_lifetime_ms = 3000);
    let (provider, broker) = Provider::start(short).await;
    let (source, asked) = (Arc::clone(&provider), Arc::new(AtomicUsize::new(0)));
    let counter = Arc::clone(&asked);
    let credentials = Credentials::token_from(move || {
        counter.fetch_add(1, SeqCst);
        std::future::ready(Ok::<_, String>(source.token(FIRST, 1).expose().to_owned()))
    });
    let client = eventually(async || log_in(&broker, credentials.clone()).await.ok()).await;
    eventually(async || (asked.load(SeqCst) > 1).then_some(())).await;

    client
        .admin()
        .create_topic(NewTopic::new("t"))
        .await
        .unwrap();
    let producer = client.producer().build().unwrap();
    let mut consumer = client
        .consumer()
        .assign("t", 0, StartOffset::Earliest)
        .build()
        .await
        .unwrap();
    for value in ["a", "b", "c"] {
        producer
            .send(Record::to("t").value(value))
            .await
            .unwrap()
            .await
            .unwrap();
        assert_eq!(
            consumer.recv().await.unwrap().value.as_deref(),
            Some(value.as_bytes())
        );
        // When this stream has ended, so have the client's.
        let expiring = bearer(&broker, provider.token(FIRST, 1).expose())
            .watch()
            .await;
        provider.clock.pass_ms(10_000);
        end_of(expiring).await;
    }
}
