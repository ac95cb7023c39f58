//! Certificate revocation lists (RFC 5280, section 5), of version 1 and 2.
//!
//! A list counts for a certificate if the key that issued the certificate has signed it. Of those,
//! the newest counts. An authority needs no list; if the file has some in its name and it signed
//! none of them, its certificates cannot be judged and are refused. A list whose next update is
//! overdue still counts, and so does one that a changed file drops or sets back.
//!
//! Left out: delta lists and indirect lists. A file with one is refused.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rustls::pki_types::CertificateDer;
use webpki::VerifiedPath;
use x509_parser::extensions::ParsedExtension;
use x509_parser::num_bigint::BigUint;
use x509_parser::prelude::FromDer as _;
use x509_parser::revocation_list::CertificateRevocationList;
use x509_parser::x509::SubjectPublicKeyInfo;

use crate::certificate::write_name;
use crate::tls::{self, Form, pem};

/// The extension that marks a delta list.
const DELTA: &str = "2.5.29.27";

/// The revocation lists of a file.
#[derive(Debug, Default)]
pub struct RevocationLists {
    of_file: Vec<Arc<List>>,
    /// Lists of earlier files that none of this file follows.
    kept: Vec<Arc<List>>,
}

/// Why a file of revocation lists cannot be used. Lists are counted from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// It has no lists.
    #[error(transparent)]
    File(#[from] tls::Error),
    /// A list cannot be parsed.
    #[error("its revocation list {0} is corrupt: get it again from the CA")]
    Damaged(usize),
    /// A list has a meaning that is not understood.
    #[error(
        "its revocation list {0} is a delta list, an indirect list or has an unknown critical \
         extension: use the complete list of each CA"
    )]
    Unsupported(usize),
}

/// Why the lists do not let a certificate pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// It or one of its issuers is revoked.
    Revoked,
    /// It cannot be judged: no list in the name of its issuer has that issuer's signature.
    Unknown,
}

/// A list that its authority should have replaced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Overdue {
    /// The name of the authority.
    pub issuer: String,
    /// When the next list was due, in seconds since the Unix epoch.
    pub next_update: i64,
}

/// What the lists need to know of a trusted authority.
struct Authority {
    name: Vec<u8>,
    key: Vec<u8>,
}

#[derive(Debug)]
struct List {
    der: Vec<u8>,
    issuer: Vec<u8>,
    issuer_name: String,
    /// The issuing distribution point. An authority may divide its certificates among lists.
    scope: Vec<u8>,
    number: Option<BigUint>,
    this_update: i64,
    next_update: Option<i64>,
    serials: HashSet<BigUint>,
    /// Whether a key has signed it, for each key that was asked about. Only the keys of verified
    /// issuers get here, and a long list is hashed once for each.
    signers: Mutex<HashMap<Vec<u8>, bool>>,
}

impl RevocationLists {
    /// Reads the content of a file: lists in PEM or in DER, one after the other.
    ///
    /// # Errors
    /// Any list that cannot be used.
    pub fn parse(content: &[u8]) -> Result<Self, Error> {
        let mut lists = Vec::new();
        for item in pem::items(content, Form::RevocationList)? {
            let mut rest = item.as_slice();
            loop {
                let place = lists.len() + 1;
                let parsed = CertificateRevocationList::from_der(rest);
                let (after, list) = parsed.map_err(|_| Error::Damaged(place))?;
                lists.push(Arc::new(List::new(&list).ok_or(Error::Unsupported(place))?));
                rest = after;
                if rest.trim_ascii().is_empty() {
                    break;
                }
            }
        }
        Ok(Self {
            of_file: lists,
            kept: Vec::new(),
        })
    }

