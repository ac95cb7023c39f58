//! Quotas: their subjects, their kinds, and which limit applies to a client.

use core::net::IpAddr;
use std::collections::BTreeMap;
use std::fmt;

use crate::error::{Error, check_name, shown};
use crate::named_enum::named_enum;

named_enum! {
    /// What a quota limits on each broker. Rates are per second.
    QuotaKind as "quota" {
        /// Bytes that are produced.
        Produce = 0 "producer_byte_rate",
        /// Bytes that are consumed.
        Consume = 1 "consumer_byte_rate",
        /// Requests.
        Requests = 2 "request_rate",
        /// Partitions that are created or deleted.
        Mutations = 3 "controller_mutation_rate",
        /// New connections from an address.
        ConnectionRate = 4 "connection_creation_rate",
        /// Connections that are open at once.
        Connections = 5 "max_connections",
    }
}

/// The value of a quota: a finite number above 0.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Limit(f64);

impl Eq for Limit {}

impl Limit {
    /// A limit of `value`.
    ///
    /// # Errors
    /// It is not a finite number above 0.
    pub fn new(value: f64) -> Result<Self, Error> {
        match value.is_normal() && value > 0.0 {
            true => Ok(Self(value)),
            false => Err(Error::invalid("a quota must be a finite number above 0")),
        }
    }

    /// The number.
    pub fn get(self) -> f64 {
        self.0
    }
}

/// The limits of one entity.
pub type Limits = BTreeMap<QuotaKind, Limit>;

/// Whom a quota limits: a user, a client id, both, or an address.
///
/// The name [`DEFAULT`](Self::DEFAULT) applies the quota to each name that has no quota of its own.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct QuotaEntity {
    /// The user's name.
    pub user: Option<String>,
    /// The client id.
    pub client_id: Option<String>,
    /// The IP address.
    pub ip: Option<String>,
}

impl QuotaEntity {
    /// The name of the default user, client id or address.
    pub const DEFAULT: &str = "";

    /// All clients of a user together.
    pub fn user(name: &str) -> Self {
        Self {
            user: Some(name.to_owned()),
            ..Self::default()
        }
    }

    /// The parts that are set, each with Kafka's name for its type.
    pub fn parts(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let parts = [
            ("user", &self.user),
            ("client-id", &self.client_id),
            ("ip", &self.ip),
        ];
        parts
            .into_iter()
            .filter_map(|(kind, name)| Some((kind, name.as_deref()?)))
    }

    /// The entity as it is stored, if it can have these limits.
    ///
    /// # Errors
    /// It is malformed, or one of the limits is not for its kind.
    pub fn checked(&self, limits: &Limits) -> Result<Self, Error> {
        if self.ip.is_some() == (self.user.is_some() || self.client_id.is_some()) {
            return Err(Error::invalid(
                "a quota is for a user, a client id, both, or an IP address alone",
            ));
        }
        for (kind, limit) in limits {
            if (*kind == QuotaKind::ConnectionRate) != self.ip.is_some() {
                return Err(Error::invalid(
                    "connection_creation_rate is for IP addresses, and all other quotas are for \
                     users and client ids",
                ));
            }
            if *kind == QuotaKind::Connections && limit.0.fract() != 0.0 {
                return Err(Error::invalid("max_connections must be a whole number"));
            }
        }
        let mut names = self.parts().filter(|(_, name)| *name != Self::DEFAULT);
        names.try_for_each(|(_, name)| check_name("a name in a quota", name))?;
        let mut entity = self.clone();
        if let Some(ip) = entity.ip.as_mut().filter(|ip| *ip != Self::DEFAULT) {
            let invalid = |_| Error::Invalid(format!("`{ip}` is not an IP address"));
            *ip = ip
                .parse::<IpAddr>()
                .map_err(invalid)?
                .to_canonical()
                .to_string();
        }
        Ok(entity)
    }
}

