use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use rcgen::{
    CertificateParams, CertificateRevocationListParams, ExtendedKeyUsagePurpose, KeyIdMethod,
    RevokedCertParams, date_time_ymd,
};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_stream::StreamExt as _;
use tonic::transport::server::Connected as _;
use tower::Service as _;

use super::testing::{Authority, CertificateFolder};
use super::*;
use crate::net::{HalfOpenLimits, Listener};

fn broker(id: u32, authority: &Authority) -> Tls {
    CertificateFolder::new(id, &[&broker_name(BrokerId(id))], authority).tls()
}

/// A listener with `places` for connections, and where it listens.
async fn listen(tls: &Tls, side: Side, places: usize) -> (Listener, SocketAddr) {
    let half_open = HalfOpenLimits::of(&Config::default().server);
    let listener = Listener::new("test", places, half_open, CancellationToken::new())
        .with_tls(Some(tls.acceptor(side)))
        .bind("127.0.0.1:0".parse().unwrap())
        .await
        .unwrap();
    let address = listener.address().unwrap().unwrap();
    (listener, address)
}

/// Connects and says one byte; the error of whatever fails first.
async fn dial(tls: &Tls, id: u32, address: SocketAddr) -> std::io::Result<()> {
    let uri = format!("http://{address}").parse().unwrap();
    let mut stream = tls.dial(BrokerId(id)).call(uri).await?.into_inner();
    stream.write_all(b"x").await?;
    stream.read_exact(&mut [0]).await?;
    Ok(())
}

/// Answers the byte of the next connection, and gives what is known of the other end.
async fn answer(listener: &mut Listener) -> crate::net::ConnectionInfo {
    let mut connection = listener.next().await.unwrap().unwrap();
    let byte = connection.read_u8().await.unwrap();
    connection.write_u8(byte).await.unwrap();
    connection.flush().await.unwrap();
    connection.connect_info()
}

#[test]
fn a_certificate_speaks_for_the_brokers_it_names_in_their_only_spelling() {
    let names = [
        "broker-2",
        "broker-17",
        "broker-02",
        "broker-+3",
        "xbroker-4",
        "broker-",
        "b",
    ];
    // The issuer does not matter here, and neither does whether a resolver knows such names.
    let names: Vec<_> = names
        .iter()
        .filter(|name| !name.contains('+'))
        .copied()
        .collect();
    let (certificate, _) = Authority::new().issue(&names, |_| {});
    let certificate = CertificateDer::from_pem_slice(certificate.as_bytes()).unwrap();
    assert_eq!(brokers_named(&certificate), [BrokerId(2), BrokerId(17)]);
    assert_eq!(brokers_named(&CertificateDer::from_slice(b"nonsense")), []);
}

#[tokio::test]
async fn brokers_show_each_other_who_they_are() {
    let authority = Authority::new();
    let (one, two) = (broker(1, &authority), broker(2, &authority));
    let (mut listener, address) = listen(&one, Side::Peers, 8).await;
    let (dialled, origin) = tokio::join!(dial(&two, 1, address), answer(&mut listener));
    dialled.unwrap();
    assert!(origin.may_be(BrokerId(2)));
    assert!(!origin.may_be(BrokerId(1)), "broker 2 is not broker 1");
}

#[tokio::test]
async fn no_session_is_resumed_where_a_certificate_is_checked() {
    let authority = Authority::new();
    let (one, two) = (broker(1, &authority), broker(2, &authority));
    let (mut listener, address) = listen(&one, Side::Peers, 8).await;
    // As a broker of an older version, which would resume.
    let mut config = rustls::ClientConfig::clone(&two.current.load().dial);
    config.resumption = rustls::client::Resumption::default();
    let connector = tokio_rustls::TlsConnector::from(Arc::new(config));
    for _ in 0..2 {
        let dialling = async {
            let stream = TcpStream::connect(address).await.unwrap();
            let name = broker_name(BrokerId(1)).try_into().unwrap();
            let mut stream = connector.connect(name, stream).await.unwrap();
            stream.write_all(b"x").await.unwrap();
            stream.read_u8().await.unwrap();
            stream.get_ref().1.handshake_kind()
        };
        let (kind, _) = tokio::join!(dialling, answer(&mut listener));
        assert_ne!(kind, Some(rustls::HandshakeKind::Resumed));
    }
}

