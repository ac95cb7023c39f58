//! The directory of a cluster of several brokers: a subdirectory for each, and their peer
//! addresses.

use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4, TcpListener};
use std::path::{Path, PathBuf};

use super::CANNOT_START;
use highwater_commands::failure::Failure;

/// Holds the addresses by which the brokers found each other last. If another program listens at
/// one of them, it is replaced.
const SEEDS: &str = "seeds";
/// Any free port of this machine.
const ANY: SocketAddr = SocketAddr::V4(SocketAddrV4::new(Ipv4Addr::LOCALHOST, 0));
/// The entry that marks a single broker's directory.
const OF_ONE_BROKER: &str = "identity";

/// Where the brokers of a cluster listen for each other, in the order of their numbers. The ports
/// are taken already.
#[derive(Debug)]
pub(super) struct Seeds(Vec<(SocketAddr, TcpListener)>);

impl Seeds {
    /// Free ports of this machine for `count` brokers.
    pub(super) fn free(count: u32) -> Result<Self, Failure> {
        let listening = (0..count).map(|_| listen_at(ANY));
        listening.collect::<Result<_, _>>().map(Self)
    }

    /// Those of the cluster in `directory`, or free ones, which it keeps from then on.
    ///
    /// # Errors
    /// When the directory belongs to another number of brokers.
    pub(super) fn of(directory: &Path, count: u32) -> Result<Self, Failure> {
        if directory.join(OF_ONE_BROKER).exists() {
            return Err(other_count(directory, 1, count));
        }
        let path = directory.join(SEEDS);
        let cannot = |error: std::io::Error| {
            Failure::new(CANNOT_START, format!("{}: {error}", path.display()))
        };
        let known = match std::fs::read_to_string(&path) {
            Ok(text) => Some(parse(&text).ok_or_else(|| {
                let why = format!("{} does not hold addresses of brokers", path.display());
                Failure::new(CANNOT_START, why)
            })?),
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(error) => return Err(cannot(error)),
        };
        let seeds = match &known {
            Some(addresses) => Self::at(directory, addresses, count)?,
            None => Self::free(count)?,
        };
        if known.is_none_or(|known| !known.iter().eq(seeds.0.iter().map(|(address, _)| address))) {
            std::fs::create_dir_all(directory).map_err(cannot)?;
            std::fs::write(&path, format!("{}\n", seeds.text())).map_err(cannot)?;
        }
        Ok(seeds)
    }

    fn at(directory: &Path, addresses: &[SocketAddr], count: u32) -> Result<Self, Failure> {
        let known = u32::try_from(addresses.len()).unwrap_or(u32::MAX);
        if known != count {
            return Err(other_count(directory, known, count));
        }
        let listening = addresses
            .iter()
            .map(|address| listen_at(*address).or_else(|_| listen_at(ANY)));
        listening.collect::<Result<_, _>>().map(Self)
    }

    /// As the brokers are given it: `1@HOST:PORT,2@HOST:PORT`.
    pub(super) fn text(&self) -> String {
        let seeds = (1..).zip(&self.0);
        let seeds: Vec<_> = seeds
            .map(|(number, (address, _)): (u32, _)| format!("{number}@{address}"))
            .collect();
        seeds.join(",")
    }

    /// The numbers of the brokers, from 1, with their listeners.
    pub(super) fn numbered(self) -> impl Iterator<Item = (u32, TcpListener)> {
        (1..).zip(self.0.into_iter().map(|(_, listener)| listener))
    }
}

fn listen_at(address: SocketAddr) -> Result<(SocketAddr, TcpListener), Failure> {
    let listening = TcpListener::bind(address).and_then(|listener| {
        let address = listener.local_addr()?;
        Ok((address, listener))
    });
    listening
        .map_err(|error| Failure::new(CANNOT_START, format!("cannot listen at {address}: {error}")))
}

fn parse(text: &str) -> Option<Vec<SocketAddr>> {
    let seeds = text.trim().split(',').zip(1_u32..);
    let addresses = seeds.map(|(seed, number)| {
        let (id, address) = seed.split_once('@')?;
        (id.parse() == Ok(number)).then(|| address.parse().ok())?
    });
    addresses.collect()
}

/// The directory of one of several brokers.
pub(super) fn of_broker(directory: &Path, number: u32) -> PathBuf {
    directory.join(number.to_string())
}

/// Refuses a directory that several brokers have written to.
///
/// # Errors
/// When they have.
pub(super) fn check_for_one(directory: &Path) -> Result<(), Failure> {
    let Ok(text) = std::fs::read_to_string(directory.join(SEEDS)) else {
        return Ok(());
    };
    match parse(&text) {
        Some(seeds) => {
            let known = u32::try_from(seeds.len()).unwrap_or(u32::MAX);
            Err(other_count(directory, known, 1))
        }
        None => Ok(()),
    }
}

fn other_count(directory: &Path, known: u32, wanted: u32) -> Failure {
    let holds = match known {
        1 => "the data of a single broker".to_owned(),
        known => format!("the data of {known} brokers"),
    };
    let why = format!("{} holds {holds}, not of {wanted}", directory.display());
    Failure::new(CANNOT_START, why)
        .remedy(format!("start the same number of brokers: -n {known}"))
        .remedy("or keep the data elsewhere: --data-dir DIR, or --ephemeral")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_addresses_of_a_cluster_stay_unless_somebody_else_has_one() {
        let folder = tempfile::tempdir().unwrap();
        let directory = folder.path().join("data");
        let seeds = Seeds::of(&directory, 3).unwrap();
        let first = seeds.text();
        let addresses = parse(&first).unwrap();
        assert_eq!(addresses.len(), 3);
        let mut listeners = seeds.numbered();
        let (_, taken) = listeners.next().unwrap();
        drop(listeners);
        let second = Seeds::of(&directory, 3).unwrap().text();
        let moved = parse(&second).unwrap();
        assert_ne!(moved[0], addresses[0]);
        assert_eq!(moved[1..], addresses[1..]);
        drop(taken);
        assert_eq!(Seeds::of(&directory, 3).unwrap().text(), second);
    }

    #[test]
    fn a_directory_of_another_number_of_brokers_is_refused_with_its_own() {
        let folder = tempfile::tempdir().unwrap();
        Seeds::of(folder.path(), 3).unwrap();
        for failure in [
            Seeds::of(folder.path(), 2).unwrap_err(),
            check_for_one(folder.path()).unwrap_err(),
        ] {
            assert!(failure.to_string().contains("-n 3"), "{failure}");
        }
        let folder = tempfile::tempdir().unwrap();
        assert!(check_for_one(folder.path()).is_ok());
        std::fs::write(folder.path().join(OF_ONE_BROKER), "").unwrap();
        let failure = Seeds::of(folder.path(), 3).unwrap_err();
        assert!(failure.to_string().contains("-n 1"), "{failure}");
    }

    #[test]
    fn what_names_no_brokers_is_none() {
        for text in ["", "1@x", "2@127.0.0.1:1", "1@127.0.0.1:1,3@127.0.0.1:2"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
