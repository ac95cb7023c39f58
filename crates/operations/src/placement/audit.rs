//! Audit lines for moves of replicas, leaderships and brokers.

use highwater_controller::{Command, PartitionMove};
use highwater_net::access::Caller;
use highwater_net::audit::Change;
use highwater_proto::{BrokerId, PartitionIndex};

/// Begins the audit of a command for the controller. One that only validates changes nothing.
pub(super) fn audits(caller: &Caller, command: &Command) -> Vec<Change> {
    let of_broker =
        |name, broker: BrokerId| vec![caller.change(name, |event| event.with("broker", broker))];
    let of_move = |one: &PartitionMove| {
        caller.change("move_started", |event| {
            let event = event
                .with("topic", &one.topic)
                .with("partition", one.partition);
            event.with_all("brokers", &one.brokers)
        })
    };
    match command {
        Command::MoveReplicas(all) if !all.validate_only => all.moves.iter().map(of_move).collect(),
        Command::SetReplicationFactor(set) if !set.validate_only => {
            vec![caller.change("replication_factor_set", |event| {
                event
                    .with("topic", &set.topic)
                    .with("replicas", set.replication_factor)
            })]
        }
        Command::CancelMoves(cancel) => vec![caller.change("moves_cancelled", |event| {
            event
                .with_some("topic", cancel.topic.as_ref())
                .with_some("partition", cancel.partition)
        })],
        Command::Decommission(one) if !one.validate_only => {
            of_broker("decommission_started", one.broker)
        }
        Command::CancelDecommission { broker } => of_broker("decommission_cancelled", *broker),
        Command::AllowReplacement {
            broker,
            validate_only: false,
            ..
        } => of_broker("replacement_allowed", *broker),
        _ => Vec::new(),
    }
}

/// Begins the audit of a transfer of leadership; `to` is `None` for any replica.
pub(super) fn audit_transfer(
    caller: &Caller,
    topic: &str,
    partition: PartitionIndex,
    to: Option<BrokerId>,
) -> Change {
    caller.change("leader_transferred", |event| {
        event
            .with("topic", topic)
            .with("partition", partition)
            .with_some("broker", to)
    })
}