/// The error that the dialer gets if the other end is not acceptable.
async fn refused(from: &Tls, id: u32, to: &Tls) -> String {
    let (mut listener, address) = listen(to, Side::Peers, 8).await;
    tokio::select! {
        dialled = dial(from, id, address) => dialled.unwrap_err().to_string(),
        _ = listener.next() => panic!("the connection was let in"),
    }
}

#[tokio::test]
async fn a_broker_that_is_another_one_or_of_another_authority_is_not_talked_to() {
    let authority = Authority::new();
    let (one, two) = (broker(1, &authority), broker(2, &authority));
    let problem = refused(&two, 3, &one).await;
    assert!(
        problem.contains("not valid for name \"broker-3\""),
        "{problem}"
    );

    let stranger = broker(2, &Authority::new());
    let problem = refused(&stranger, 1, &one).await;
    assert!(problem.starts_with("invalid peer certificate"), "{problem}");
}

/// A list with the number `serial`, which revokes that certificate.
fn list(authority: &Authority, serial: u64) -> String {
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
    list.signed_by(&authority.0).unwrap().pem().unwrap()
}

/// A broker with revocation lists, whose certificate has its id as the serial number.
fn revoking(id: u32, authority: &Authority) -> (CertificateFolder, Tls) {
    let name = broker_name(BrokerId(id));
    let mut place = CertificateFolder::new(id, &[&name], authority);
    place.show(authority.issue(&[&name], |it| it.serial_number = Some(u64::from(id).into())));
    let files = &mut place.config.server.tls;
    files.peer_revoked = files.peer_ca.with_file_name("revoked.pem");
    place.write("revoked.pem", &list(authority, 0));
    let tls = place.tls();
    (place, tls)
}

/// Both ends of a connection to broker `id`, whose TLS is `to`.
async fn open(from: &Tls, id: u32, to: &Tls) -> (Box<dyn Stream>, Box<dyn Stream>) {
    let (mut listener, address) = listen(to, Side::Peers, 8).await;
    let dialling = async {
        let uri = format!("http://{address}").parse().unwrap();
        let mut stream = from
            .dial(BrokerId(id))
            .call(uri)
            .await
            .unwrap()
            .into_inner();
        stream.write_all(b"x").await.unwrap();
        stream
    };
    let (dialled, accepted) = tokio::join!(dialling, listener.next());
    let mut accepted = accepted.unwrap().unwrap();
    accepted.read_u8().await.unwrap();
    (Box::new(dialled), Box::new(accepted))
}

trait Stream: tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin {}

impl<T: tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin> Stream for T {}

#[tokio::test]
async fn a_revoked_broker_loses_its_connections_in_both_directions_and_gets_no_new_ones() {
    let authority = Authority::new();
    let [(place, one), (own_place, two), (_, three)] = [1, 2, 3].map(|id| revoking(id, &authority));
    let (_dialled, mut from_two) = open(&two, 1, &one).await;
    let (mut to_two, _accepted) = open(&one, 2, &two).await;
    let (mut to_three, mut at_three) = open(&one, 3, &three).await;

    place.write("revoked.pem", &list(&authority, 2));
    let reloading = async { one.reload(UnixTime::now()) };
    let (incoming, outgoing, ()) =
        tokio::join!(biased; from_two.read_u8(), to_two.read_u8(), reloading);
    for ended in [incoming, outgoing] {
        assert!(ended.unwrap_err().to_string().contains("is revoked"));
    }
    to_three.write_u8(7).await.unwrap();
    assert_eq!(at_three.read_u8().await.unwrap(), 7);
    for problem in [refused(&two, 1, &one).await, refused(&one, 2, &two).await] {
        assert!(problem.contains("Revoked"), "{problem}");
    }

    // A file that is set back lets nobody in again.
    place.write("revoked.pem", &list(&authority, 0));
    one.reload(UnixTime::now());
    assert!(refused(&two, 1, &one).await.contains("Revoked"));
    assert!(one.kept_lists()[0].contains("server.tls.peer_revoked"));
    own_place.write("revoked.pem", &list(&authority, 2));
    assert!(doubts_about_lists(&own_place.config)[0].contains("certificate of this broker"));
}