impl fmt::Display for QuotaEntity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = self.parts().map(|(kind, name)| match name {
            Self::DEFAULT => format!("default {kind}"),
            name => format!("{kind} {}", shown(name)),
        });
        f.write_str(&parts.collect::<Vec<_>>().join(" with "))
    }
}

/// An entity and its limits.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Quota {
    /// Whom it limits.
    pub entity: QuotaEntity,
    /// The limits.
    pub limits: Limits,
}

/// A client as quotas see it.
#[derive(Clone, Copy, Debug)]
pub struct Requester<'a> {
    /// The name of its user.
    pub user: &'a str,
    /// What it calls itself.
    pub client_id: &'a str,
    /// Where it connects from.
    pub address: Option<IpAddr>,
}

/// The limit of one kind that applies to a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppliedQuota {
    /// What is limited.
    pub kind: QuotaKind,
    /// The limit.
    pub limit: Limit,
    /// The entity for which it was set.
    pub set_for: QuotaEntity,
    /// The clients that share it: `set_for` with the client's names in place of defaults.
    pub shared_by: QuotaEntity,
}

/// All quotas of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Quotas(pub(crate) BTreeMap<QuotaEntity, Limits>);

impl Quotas {
    /// Whether no quota is set.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// All quotas, by entity.
    pub fn iter(&self) -> impl Iterator<Item = Quota> {
        self.0.iter().map(|(entity, limits)| Quota {
            entity: entity.clone(),
            limits: limits.clone(),
        })
    }

    /// The most specific limit of a kind for a client. As in Kafka, the user counts before the
    /// client id, and for each a name before the default before none.
    pub fn applied(&self, kind: QuotaKind, client: Requester<'_>) -> Option<AppliedQuota> {
        let choices = |name| [Some(name), Some(QuotaEntity::DEFAULT), None].into_iter();
        let address = match kind {
            QuotaKind::ConnectionRate => client.address?.to_canonical().to_string(),
            _ => String::new(),
        };
        let look_up = |user: Option<&str>, client_id: Option<&str>, ip: Option<&str>| {
            let set_for = QuotaEntity {
                user: user.map(str::to_owned),
                client_id: client_id.map(str::to_owned),
                ip: ip.map(str::to_owned),
            };
            Some(AppliedQuota {
                kind,
                limit: *self.0.get(&set_for)?.get(&kind)?,
                set_for,
                shared_by: QuotaEntity {
                    user: user.map(|_| client.user.to_owned()),
                    client_id: client_id.map(|_| client.client_id.to_owned()),
                    ip: ip.map(|_| address.clone()),
                },
            })
        };
        if kind == QuotaKind::ConnectionRate {
            return choices(address.as_str()).find_map(|ip| look_up(None, None, ip));
        }
        choices(client.user)
            .find_map(|user| choices(client.client_id).find_map(|id| look_up(user, id, None)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_specific_quota_applies_in_kafkas_order() {
        let client = Requester {
            user: "ada",
            client_id: "app",
            address: None,
        };
        let (ada, app, default) = (Some("ada"), Some("app"), Some(""));
        let mut quotas = Quotas::default();
        for (user, client_id, shared_by) in [
            (None, default, "client-id app"),
            (None, app, "client-id app"),
            (default, None, "user ada"),
            (default, default, "user ada with client-id app"),
            (default, app, "user ada with client-id app"),
            (ada, None, "user ada"),
            (ada, default, "user ada with client-id app"),
            (ada, app, "user ada with client-id app"),
        ] {
            let entity = QuotaEntity {
                user: user.map(str::to_owned),
                client_id: client_id.map(str::to_owned),
                ip: None,
            };
            quotas
                .0
                .insert(entity.clone(), [(QuotaKind::Produce, Limit(1.0))].into());
            let applied = quotas.applied(QuotaKind::Produce, client).unwrap();
            assert_eq!(applied.set_for, entity);
            assert_eq!(applied.shared_by.to_string(), shared_by);
            assert_eq!(quotas.applied(QuotaKind::Consume, client), None);
        }
    }
}
