//! The configuration of brokers, and their logs.

use highwater_proto::{boxed, v1};

use super::Admin;
use crate::Error;
use crate::cluster::Repeat;
use crate::rpc::Route;

/// The value of one key on one broker, from [`Admin::broker_config`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BrokerConfigValue {
    /// Its dotted name.
    pub key: String,
    /// The value in force. Of a URL, the login and the query are hidden.
    pub value: String,
    /// The value if nothing sets it.
    pub default: String,
    /// Where it comes from: `cluster`, `flag`, `environment`, `file`, `program` or `default`.
    pub source: String,
    /// The flag, the variable, or the file with its line.
    pub place: Option<String>,
    /// Whether a change acts at once. Otherwise it needs a restart.
    pub is_live: bool,
}

impl Admin {
    /// Every key of one broker's configuration.
    ///
    /// # Errors
    /// `INVALID_REQUEST` if the cluster has no such broker; `UNSUPPORTED` if it is too old.
    #[boxed]
    pub async fn broker_config(&self, broker: u32) -> Result<Vec<BrokerConfigValue>, Error> {
        let request = v1::DescribeBrokerConfigRequest {};
        let address = self.address_of(broker).await?;
        let values = self.call(Route::Broker(&address), &request).await?.values;
        let decode = |one: v1::BrokerConfigValue| BrokerConfigValue {
            key: one.key,
            value: one.value,
            default: one.default_value,
            source: one.source,
            place: Some(one.place).filter(|place| !place.is_empty()),
            is_live: one.live,
        };
        Ok(values.into_iter().map(decode).collect())
    }

    /// Sets live keys for all brokers, in place of their own values, and leaves those of `unset` to
    /// each broker again. It makes all changes or none.
    ///
    /// # Errors
    /// `INVALID_CONFIG` names the key; `UNSUPPORTED` until all brokers are upgraded.
    pub async fn alter_cluster_config(
        &self,
        set: &[(&str, &str)],
        unset: &[&str],
    ) -> Result<(), Error> {
        let set = set
            .iter()
            .map(|(key, value)| (key.to_string(), value.to_string()));
        let request = v1::AlterClusterConfigRequest {
            set: set.collect(),
            unset: unset.iter().map(ToString::to_string).collect(),
            validate_only: false,
        };
        self.call(Route::Any(Repeat::Safe), &request).await?;
        Ok(())
    }

    /// The last lines of one broker's log, the oldest first. An embedded broker has none.
    ///
    /// # Errors
    /// `INVALID_REQUEST` if the cluster has no such broker; `UNSUPPORTED` if it is too old.
    #[boxed]
    pub async fn recent_log(&self, broker: u32) -> Result<Vec<String>, Error> {
        let request = v1::ReadRecentLogRequest {};
        let address = self.address_of(broker).await?;
        let response = self.call(Route::Broker(&address), &request).await?;
        Ok(response.lines)
    }
}