/// Connects as a non-broker, with the certificate if there is one, and reads the response.
async fn intrude(
    address: SocketAddr,
    authority: &Authority,
    shown: Option<(String, String)>,
) -> std::io::Error {
    let mut trusted = rustls::RootCertStore::empty();
    trusted.add(authority.0.der().clone()).unwrap();
    let provider = highwater_auth::tls::crypto_provider();
    let config = rustls::ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(trusted);
    let config = match shown {
        None => config.with_no_client_auth(),
        Some((certificate, key)) => {
            let certificate = CertificateDer::from_pem_slice(certificate.as_bytes()).unwrap();
            let key = rustls::pki_types::PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap();
            config
                .with_client_auth_cert(vec![certificate], key)
                .unwrap()
        }
    };
    let stream = TcpStream::connect(address).await.unwrap();
    let connector = tokio_rustls::TlsConnector::from(Arc::new(config));
    let name = "broker-1".try_into().unwrap();
    match connector.connect(name, stream).await {
        Ok(mut stream) => stream.read_u8().await.unwrap_err(),
        Err(error) => error,
    }
}

#[tokio::test]
async fn nobody_comes_in_among_brokers_without_the_certificate_of_one() {
    let authority = Authority::new();
    let (mut listener, address) = listen(&broker(1, &authority), Side::Peers, 8).await;
    let of_client = authority.issue(&["client-2"], |_| {});
    for (shown, expected) in [(None, "CertificateRequired"), (Some(of_client), "")] {
        let error = tokio::select! {
            error = intrude(address, &authority, shown) => error.to_string(),
            _ = listener.next() => panic!("the connection was let in"),
        };
        assert!(error.contains(expected), "{error}");
    }
}

#[tokio::test]
async fn an_expired_certificate_is_not_taken() {
    let authority = Authority::new();
    let place = CertificateFolder::new(1, &["broker-1"], &authority);
    place.show(authority.issue(&["broker-1"], |params| {
        params.not_after = date_time_ymd(2020, 1, 1);
    }));
    // It was good when this broker started.
    let then = UnixTime::since_unix_epoch(Duration::from_secs(1_500_000_000));
    let tls = Tls::of(&place.config, then).unwrap().unwrap();
    let problem = refused(&broker(2, &authority), 1, &tls).await;
    assert!(problem.contains("certificate expired"), "{problem}");
}

/// What is wrong with the certificate after a change of it, at a start and in a check of the
/// configuration.
fn judged(change: impl FnOnce(&mut CertificateParams)) -> (Option<Problem>, Problem) {
    let authority = Authority::new();
    let place = CertificateFolder::new(1, &["broker-1"], &authority);
    place.show(authority.issue(&["broker-1"], change));
    let started = Tls::of(&place.config, UnixTime::now());
    let (is_error, checked) = match check(&place.config) {
        Ok(doubt) => (false, doubt.unwrap()),
        Err(error) => (true, error),
    };
    assert_eq!(checked.key, "server.tls.certificate");
    assert_eq!(started.is_err(), is_error, "{checked}");
    (started.err().map(|error| error.problem), checked.problem)
}

#[test]
fn a_certificate_that_other_brokers_would_refuse_is_found_before_they_do() {
    for (has, lacks) in [
        (ExtendedKeyUsagePurpose::ServerAuth, "clientAuth"),
        (ExtendedKeyUsagePurpose::ClientAuth, "serverAuth"),
    ] {
        let (started, checked) = judged(|params| params.extended_key_usages = vec![has]);
        assert!(matches!(started, Some(Problem::OtherUsage(_))));
        let told = checked.to_string();
        assert!(told.contains(&format!("({lacks})")), "{told}");
    }
    let (started, checked) = judged(|params| params.not_after = date_time_ymd(2020, 1, 1));
    assert!(matches!(started, Some(Problem::Expired { .. })));
    assert!(checked.to_string().starts_with("it expired "), "{checked}");

    // The clock may be corrected, and others may trust an authority that this broker does not.
    let (started, checked) = judged(|params| params.not_before = date_time_ymd(4000, 1, 1));
    assert!(started.is_none() && matches!(checked, Problem::NotValidYet { .. }));
    let place = CertificateFolder::new(1, &["broker-1"], &Authority::new());
    place.write("ca.pem", &Authority::new().0.pem());
    place.tls();
    let checked = check(&place.config).unwrap().unwrap().problem;
    assert!(matches!(checked, Problem::Untrusted(_)), "{checked}");
}

