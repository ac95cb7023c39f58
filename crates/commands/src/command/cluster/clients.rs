//! `highwater cluster clients`

use std::cmp::Reverse;
use std::collections::HashMap;
use std::time::Duration;

use highwater_client::{Admin, BrokerDescription, ClientConnection, Silence, question};
use highwater_proto::SortIndirect as _;
use highwater_proto::task::join_all;
use highwater_terminal::{Table, human_bytes};
use serde::Serialize;

use super::answers;
use crate::context::CommandContext;
use crate::failure::Failure;

/// The time between the two samples from which rates are computed.
const INTERVAL: Duration = Duration::from_secs(1);

/// A connection, as JSON.
#[derive(Debug, Serialize)]
struct Client {
    broker: u32,
    address: String,
    protocol: String,
    client_id: String,
    age_ms: u128,
    bytes_in_per_second: u64,
    bytes_out_per_second: u64,
    produces_to: Vec<String>,
    consumes_from: Vec<String>,
}

/// Lists the connections of all brokers.
pub(crate) async fn run(context: &CommandContext) -> Result<(), Failure> {
    let what = "cannot list the clients";
    let admin = context.connect_soon(what).await?.admin();
    let brokers = context.overview(&admin, what).await?.brokers;
    let answers = join_all(brokers.iter().map(|broker| measure(&admin, broker))).await;
    let mut clients = answers::join(context, what, &brokers, answers)?;
    clients.sort_indirect_by_key(|client| {
        Reverse(client.bytes_in_per_second + client.bytes_out_per_second)
    });
    context.answer(|| text(&clients), || &clients)
}

async fn measure(admin: &Admin, broker: &BrokerDescription) -> Result<Vec<Client>, Silence> {
    let look = || question::ask(broker, admin.connections(broker.id));
    let first: HashMap<_, _> = look().await?.into_iter().map(|one| (one.id, one)).collect();
    tokio::time::sleep(INTERVAL).await;
    let client = |now: ClientConnection| {
        let (bytes_in, bytes_out, elapsed) = first.get(&now.id).map_or((0, 0, INTERVAL), |then| {
            (
                then.bytes_in,
                then.bytes_out,
                now.age.saturating_sub(then.age).max(INTERVAL),
            )
        });
        let rate = |bytes: u64| {
            u64::try_from(u128::from(bytes) * 1000 / elapsed.as_millis()).unwrap_or(bytes)
        };
        Client {
            broker: broker.id,
            age_ms: now.age.as_millis(),
            bytes_in_per_second: rate(now.bytes_in.saturating_sub(bytes_in)),
            bytes_out_per_second: rate(now.bytes_out.saturating_sub(bytes_out)),
            address: now.address,
            protocol: now.protocol,
            client_id: now.client_id,
            produces_to: now.produces_to,
            consumes_from: now.consumes_from,
        }
    };
    Ok(look().await?.into_iter().map(client).collect())
}

fn text(clients: &[Client]) -> String {
    let mut table = Table::new([
        "BROKER", "ADDRESS", "PROTOCOL", "CLIENT", "IN/S", "OUT/S", "PRODUCES", "CONSUMES",
    ]);
    for client in clients {
        table.row([
            &client.broker,
            &client.address,
            &client.protocol,
            &client.client_id.replace(char::is_control, "\u{fffd}"),
            &human_bytes(client.bytes_in_per_second),
            &human_bytes(client.bytes_out_per_second),
            &client.produces_to.join(","),
            &client.consumes_from.join(","),
        ]);
    }
    table.to_string()
}
