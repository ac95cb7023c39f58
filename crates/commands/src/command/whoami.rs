//! `highwater whoami`

use highwater_client::Identity;
use highwater_terminal::Summary;
use serde_json::json;

use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;

const WHAT: &str = "cannot find out who you are";

/// Shows the user's authenticated identity.
pub(crate) async fn run(context: &CommandContext) -> Result<(), Failure> {
    let client = context.connect_soon(WHAT).await?;
    let identity = client
        .who_am_i()
        .await
        .map_err(|error| explain(WHAT, &error))?;
    let json = || {
        json!({
            "principal": identity.principal,
            "groups": identity.groups,
            "method": identity.method,
            "admin": identity.is_admin,
            "address": identity.address,
        })
    };
    context.answer(|| text(&identity), json)
}

fn text(identity: &Identity) -> String {
    let mut summary = Summary::default();
    summary
        .line("PRINCIPAL", &identity.principal)
        .line("METHOD", &identity.method)
        .line("ADMIN", if identity.is_admin { "yes" } else { "no" });
    if !identity.groups.is_empty() {
        summary.line("GROUPS", identity.groups.join(", "));
    }
    if let Some(address) = identity.address {
        summary.line("ADDRESS", address);
    }
    summary.to_string()
}