#[test]
fn a_renewed_certificate_that_others_would_refuse_leaves_the_old_one_in_force() {
    let authority = Authority::new();
    let place = CertificateFolder::new(1, &["broker-1"], &authority);
    let tls = place.tls();
    let first = tls.certificate_end();
    let renew = |change: &dyn Fn(&mut CertificateParams)| {
        place.show(authority.issue(&["broker-1"], change));
        tls.take_up(Part::Own, UnixTime::now())
    };
    let server_only = vec![ExtendedKeyUsagePurpose::ServerAuth];
    let refused = renew(&|params| params.extended_key_usages.clone_from(&server_only));
    let refused = refused.unwrap_err().problem;
    assert!(matches!(refused, Problem::OtherUsage(Usage::Client)));
    let refused = renew(&|params| params.not_after = date_time_ymd(2020, 1, 1));
    let refused = refused.unwrap_err().problem;
    assert!(matches!(refused, Problem::Expired { .. }), "{refused}");
    assert_eq!(tls.certificate_end(), first);

    renew(&|params| params.not_after = date_time_ymd(3000, 1, 1)).unwrap();
    assert_eq!(tls.certificate_end(), Some(32_503_680_000));
}

#[test]
fn a_renewed_certificate_must_keep_the_advertised_host() {
    let authority = Authority::new();
    let mut place = CertificateFolder::new(1, &["broker-1", "one.example"], &authority);
    place.config.server.client.advertised = "one.example:7410".to_owned();
    let tls = place.tls();
    place.show(authority.issue(&["broker-1", "other.example"], |_| {}));
    let refused = tls.take_up(Part::Own, UnixTime::now()).unwrap_err();
    assert!(matches!(refused.problem, Problem::LostHost(_)), "{refused}");
}

#[test]
fn a_chain_ends_with_the_next_of_its_certificates() {
    let chain = [4000, 3000, 2020].map(|year| {
        let (pem, _) = Authority::new().issue(&[], |it| it.not_after = date_time_ymd(year, 1, 1));
        CertificateDer::from_pem_slice(pem.as_bytes()).unwrap()
    });
    let end = validity::end_of(&chain, UnixTime::now());
    assert_eq!(end, Some(32_503_680_000));
}

#[test]
fn a_certificate_for_clients_only_never_keeps_a_broker_from_starting() {
    let authority = Authority::new();
    let mut place = CertificateFolder::new(1, &["b.example.com"], &authority);
    place.config.server.peer.tls = false;
    assert!(check(&place.config).unwrap().is_none());
    place.show(authority.issue(&["b.example.com"], |params| {
        params.not_after = date_time_ymd(2020, 1, 1);
    }));
    place.tls();
    let told = check(&place.config).unwrap().unwrap();
    assert!(matches!(told.problem, Problem::Expired { .. }), "{told}");
}

#[test]
fn a_certificate_of_an_authority_is_used_for_clients_with_a_warning_that_names_the_cure() {
    let authority = Authority::new();
    let mut place = CertificateFolder::new(1, &["b.example.com"], &authority);
    place.config.server.peer.tls = false;
    let tls = place.tls();
    place.show(authority.issue(&["b.example.com"], |params| {
        params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    }));
    let told = check(&place.config).unwrap().unwrap().to_string();
    assert!(told.contains("CA:FALSE"), "{told}");
    tls.take_up(Part::Own, UnixTime::now()).unwrap();
}

#[test]
fn spans_of_time_are_told_in_their_largest_unit() {
    let told = [1, 59, 60, 7_200, 86_399, 86_400, 1_000_000];
    let told = told.map(|seconds| Age(Duration::from_secs(seconds)).to_string());
    let expected = [
        "1 second",
        "59 seconds",
        "1 minute",
        "2 hours",
        "23 hours",
        "1 day",
        "11 days",
    ];
    assert_eq!(told, expected);
}

#[tokio::test]
async fn a_silent_client_loses_its_place_after_the_time_for_a_handshake() {
    let authority = Authority::new();
    let mut place = CertificateFolder::new(1, &["broker-1"], &authority);
    place.config.server.tls.handshake_timeout_ms = 10;
    let (mut listener, address) = listen(&place.tls(), Side::Clients, 1).await;
    let mut silent = TcpStream::connect(address).await.unwrap();
    let mut byte = [0];
    tokio::select! {
        read = silent.read(&mut byte) => assert_eq!(read.unwrap(), 0, "the broker says nothing"),
        _ = listener.next() => panic!("there was no handshake"),
    }
    assert_eq!(listener.connections().open(), 0);
}

