//! The addresses that a broker tells others to connect to. A wildcard is none: whoever connects to
//! it reaches their own machine.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use super::check::Check;
use super::named_listener;
use super::server::{ServerConfig, split_host_port};

/// The host and port that are set, or else the bound ones. A wildcard stands for loopback: only
/// port 0 gets here with one, for which no address can be set in advance.
pub(super) fn or_bound(set: Option<(String, u16)>, bound: SocketAddr) -> (String, u16) {
    let ip: IpAddr = match bound.ip() {
        ip if !is_wildcard(ip) => ip,
        IpAddr::V4(_) => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(_) => Ipv6Addr::LOCALHOST.into(),
    };
    set.unwrap_or_else(|| (ip.to_string(), bound.port()))
}

/// Refuses each listener that would advertise a wildcard.
pub(super) fn check(server: &ServerConfig, check: &mut Check) {
    let (client, kafka, peer) = (&server.client, &server.kafka, &server.peer);
    for (key, address, set) in [
        (
            "server.client.advertised",
            &client.address,
            &client.advertised,
        ),
        ("server.kafka.advertised", &kafka.address, &kafka.advertised),
        ("server.peer.advertised", &peer.address, &peer.advertised),
    ] {
        if let Ok(address) = address.parse()
            && let Some(problem) = problem(address, split_host_port(set))
        {
            let example = format!("broker-1.example.com:{}", address.port());
            let reason =
                format!("{problem}: set it to an address of this machine, such as {example}");
            check.wrong(key, format_args!("{set:?}"), reason);
        }
    }
    for (key, named) in [
        ("server.client.named", &client.named),
        ("server.kafka.named", &kafka.named),
    ] {
        for listener in named_listener::parse_all(named).unwrap_or_default() {
            if let Some(problem) = problem(listener.address, listener.advertised) {
                let (name, address) = (listener.name, listener.address);
                let reason = format!("{problem}: give it as {name}={address}@HOST:PORT");
                check.wrong(key, format_args!("{named:?}"), reason);
            }
        }
    }
}

fn problem(address: SocketAddr, set: Option<(String, u16)>) -> Option<String> {
    let told = match set {
        Some((host, port)) => SocketAddr::new(host.parse().ok()?, port),
        None => address,
    };
    (is_wildcard(told.ip()) && told.port() != 0)
        .then(|| format!("others would be told to connect to {told}, which is their own machine"))
}

fn is_wildcard(ip: IpAddr) -> bool {
    ip.to_canonical().is_unspecified()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Layers;

    /// The keys that are refused.
    fn refused(settings: &[(&str, &str)]) -> Vec<String> {
        let mut layers = Layers::new().flag("--set", "insecure", "true").flag(
            "--kafka-listen",
            "server.kafka.address",
            "127.0.0.1:9092",
        );
        for (key, value) in settings {
            layers = layers.flag("--set", *key, *value);
        }
        let Err(error) = layers.load() else {
            return Vec::new();
        };
        let problems = error.problems().iter();
        Vec::from_iter(problems.map(|problem| problem.key().unwrap().to_owned()))
    }

    #[test]
    fn no_listener_advertises_a_wildcard() {
        for listener in ["client", "kafka", "peer"] {
            let address = &*format!("server.{listener}.address");
            let key = &*format!("server.{listener}.advertised");
            for wildcard in ["0.0.0.0:7000", "[::]:7000"] {
                assert_eq!(refused(&[(address, wildcard)]), [key]);
                assert_eq!(refused(&[(key, wildcard)]), [key]);
                assert!(refused(&[(address, wildcard), (key, "b1:7000")]).is_empty());
            }
        }
        for key in ["server.client.named", "server.kafka.named"] {
            assert_eq!(refused(&[(key, "a=0.0.0.0:7000")]), [key]);
            assert_eq!(refused(&[(key, "a=10.0.0.1:7000@0.0.0.0:7000")]), [key]);
            assert!(refused(&[(key, "a=0.0.0.0:7000@b1:7000")]).is_empty());
        }
    }

    #[test]
    fn a_wildcard_with_any_free_port_advertises_loopback() {
        assert!(refused(&[("server.client.address", "0.0.0.0:0")]).is_empty());
        let bound = "0.0.0.0:40000".parse().unwrap();
        assert_eq!(or_bound(None, bound), ("127.0.0.1".to_owned(), 40000));
    }
}
