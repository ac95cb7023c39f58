//! The revocation lists in use for clients or for brokers, and what is wrong with them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_auth::revocation::RevocationLists;
use highwater_auth::tls::certificates;

use super::error::{Age, Problem};

/// The settings that name a file of authorities, and the file with their lists.
#[derive(Clone, Copy, Debug)]
pub(super) struct Keys {
    pub(super) authorities: &'static str,
    pub(super) revoked: &'static str,
    /// Who holds the certificates.
    holders: &'static str,
}

pub(super) const OF_CLIENTS: Keys = Keys {
    authorities: "server.tls.client_ca",
    revoked: "server.tls.client_revoked",
    holders: "clients",
};
pub(super) const OF_BROKERS: Keys = Keys {
    authorities: "server.tls.peer_ca",
    revoked: "server.tls.peer_revoked",
    holders: "brokers",
};

/// The lists of one file.
pub(super) struct Lists {
    keys: Keys,
    pub(super) all: Arc<RevocationLists>,
    /// The authorities that have signed none of the lists in their name.
    unverified: BTreeSet<String>,
    /// The names in the lists, if none is that of an authority.
    unrelated: BTreeSet<String>,
}

impl Lists {
    /// Reads the files, and keeps the lists of `previous` that they drop or set back.
    ///
    /// # Errors
    /// The setting whose file cannot be used, and why.
    pub(super) fn after(
        previous: Option<&Self>,
        keys: Keys,
        revoked: Option<&[u8]>,
        trusted: Option<&[u8]>,
    ) -> Result<Self, (&'static str, Problem)> {
        let (mut lists, mut issuers) = (RevocationLists::default(), Vec::new());
        if let Some((revoked, trusted)) = revoked.zip(trusted) {
            lists = RevocationLists::parse(revoked).map_err(|why| (keys.revoked, why.into()))?;
            let trusted = certificates(trusted).map_err(|why| (keys.authorities, why.into()))?;
            if let Some(previous) = previous {
                lists.keep(&previous.all, &trusted);
            }
            issuers = lists.unrevoked(&trusted);
        }
        Ok(Self {
            keys,
            unverified: lists.unverified(&issuers),
            unrelated: lists.unrelated(&issuers),
            all: Arc::new(lists),
        })
    }

    /// A message for each authority whose certificates are refused for want of a list that it
    /// signed.
    pub(super) fn unverified(&self) -> Vec<String> {
        let Keys {
            authorities,
            revoked,
            holders,
        } = self.keys;
        let message = |name| {
            format!(
                "the CA {name} in {authorities} has signed none of the lists in its name in \
                 {revoked}, so all its {holders} are refused. Add a list that it has signed: CAs \
                 with one name and different keys need a list each"
            )
        };
        self.unverified.iter().map(message).collect()
    }

    /// Those messages, and one if the lists may revoke nothing.
    pub(super) fn doubts(&self) -> Vec<String> {
        let Keys {
            authorities,
            revoked,
            holders,
        } = self.keys;
        let mut doubts = self.unverified();
        if !self.unrelated.is_empty() {
            let names = Vec::from_iter(self.unrelated.iter().map(String::as_str)).join("; ");
            doubts.push(format!(
                "no list in {revoked} is from a CA in {authorities}. They are from {names}, and \
                 revoke nothing unless {holders} present that as an intermediate CA. Add the lists \
                 of the trusted CAs"
            ));
        }
        doubts
    }

    /// A message for each authority whose list the file has dropped or set back.
    pub(super) fn kept(&self) -> Vec<String> {
        self.all
            .kept()
            .into_iter()
            .map(|name| self.lost(name))
            .collect()
    }

    /// The same for the authorities that are known to be trusted.
    pub(super) fn kept_in_force(&self) -> Vec<String> {
        let names = self.all.kept_in_force().into_iter();
        names.map(|name| self.lost(name)).collect()
    }

    /// A message for each list that should have been replaced by `now`, in seconds since the Unix
    /// epoch.
    pub(super) fn overdue(&self, now: u64) -> Vec<String> {
        let overdue = self.all.overdue(now.cast_signed()).into_iter();
        Vec::from_iter(overdue.map(|list| {
            let late = now.saturating_sub(list.next_update.try_into().unwrap_or_default());
            format!(
                "the revocation list of {} expired {} ago. It stays in use, so a certificate that \
                 was revoked since is accepted. Put a new list into the file that {} names",
                list.issuer,
                Age(Duration::from_secs(late)),
                self.keys.revoked
            )
        }))
    }

    fn lost(&self, authority: &str) -> String {
        format!(
            "the file that {} names has lost the revocation list of {authority}, or has an older \
             one. The previous list stays in use until a restart, which lets in what only that \
             list revokes. Put the CA's newest list into the file; to drop the list on purpose, \
             restart the broker",
            self.keys.revoked
        )
    }
}
