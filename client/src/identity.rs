//! A client's identity as brokers see it.

use highwater_proto::v1::WhoAmIRequest;
use highwater_proto::v1::auth_service_client::AuthServiceClient;

use crate::cluster::Repeat;
use crate::{Client, Error};

/// The answer of [`Client::who_am_i`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Identity {
    /// Such as `User:ada`; `User:ANONYMOUS` without a login.
    pub principal: String,
    /// The groups in its token, such as `Group:ops`.
    pub groups: Vec<String>,
    /// How it logged in: `none`, `certificate`, `scram`, `plain`, `token` or `local`.
    pub method: String,
    /// Whether it may do everything, whatever the rules say.
    pub is_admin: bool,
    /// Its address as the broker sees it; `None` on a local connection.
    pub address: Option<std::net::IpAddr>,
}

impl Client {
    /// Asks a broker for this client's authenticated identity.
    ///
    /// # Errors
    /// `AUTHENTICATION_FAILED` if the credentials are no longer accepted.
    pub async fn who_am_i(&self) -> Result<Identity, Error> {
        let call = |line| async move {
            AuthServiceClient::new(line)
                .who_am_i(self.cluster.request(WhoAmIRequest {}))
                .await
        };
        let answer = self.cluster.ask(Repeat::Safe, call).await?;
        Ok(Identity {
            principal: answer.principal,
            groups: answer.groups,
            method: answer.method,
            is_admin: answer.is_admin,
            address: answer.address.parse().ok(),
        })
    }
}
