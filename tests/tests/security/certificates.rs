//! Logins by certificate.

use highwater_broker::{Broker, BrokerBuilder, Clock};
use highwater_client::{Client, Credentials, Error, Tls, TlsProblem};
use highwater_proto::v1::alter_user_request::Action;
use rcgen::{
    CertificateParams, CertificateRevocationListParams, DnType, KeyIdMethod, RevokedCertParams,
    date_time_ymd,
};
use tempfile::TempDir;

use crate::stage::{alter_ada, create_ada, eventually, refusal, with_methods};
use crate::tls::{Authority, problem, round_trip, showing, write};

struct Company {
    files: TempDir,
    authority: Authority,
}

impl Company {
    fn new() -> Self {
        Self {
            files: tempfile::tempdir().unwrap(),
            authority: Authority::new("company"),
        }
    }

    fn broker(&self, methods: &str) -> BrokerBuilder {
        let files = self.files.path();
        self.revoke(1);
        with_methods(
            showing(files, self.authority.issue("127.0.0.1", |_| {})),
            methods,
        )
        .configure(|config| {
            config.server.tls.client_ca = write(files, "ca.pem", &self.authority.0.pem());
            config.server.tls.client_revoked = files.join("revoked.pem");
            config.server.tls.reload_interval_ms = 50;
        })
    }

    fn certificate(&self, name: &str, change: fn(&mut CertificateParams)) -> Tls {
        let (certificate, key) = self.authority.issue("client", |params| {
            params.distinguished_name.push(DnType::CommonName, name);
            change(params);
        });
        self.authority.trusted().identity_pem(certificate, key)
    }

    fn revoke(&self, serial: u64) {
        let list = CertificateRevocationListParams {
            this_update: date_time_ymd(2020, 1, 1),
            next_update: date_time_ymd(4000, 1, 1),
            crl_number: serial.into(),
            issuing_distribution_point: None,
            revoked_certs: vec![RevokedCertParams {
                serial_number: serial.into(),
                revocation_time: date_time_ymd(2020, 1, 1),
                reason_code: None,
                invalidity_date: None,
            }],
            key_identifier_method: KeyIdMethod::Sha256,
        };
        let pem = list.signed_by(&self.authority.0).unwrap().pem().unwrap();
        write(self.files.path(), "revoked.pem", &pem);
    }
}

async fn connect(broker: &Broker, tls: &Tls) -> Result<Client, Error> {
    Client::builder()
        .tls(tls.clone())
        .connect(broker.address())
        .await
}

#[tokio::test]
async fn a_password_counts_before_a_certificate() {
    let company = Company::new();
    let broker = company.broker("certificate,scram").start().await.unwrap();
    create_ada(&broker, "right").await;
    let (of_bob, none) = (
        company.certificate("bob", |_| {}),
        company.authority.trusted(),
    );
    let bob = connect(&broker, &of_bob)
        .await
        .unwrap()
        .who_am_i()
        .await
        .unwrap();
    assert_eq!((&*bob.principal, bob.is_admin), ("User:bob", false));
    refusal(connect(&broker, &none).await);
    for tls in [of_bob, none] {
        let with = |password| {
            let credentials = Credentials::scram("ada", password);
            Client::builder()
                .tls(tls.clone())
                .credentials(credentials)
                .connect(broker.address())
        };
        assert_eq!(
            with("right")
                .await
                .unwrap()
                .who_am_i()
                .await
                .unwrap()
                .principal,
            "User:ada"
        );
        refusal(with("wrong").await);
    }
}

#[tokio::test]
async fn invalid_certificates_are_refused() {
    let company = Company::new();
    let broker = company.broker("certificate,scram").start().await.unwrap();
    let (certificate, key) = Authority::new("other").issue("ada", |_| {});
    for tls in [
        company.certificate("ada", |params| params.not_after = date_time_ymd(2020, 1, 1)),
        company.certificate("ada", |params| {
            params.not_before = date_time_ymd(4000, 1, 1)
        }),
        company.certificate("ada", |params| params.serial_number = Some(1.into())),
        company.authority.trusted().identity_pem(certificate, key),
    ] {
        assert_eq!(
            problem(&broker, Some(tls)).await,
            TlsProblem::CertificateRefused
        );
    }
    for name in ["*", "ANONYMOUS", "a\nb"] {
        refusal(connect(&broker, &company.certificate(name, |_| {})).await);
    }
    let later = company.certificate("ada", |params| params.serial_number = Some(2.into()));
    connect(&broker, &later).await.unwrap();
    company.revoke(2);
    eventually(async || connect(&broker, &later).await.err()).await;
}

#[tokio::test]
async fn a_login_ends_when_its_user_is_blocked_or_its_certificate_expires() {
    const THOUSAND_YEARS_MS: i64 = 1000 * 365 * 86_400_000;
    let (company, clock) = (Company::new(), Clock::default());
    let broker = company
        .broker("certificate")
        .clock(clock.clone())
        .start()
        .await
        .unwrap();
    let tls = company.certificate("ada", |params| params.not_after = date_time_ymd(2500, 1, 1));
    let client = connect(&broker, &tls).await.unwrap();
    alter_ada(&broker, Action::SetBlocked(true)).await;
    assert!(refusal(client.who_am_i().await).contains("blocked"));
    alter_ada(&broker, Action::SetBlocked(false)).await;
    round_trip(&client).await.unwrap();
    clock.set_on_ms(THOUSAND_YEARS_MS);
    assert!(refusal(client.who_am_i().await).contains("expired"));
}

#[tokio::test]
async fn trying_out_rules_does_not_open_a_cluster_that_requires_certificates() {
    let company = Company::new();
    let broker = company
        .broker("certificate,scram")
        .configure(|config| config.auth.enforce = false);
    let broker = broker.start().await.unwrap();
    assert_eq!(problem(&broker, None).await, TlsProblem::Needed);
    assert_eq!(
        problem(&broker, Some(company.authority.trusted())).await,
        TlsProblem::CertificateWanted
    );
}
