//! FindCoordinator.

use highwater_kafka::messages::{Coordinator, FindCoordinatorRequest, FindCoordinatorResponse};
use highwater_operations::Transactions;
use highwater_proto::{ApiError, Reason};

use super::call::Call;
use super::{ids, members};

const GROUP_KEY: i8 = 0;
const TRANSACTION_KEY: i8 = 1;
/// The first version that asks for several keys.
const BATCHED: i16 = 4;

pub(super) async fn find(
    transactions: &Transactions,
    call: &Call,
    request: FindCoordinatorRequest,
) -> FindCoordinatorResponse {
    let mut response = FindCoordinatorResponse::default();
    if call.version < BATCHED {
        let found = find_one(transactions, call, request.key_type, request.key).await;
        return FindCoordinatorResponse {
            error_code: found.error_code,
            error_message: found.error_message,
            node_id: found.node_id,
            host: found.host,
            port: found.port,
            ..response
        };
    }
    for key in request.coordinator_keys {
        let found = find_one(transactions, call, request.key_type, key).await;
        response.coordinators.push(found);
    }
    response
}

async fn find_one(
    transactions: &Transactions,
    call: &Call,
    key_type: i8,
    key: String,
) -> Coordinator {
    let found = match key_type {
        GROUP_KEY => {
            let group = members::offsets_group(&key);
            transactions.groups.coordinator(&call.caller, group).await
        }
        TRANSACTION_KEY => transactions.coordinator(&call.caller, &key).await,
        _ => Err(ApiError::new(
            Reason::InvalidRequest,
            format!("key type {key_type} is not known: ask for a group or a transactional id"),
        )),
    };
    match found {
        Ok(broker) => Coordinator {
            key,
            node_id: ids::node_id(broker.id),
            host: broker.host,
            port: broker.port.into(),
            ..Coordinator::default()
        },
        Err(error) => Coordinator {
            key,
            node_id: -1,
            host: String::new(),
            port: -1,
            error_code: call.code(&error),
            error_message: Some(error.message),
        },
    }
}