    /// Keeps the lists of `previous` that the file drops or sets back. That includes those of
    /// unknown authorities, which may be intermediate ones that only clients present.
    pub fn keep(&mut self, previous: &Self, trusted: &[CertificateDer<'_>]) {
        let trusted = Authority::all(trusted);
        for old in previous.all() {
            let namesakes = Vec::from_iter(trusted.iter().filter(|one| one.name == old.issuer));
            let is_of_trusted = namesakes.iter().any(|one| old.is_signed_by(&one.key));
            let keys = old.known_signers();
            // Keeping this one would only lock out the clients of the authority that it names.
            let is_of_other_key = !namesakes.is_empty() && !is_of_trusted && keys.is_empty();
            let is_followed = self
                .of_file
                .iter()
                .any(|new| new.follows(old) && keys.iter().all(|key| new.is_signed_by(key)));
            if !is_of_other_key && !is_followed {
                self.kept.push(Arc::clone(old));
            }
        }
    }

    /// Forgets which issuers have signed the lists, for when other authorities are trusted.
    pub fn forget_signers(&self) {
        for list in self.all() {
            list.signers().clear();
        }
    }

    /// The names in the lists that are kept.
    pub fn kept(&self) -> BTreeSet<&str> {
        self.kept.iter().map(|list| &*list.issuer_name).collect()
    }

    /// Those of them that are known to count: a trusted authority has signed the list, or an
    /// intermediate one that a client has presented.
    pub fn kept_in_force(&self) -> BTreeSet<&str> {
        let lists = self.kept.iter().filter(|list| list.has_known_signer());
        lists.map(|list| &*list.issuer_name).collect()
    }

    /// The trusted authorities that have signed none of the lists in their name. Their certificates
    /// are refused.
    pub fn unverified(&self, trusted: &[CertificateDer<'_>]) -> BTreeSet<String> {
        let name_if_unverified = |authority: &Authority| {
            let lists = Vec::from_iter(self.all().filter(|list| list.issuer == authority.name));
            let is_verified = lists.iter().any(|list| list.is_signed_by(&authority.key));
            let first = lists.first().filter(|_| !is_verified)?;
            Some(first.issuer_name.clone())
        };
        let trusted = Authority::all(trusted);
        trusted.iter().filter_map(name_if_unverified).collect()
    }

    /// The names in the lists if none is that of a trusted authority, and otherwise nothing.
    pub fn unrelated(&self, trusted: &[CertificateDer<'_>]) -> BTreeSet<String> {
        if trusted.iter().any(|one| self.has_list_of(one)) {
            return BTreeSet::new();
        }
        self.all().map(|list| list.issuer_name.clone()).collect()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.all().next().is_none()
    }

    /// Checks each certificate of a path below its trusted authority.
    ///
    /// # Errors
    /// One is revoked, or cannot be judged.
    pub fn check(&self, path: &VerifiedPath<'_>) -> Result<(), Refusal> {
        let mut certificate = path.end_entity().der();
        for issuer in path.intermediate_certificates() {
            self.check_one(&certificate, &issuer.subject_public_key_info())?;
            certificate = issuer.der();
        }
        self.check_one(&certificate, &webpki::spki_for_anchor(path.anchor()))
    }

    /// Leaves out the authorities that another one of them has issued and revoked, and all below
    /// them. A file often holds a whole chain, and a path ends at the first one that is trusted.
    pub fn unrevoked<'a>(&self, authorities: &[CertificateDer<'a>]) -> Vec<CertificateDer<'a>> {
        let is_revoked_by = |certificate: &CertificateDer<'_>, other: &CertificateDer<'_>| {
            let key =
                webpki::anchor_from_trusted_cert(other).map(|it| webpki::spki_for_anchor(&it));
            key.is_ok_and(|key| self.check_one(certificate, &key) == Err(Refusal::Revoked))
        };
        let issuers = Vec::from_iter(authorities.iter().filter(|other| self.has_list_of(other)));
        let is_revoked = |certificate: &CertificateDer<'_>| {
            let mut others = issuers
                .iter()
                .filter(|other| other.as_ref() != certificate.as_ref());
            others.any(|other| is_revoked_by(certificate, other))
        };
        let (mut dropped, mut kept): (Vec<_>, Vec<_>) =
            authorities.iter().cloned().partition(|one| is_revoked(one));
        while let Some(issuer) = dropped.pop() {
            // The same key may be trusted through another certificate.
            let is_orphan = |one: &CertificateDer<'_>| {
                has_issued(&issuer, one) && !kept.iter().any(|other| has_issued(other, one))
            };
            let (orphans, rest): (Vec<_>, _) = kept.iter().cloned().partition(|it| is_orphan(it));
            dropped.extend(orphans);
            kept = rest;
        }
        kept
    }

    /// The lists that count and whose next update is before `now`, in seconds since the Unix epoch.
    pub fn overdue(&self, now: i64) -> Vec<Overdue> {
        let kept = self.kept.iter().filter(|list| list.has_known_signer());
        let all = Vec::from_iter(self.of_file.iter().chain(kept));
        let overdue = newest(&all).filter_map(|list| {
            Some(Overdue {
                next_update: list.next_update.filter(|due| *due < now)?,
                issuer: list.issuer_name.clone(),
            })
        });
        overdue.collect()
    }

    fn all(&self) -> impl Iterator<Item = &Arc<List>> {
        self.of_file.iter().chain(&self.kept)
    }

    fn has_list_of(&self, authority: &[u8]) -> bool {
        x509_parser::parse_x509_certificate(authority).is_ok_and(|(_, parsed)| {
            let name = parsed.subject().as_raw();
            self.all().any(|list| list.issuer == name)
        })
    }

    fn check_one(&self, certificate: &[u8], issuer_key: &[u8]) -> Result<(), Refusal> {
        let parsed = x509_parser::parse_x509_certificate(certificate);
        let (_, certificate) = parsed.map_err(|_| Refusal::Unknown)?;
        let issuer = certificate.issuer().as_raw();
        let mut lists = Vec::from_iter(self.all().filter(|list| list.issuer == issuer));
        if lists.is_empty() {
            return Ok(());
        }
        lists.retain(|list| list.is_signed_by(issuer_key));
        if lists.is_empty() {
            return Err(Refusal::Unknown);
        }
        if newest(&lists).any(|list| list.serials.contains(&certificate.serial)) {
            return Err(Refusal::Revoked);
        }
        Ok(())
    }
}

