//! Starts the HTTP API and the console, in a broker that is built with them.

use futures::future::BoxFuture;
use highwater_cluster::Relay;
use highwater_config::Config;
use highwater_net::Listener;
use highwater_node::Error;
use highwater_operations::Operations;
use tokio_util::sync::CancellationToken;

/// Refuses a configuration that asks for them in vain.
pub(super) fn check(config: &Config) -> Result<(), Error> {
    if cfg!(feature = "web") || !config.server.web.is_on() {
        return Ok(());
    }
    let problem = "server.web.address is set, but this broker was built without the feature `web`";
    Err(Error::Listen(std::io::Error::other(problem)))
}

/// Serves until `stop`, and then finishes the requests in flight unless the future is dropped.
#[cfg_attr(not(feature = "web"), expect(unused_variables))]
pub(super) fn serve(
    listener: Option<Listener>,
    operations: &Operations,
    relay: &Relay,
    stop: &CancellationToken,
) -> BoxFuture<'static, ()> {
    #[cfg(feature = "web")]
    if let Some(listener) = listener {
        let sources = highwater_web::Sources {
            config: operations.config.clone(),
            authenticator: operations.authenticator.clone(),
            authorizer: operations.authorizer.clone(),
            controller: operations.access.controller.clone(),
            budget: operations.budget.clone(),
            relay: relay.clone(),
            stop: stop.clone(),
        };
        return highwater_web::serve(listener, sources);
    }
    Box::pin(async {})
}