#[tokio::test]
async fn a_client_that_begins_without_tls_is_told_so_in_its_own_protocol() {
    let tls = broker(1, &Authority::new());
    for (side, words, answer) in [
        (
            Side::Clients,
            // Settings and the beginning of a request follow the preface.
            "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0\0\0\x01\x01\x05\0\0\0\x01",
            b"\0\0\0\x04\0" as &[u8],
        ),
        (
            Side::Probes,
            "GET /livez HTTP/1.1\r\n\r\n",
            b"HTTP/1.1 400 ",
        ),
    ] {
        let (mut listener, address) = listen(&tls, side, 1).await;
        let mut client = TcpStream::connect(address).await.unwrap();
        client.write_all(words.as_bytes()).await.unwrap();
        let mut told = Vec::new();
        tokio::select! {
            read = client.read_to_end(&mut told) => drop(read.unwrap()),
            _ = listener.next() => panic!("there was no handshake"),
        }
        assert!(told.starts_with(answer), "{told:?}");
        let told = String::from_utf8_lossy(&told);
        assert!(told.contains(highwater_proto::TLS_ONLY), "{told}");
    }
}

#[tokio::test]
async fn changed_files_are_used_for_the_next_connections_and_bad_ones_are_not() {
    let authority = Authority::new();
    let place = CertificateFolder::new(1, &["broker-1", "before"], &authority);
    let (tls, stop) = (place.tls(), CancellationToken::new());
    let watching = tokio::spawn(tls.clone().watch(stop.clone()));
    let first = tls.acceptor(Side::Clients).config();

    // Certificate and key are replaced one after the other: in between they do not fit together.
    let (certificate, key) = authority.issue(&["broker-1", "after"], |_| {});
    place.write("broker.pem", &certificate);
    let problem = tls.take_up(Part::Own, UnixTime::now()).unwrap_err().problem;
    assert!(matches!(problem, Problem::OtherKey), "{problem}");
    assert!(Arc::ptr_eq(&first, &tls.acceptor(Side::Clients).config()));

    place.write("broker.key", &key);
    let changed = async {
        while Arc::ptr_eq(&first, &tls.acceptor(Side::Clients).config()) {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(10), changed)
        .await
        .unwrap();
    stop.cancel();
    watching.await.unwrap();

    let two = broker(2, &authority);
    let (mut listener, address) = listen(&tls, Side::Peers, 1).await;
    let (dialled, _) = tokio::join!(dial(&two, 1, address), answer(&mut listener));
    dialled.unwrap();
}

#[test]
fn what_is_wrong_with_a_file_is_said_with_its_key_and_path() {
    let authority = Authority::new();
    let place = |spoil: &dyn Fn(&mut CertificateFolder)| {
        let mut place = CertificateFolder::new(1, &["broker-1"], &authority);
        spoil(&mut place);
        place.problem()
    };
    assert_eq!(
        place(&|place| place.config.server.tls.key = Path::new("/nowhere").into()),
        "server.tls.key names /nowhere: it cannot be read: No such file or directory (os error 2)"
    );
    assert_eq!(
        place(&|place| place.write("broker.pem", "")),
        "server.tls.certificate names DIR/broker.pem: it contains no certificate"
    );
    assert_eq!(
        place(&|place| place.write("broker.key", "what is this?")),
        "server.tls.key names DIR/broker.key: it contains no private key"
    );
    assert_eq!(
        place(&|place| place.write("ca.pem", "")),
        "server.tls.peer_ca names DIR/ca.pem: it contains no certificate"
    );
    assert_eq!(
        place(&|place| place.write("broker.pem", &authority.issue(&["broker-1"], |_| {}).0)),
        "server.tls.certificate names DIR/broker.pem: it does not belong to the key that \
         server.tls.key names"
    );
    assert_eq!(
        place(&|place| place.show(authority.issue(&["broker-2", "b.example.com"], |_| {}))),
        "server.tls.certificate names DIR/broker.pem: other brokers accept only a certificate for \
         the name broker-1, and this one is for broker-2, b.example.com"
    );
}

#[test]
fn a_cause_is_told_once() {
    let place = CertificateFolder::new(1, &["broker-1"], &Authority::new());
    place.write("broker.pem", "");
    let told = format!(
        "{:#}",
        anyhow::Error::from(check(&place.config).unwrap_err())
    );
    assert_eq!(told.matches("no certificate").count(), 1, "{told}");
}

#[test]
fn without_a_listener_that_wants_it_no_file_is_read() {
    let mut config = Config::default();
    config.server.tls.certificate = PathBuf::from("/nowhere");
    assert!(Tls::of(&config, UnixTime::now()).unwrap().is_none());
    assert!(check(&config).unwrap().is_none());
}