fn has_issued(issuer: &[u8], certificate: &[u8]) -> bool {
    let parsed = [issuer, certificate].map(x509_parser::parse_x509_certificate);
    let [Ok((_, issuer)), Ok((_, certificate))] = parsed else {
        return false;
    };
    certificate.issuer().as_raw() == issuer.subject().as_raw()
        && (certificate.verify_signature(Some(issuer.public_key()))).is_ok()
}

/// The lists that no other one replaces.
fn newest<'a>(lists: &'a [&'a Arc<List>]) -> impl Iterator<Item = &'a Arc<List>> {
    let is_newest = |list: &&Arc<List>| !lists.iter().any(|other| other.replaces(list));
    lists.iter().copied().filter(is_newest)
}

impl Authority {
    fn all(certificates: &[CertificateDer<'_>]) -> Vec<Self> {
        let of = |certificate: &CertificateDer<'_>| {
            let (_, parsed) = x509_parser::parse_x509_certificate(certificate).ok()?;
            Some(Self {
                name: parsed.subject().as_raw().to_vec(),
                key: parsed.public_key().raw.to_vec(),
            })
        };
        certificates.iter().filter_map(of).collect()
    }
}

impl List {
    /// `None` if it is not a complete list of its issuer's own certificates.
    fn new(list: &CertificateRevocationList<'_>) -> Option<Self> {
        let mut scope = Vec::new();
        for extension in list.extensions() {
            match extension.parsed_extension() {
                ParsedExtension::IssuingDistributionPoint(point) if point.indirect_crl => {
                    return None;
                }
                ParsedExtension::IssuingDistributionPoint(_) => scope = extension.value.to_vec(),
                ParsedExtension::CRLNumber(_) | ParsedExtension::AuthorityKeyIdentifier(_) => {}
                _ if extension.critical || extension.oid.to_id_string() == DELTA => return None,
                _ => {}
            }
        }
        let revoked = list.iter_revoked_certificates();
        Some(Self {
            der: list.as_raw().to_vec(),
            issuer: list.issuer().as_raw().to_vec(),
            issuer_name: write_name(list.issuer()),
            scope,
            number: list.crl_number().cloned(),
            this_update: list.last_update().timestamp(),
            next_update: list.next_update().map(|time| time.timestamp()),
            serials: revoked.map(|entry| entry.serial().clone()).collect(),
            signers: Mutex::default(),
        })
    }

    /// Where number and time disagree, or neither tells the lists apart, both count.
    fn replaces(&self, other: &Self) -> bool {
        let by_time = self.this_update.cmp(&other.this_update);
        let is_newer = match (&self.number, &other.number) {
            (Some(own), Some(other)) if own != other => own > other && by_time.is_ge(),
            _ => by_time.is_gt(),
        };
        is_newer && self.issuer == other.issuer && self.scope == other.scope
    }

    /// Whether it is newer than `old`, or is not older and revokes all that `old` does.
    fn follows(&self, old: &Self) -> bool {
        let is_as_good = || !old.replaces(self) && self.serials.is_superset(&old.serials);
        self.replaces(old) || (self.issuer == old.issuer && is_as_good())
    }

    fn signers(&self) -> MutexGuard<'_, HashMap<Vec<u8>, bool>> {
        self.signers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn known_signers(&self) -> Vec<Vec<u8>> {
        let signers = self.signers();
        let signed = signers.iter().filter(|(_, has_signed)| **has_signed);
        signed.map(|(key, _)| key.clone()).collect()
    }

    fn has_known_signer(&self) -> bool {
        !self.known_signers().is_empty()
    }

    fn is_signed_by(&self, key: &[u8]) -> bool {
        let verify = || {
            let (_, list) = CertificateRevocationList::from_der(&self.der).ok()?;
            let (_, key) = SubjectPublicKeyInfo::from_der(key).ok()?;
            list.verify_signature(&key).ok()
        };
        let mut signers = self.signers();
        let known = signers.entry(key.to_vec());
        *known.or_insert_with(|| verify().is_some())
    }
}

#[cfg(test)]
mod tests {
    use rustls::pki_types::UnixTime;
    use webpki::{EndEntityCert, KeyUsage};

    use super::*;
    use crate::tls::certificates;
    use crate::tls::tests::{der, sample, utf_16};

    /// What a file says about `leaf`, which `intermediate` issued, which `root` issued.
    fn judge(content: impl AsRef<[u8]>) -> Result<(), Refusal> {
        judge_by(&RevocationLists::parse(content.as_ref()).unwrap())
    }

    fn judge_by(lists: &RevocationLists) -> Result<(), Refusal> {
        let [leaf, intermediate, root] =
            ["leaf", "intermediate", "root"].map(|name| certificates(sample(name).as_bytes()));
        let [leaf, intermediate, root] = [leaf, intermediate, root].map(Result::unwrap);
        let anchors = [webpki::anchor_from_trusted_cert(&root[0]).unwrap()];
        let leaf = EndEntityCert::try_from(&leaf[0]).unwrap();
        let now = UnixTime::since_unix_epoch(std::time::Duration::from_secs(4_000_000_000));
        let (algorithms, usage) = (webpki::ALL_VERIFICATION_ALGS, KeyUsage::client_auth());
        let path =
            leaf.verify_for_usage(algorithms, &anchors, &intermediate, now, usage, None, None);
        lists.check(&path.unwrap())
    }

    fn joined(names: &[&str]) -> String {
        names.iter().map(|name| sample(name)).collect()
    }

    fn parsed(names: &[&str]) -> RevocationLists {
        RevocationLists::parse(joined(names).as_bytes()).unwrap()
    }

    fn trusting(name: &str) -> Vec<CertificateDer<'static>> {
        certificates(sample(name).as_bytes()).unwrap()
    }

    #[test]
    fn a_list_that_a_file_drops_or_sets_back_is_kept() {
        for (next, is_kept) in [
            (&["list-1-empty"][..], true),
            (&["list-9-other-key"], true),
            (&["list-1-empty", "list-9-other-key"], true),
            (&["list-9-other-scope"], true),
            (&["list-2-leaf"], false),
            (&["list-3-empty"], false),
            (&["list-version-1-leaf"], false),
        ] {
            let mut lists = parsed(next);
            lists.keep(&parsed(&["list-2-leaf"]), &trusting("intermediate"));
            assert_eq!(!lists.kept_in_force().is_empty(), is_kept, "{next:?}");
            let verdict = judge_by(&lists);
            assert!(!is_kept || verdict == Err(Refusal::Revoked), "{next:?}");
        }
    }

    #[test]
    fn the_list_of_an_intermediate_that_only_clients_present_is_kept() {
        let mut lists = parsed(&["list-1-empty"]);
        lists.keep(&parsed(&["list-2-leaf"]), &trusting("root"));
        assert!(lists.kept_in_force().is_empty());
        assert_eq!(judge_by(&lists), Err(Refusal::Revoked));
        assert_eq!(Vec::from_iter(lists.kept_in_force()), ["CN=intermediate"]);
    }

    #[test]
    fn lists_that_fit_no_trusted_authority_are_named() {
        let (root, intermediate) = (trusting("root"), trusting("intermediate"));
        let name = BTreeSet::from(["CN=intermediate".to_owned()]);
        let (right, wrong) = (parsed(&["list-2-leaf"]), parsed(&["list-9-other-key"]));
        assert_eq!(wrong.unverified(&intermediate), name);
        assert!(right.unverified(&intermediate).is_empty());
        assert_eq!(right.unrelated(&root), name);
        assert!(right.unrelated(&intermediate).is_empty());
    }

    #[test]
    fn the_newest_list_of_each_issuer_counts_wherever_it_stands() {
        const REVOKED: Result<(), Refusal> = Err(Refusal::Revoked);
        for (names, verdict) in [
            (&["list-1-empty"][..], Ok(())),
            (&["list-2-leaf"], REVOKED),
            (&["list-1-empty", "list-2-leaf"], REVOKED),
            (&["list-2-leaf", "list-3-empty"], Ok(())),
            (&["list-version-1-leaf"], REVOKED),
            (&["list-1-empty", "list-version-1-leaf"], REVOKED),
            (&["list-3-empty", "list-of-root-intermediate"], REVOKED),
            (&["list-2-leaf", "list-9-other-scope"], REVOKED),
            (&["list-2-leaf", "list-9-other-key"], REVOKED),
            (&["list-1-empty", "list-9-other-key"], Ok(())),
            (&["list-9-other-key"], Err(Refusal::Unknown)),
        ] {
            assert_eq!(judge(joined(names)), verdict, "{names:?}");
            let reversed = Vec::from_iter(names.iter().rev().copied());
            assert_eq!(judge(joined(&reversed)), verdict, "{reversed:?}");
        }
    }

    #[test]
    fn a_trusted_authority_that_its_issuer_revokes_is_left_out() {
        let both = certificates(joined(&["intermediate", "root"]).as_bytes()).unwrap();
        for (list, left) in [
            ("list-of-root-intermediate", &both[1..]),
            ("list-2-leaf", &both[..]),
        ] {
            let lists = RevocationLists::parse(sample(list).as_bytes()).unwrap();
            assert_eq!(lists.unrevoked(&both), left, "{list}");
        }
    }

    #[test]
    fn what_a_revoked_authority_has_issued_is_left_out_too() {
        let all = certificates(joined(&["leaf", "intermediate", "root"]).as_bytes()).unwrap();
        let list = sample("list-of-root-intermediate");
        let lists = RevocationLists::parse(list.as_bytes()).unwrap();
        assert_eq!(lists.unrevoked(&all), all[2..]);
    }

    #[test]
    fn lists_are_read_in_each_encoding() {
        let (old, new) = (sample("list-1-empty"), sample("list-2-leaf"));
        for content in [
            format!("\u{feff}{new}{old}").into_bytes(),
            [old.clone().into_bytes(), utf_16(&new)].concat(),
            der("list-2-leaf"),
            der("list-version-1-leaf"),
            [der("list-1-empty"), der("list-2-leaf")].concat(),
        ] {
            assert_eq!(judge(content), Err(Refusal::Revoked));
        }
    }

    #[test]
    fn a_file_with_a_list_that_cannot_be_judged_is_refused() {
        let (old, new) = (sample("list-1-empty").into_bytes(), der("list-2-leaf"));
        for (content, error) in [
            ([&old[..], &new].concat(), tls::Error::Mixed.into()),
            ([&new[..], &old].concat(), tls::Error::Mixed.into()),
            ([&new[..], &new[..40]].concat(), Error::Damaged(2)),
            (
                joined(&["list-1-empty", "list-delta"]).into_bytes(),
                Error::Unsupported(2),
            ),
            (Vec::new(), tls::Error::Missing(Form::RevocationList).into()),
        ] {
            assert_eq!(RevocationLists::parse(&content).unwrap_err(), error);
        }
    }

    #[test]
    fn only_a_list_that_counts_is_overdue() {
        const YEAR_2021: i64 = 1_609_459_200;
        let overdue = |names, now| {
            let lists = RevocationLists::parse(joined(names).as_bytes()).unwrap();
            lists.overdue(now)
        };
        let expected = Overdue {
            issuer: "CN=intermediate".to_owned(),
            next_update: YEAR_2021,
        };
        assert_eq!(overdue(&["list-1-empty"], YEAR_2021), []);
        assert_eq!(overdue(&["list-1-empty"], YEAR_2021 + 1), [expected]);
        assert_eq!(overdue(&["list-1-empty", "list-2-leaf"], YEAR_2021 + 1), []);
    }
}
