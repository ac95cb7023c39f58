//! Commands and answers as they cross the network between a broker and the active controller.

use bytes::Bytes;
use highwater_consensus::ReplicaId;
use highwater_proto::BrokerId;
use highwater_proto::internal::v1 as wire;
use highwater_proto::wire::{Wire, records, variants, zero_as_none};
use uuid::Uuid;
use wire::execute_request::Command as WireCommand;
use wire::execute_response::Result as WireResult;

use super::command::{
    AddPartitions, AlterTopic, CancelMoves, Command, CreateTopic, Decommission, DeleteTopic,
    MembersReport, MoveReplicas, PartitionMove, PlannedMove, RecoverPartition, RecoveryReport,
    Registration, Response, SetReplicationFactor,
};
use super::group_configs::AlterGroupConfigs;
use super::image::Broker;

records! {
    CreateTopic as wire::CreateTopicCommand {
        topic_id,
        name,
        partitions,
        replication_factor,
        assignments with assignments,
        configs,
        validate_only;
        without avoid
    }
    AlterTopic as wire::AlterTopicCommand {
        name,
        topic_id with zero_as_none,
        set,
        unset,
        validate_only
    }
    AlterGroupConfigs as wire::AlterGroupConfigsCommand {
        group: group_id,
        set,
        unset,
        validate_only
    }
    AddPartitions as wire::AddPartitionsCommand {
        name,
        topic_id with zero_as_none,
        total,
        assignments with assignments,
        validate_only;
        without avoid
    }
    DeleteTopic as wire::DeleteTopicCommand { name, topic_id with zero_as_none }
    MoveReplicas as wire::MoveReplicasCommand { moves, allow_resize, validate_only }
    PartitionMove as wire::PartitionMove {
        topic,
        topic_id with zero_as_none,
        partition,
        brokers: broker_ids
    }
    PlannedMove as wire::PlannedMove { topic, partition, from: from_broker_ids, to: to_broker_ids }
    SetReplicationFactor as wire::SetReplicationFactorCommand {
        topic,
        topic_id with zero_as_none,
        replication_factor,
        validate_only;
        without avoid
    }
    CancelMoves as wire::CancelMovesCommand { topic, partition; without down }
    MembersReport as wire::ReportMembersCommand {
        topic_id,
        partition,
        epoch,
        voters: voter_ids,
        learners: learner_ids
    }
    RecoverPartition as wire::RecoverPartitionCommand {
        topic,
        topic_id with zero_as_none,
        partition,
        epoch,
        survivor: survivor_replica_id,
        lost: lost_broker_ids,
        log_end_offset,
        is_lossy;
        without traces
    }
    RecoveryReport as wire::ReportRecoveryCommand { topic_id, partition, group: group_id }
    Decommission as wire::DecommissionCommand { broker: broker_id, validate_only; without avoid }
}

variants! {
    Command as WireCommand {
        RegisterBroker(registration);
        RaiseFeatureLevel {
            level: feature_level,
            capable_runs: capable_run_ids
        } as wire::RaiseFeatureLevelCommand;
        CreateTopic(create);
        AlterTopic(alter);
        AlterGroupConfigs(alter);
        AddPartitions(add);
        DeleteTopic(delete);
        CreateCoordinators { topic_id, count; without avoid } as wire::CreateCoordinatorsCommand;
        ReportDeletion { topic_id, broker: broker_id } as wire::TopicDeletionReported;
        GrantProducerIds { broker: broker_id } as wire::GrantProducerIdsCommand;
        MoveReplicas(moves);
        SetReplicationFactor(set);
        ReplaceReplica { topic_id, partition, replica: replica_id } as wire::ReplaceReplicaCommand;
        RecoverPartition(recover);
        ReportRecovery(report);
        CancelMoves(cancel);
        ReportMembers(report);
        ReportRemoval { replica: replica_id, broker: broker_id } as wire::ReportRemovalCommand;
        Decommission(decommission);
        CancelDecommission { broker: broker_id } as wire::CancelDecommissionCommand;
        AllowReplacement {
            broker: broker_id,
            validate_only;
            without avoid
        } as wire::AllowReplacementCommand;
        ContinueMoves { ; without avoid, dead } as wire::ContinueMovesCommand;
        RemoveBroker { broker: broker_id } as wire::RemoveBrokerCommand;
        AlterPolicy {
            change,
            by else "Actor is missing",
            mask_key,
            expected_user
        } as wire::AlterPolicyCommand;
        AlterClusterConfig { set, unset } as wire::ClusterConfigAltered;
        SetMaintenance { broker: broker_id, enabled } as wire::MaintenanceSet;
        BindBucket { identity } as wire::BucketBound;
        Backup(command) as wire::BackupCommand;
        Erasure(command) as wire::ErasureCommand;
        !Found;
        !ChangeClusterId;
        !Fork;
        !Within;
    } else "the command is not known"
}

variants! {
    Response as WireResult {
        Done {} as wire::DoneResult;
        BrokerRegistered {
            controller_replica: controller_replica_id
        } as wire::BrokerRegisteredResult;
        Superseded { start_number } as wire::SupersededResult;
        TopicCreated {
            topic_id with zero_as_none,
            partitions,
            replication_factor
        } as wire::TopicCreatedResult;
        TopicDeleted { topic_id } as wire::TopicDeletedResult;
        ProducerIds { first: first_producer_id, count } as wire::ProducerIdsResult;
        Moves(moves) as wire::MovesResult;
        PolicyAltered { removed_rules, added_rules } as wire::PolicyAlteredResult;
    } else "the response is not known"
}

impl Command {
    /// Encodes the command. Returns `None` for a command that never leaves its broker.
    pub fn encode(&self) -> Option<WireCommand> {
        Wire::encode(self)
    }

    /// Decodes a command. The error says which field is missing or malformed.
    pub fn decode(command: WireCommand) -> Result<Self, String> {
        Wire::decode(Some(command))
    }
}

impl Response {
    /// Encodes the response as the field `result` of its message.
    pub fn encode(&self) -> Option<WireResult> {
        Wire::encode(self)
    }

    /// Decodes a response. The error says which field is missing or malformed.
    pub fn decode(result: WireResult) -> Result<Self, String> {
        Wire::decode(Some(result))
    }
}

impl Wire<wire::Broker> for Registration {
    fn encode(&self) -> wire::Broker {
        encode_registration(self)
    }

    fn decode(broker: wire::Broker) -> Result<Self, String> {
        decode_registration(broker)
    }
}

/// A field adapter for the brokers of each partition, because protobuf has no lists of lists.
mod assignments {
    use super::{BrokerId, Wire, wire};

    pub(super) fn encode(partitions: &[Vec<BrokerId>]) -> Vec<wire::ReplicaAssignment> {
        let encode = |brokers: &Vec<BrokerId>| wire::ReplicaAssignment {
            broker_ids: brokers.encode(),
        };
        partitions.iter().map(encode).collect()
    }

    pub(super) fn decode(
        messages: Vec<wire::ReplicaAssignment>,
    ) -> Result<Vec<Vec<BrokerId>>, String> {
        let mut partitions = Vec::new();
        for message in messages {
            partitions.push(Wire::decode(message.broker_ids)?);
        }
        Ok(partitions)
    }
}

/// What a broker says of itself.
pub fn encode_registration(registration: &Registration) -> wire::Broker {
    wire::Broker {
        lost_controller_replica_id: registration.lost_controller_replica.map(|lost| lost.0),
        is_set_back: registration.is_set_back,
        ..registration.clone().with_replica(ReplicaId(0)).encode()
    }
}

/// What a broker said of itself. The error says what is wrong with it.
pub fn decode_registration(broker: wire::Broker) -> Result<Registration, String> {
    let lost_controller_replica = broker.lost_controller_replica_id.map(ReplicaId);
    let is_set_back = broker.is_set_back;
    let Broker {
        id,
        incarnation_id,
        listeners,
        rack,
        controller_replica: _,
        state: _,
        start,
    } = Broker::decode(broker)?;
    if id == BrokerId(0) {
        return Err("a broker has no number".to_owned());
    }
    Ok(Registration {
        id,
        incarnation_id,
        listeners,
        rack,
        start,
        lost_controller_replica,
        is_set_back,
    })
}

/// The brokers of a cluster.
pub fn encode_brokers<'a>(brokers: impl Iterator<Item = &'a Broker>) -> Vec<wire::Broker> {
    brokers.map(Broker::encode).collect()
}

/// The brokers of a cluster that were sent. The error says what is wrong with them.
pub fn decode_brokers(brokers: Vec<wire::Broker>) -> Result<Vec<Broker>, String> {
    Wire::decode(brokers)
}

/// The UUID of a cluster.
pub fn encode_cluster_id(cluster_id: Uuid) -> Bytes {
    cluster_id.encode()
}

/// The UUID of a cluster that was sent. The error says what is wrong with it.
pub fn decode_cluster_id(bytes: &[u8]) -> Result<Uuid, String> {
    Uuid::decode(Bytes::copy_from_slice(bytes))
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use highwater_proto::{PartitionIndex, ProducerId, TopicId};

    use super::*;
    use crate::Listener;
    use highwater_consensus::GroupId;

    fn id(number: u128) -> TopicId {
        TopicId(Uuid::from_u128(number))
    }

    fn overrides() -> highwater_topic::config_keys::Overrides {
        [("retention.ms".to_owned(), "5".to_owned())].into()
    }

    fn registration() -> Registration {
        Registration {
            id: BrokerId(3),
            incarnation_id: Uuid::from_u128(9),
            listeners: vec![Listener {
                name: "peer".to_owned(),
                host: "::1".to_owned(),
                port: 7411,
            }],
            rack: Some("b".to_owned()),
            start: crate::Start {
                number: 4,
                run_id: 77,
                feature_level: 2,
            },
            lost_controller_replica: Some(ReplicaId(12)),
            is_set_back: true,
        }
    }

    #[test]
    #[expect(clippy::too_many_lines, reason = "a table of cases")]
    fn commands_arrive_as_they_were_given() {
        let create = |partitions, replication_factor| {
            Command::CreateTopic(CreateTopic {
                topic_id: id(1),
                name: "a".to_owned(),
                partitions,
                replication_factor,
                assignments: Vec::new(),
                configs: overrides(),
                avoid: BTreeSet::new(),
                validate_only: partitions.is_none(),
            })
        };
        let alter = |topic_id| {
            Command::AlterTopic(AlterTopic {
                name: "a".to_owned(),
                topic_id,
                set: overrides(),
                unset: vec!["segment.ms".to_owned()],
                validate_only: topic_id.is_none(),
            })
        };
        let commands = [
            Command::RegisterBroker(registration()),
            Command::RaiseFeatureLevel {
                level: 2,
                capable_runs: vec![77],
            },
            create(None, Some(0)),
            create(Some(0), None),
            alter(None),
            alter(Some(id(2))),
            Command::AddPartitions(AddPartitions {
                name: "a".to_owned(),
                topic_id: Some(id(2)),
                total: 7,
                assignments: vec![vec![BrokerId(3), BrokerId(1)]],
                avoid: BTreeSet::new(),
                validate_only: true,
            }),
            Command::DeleteTopic(DeleteTopic {
                name: "a".to_owned(),
                topic_id: None,
            }),
            Command::CreateCoordinators {
                topic_id: id(2),
                count: 4,
                avoid: BTreeSet::new(),
            },
            Command::ReportDeletion {
                topic_id: id(2),
                broker: BrokerId(3),
            },
            Command::GrantProducerIds {
                broker: BrokerId(3),
            },
            Command::MoveReplicas(MoveReplicas {
                allow_resize: true,
                moves: vec![PartitionMove {
                    topic: "a".to_owned(),
                    topic_id: Some(id(2)),
                    partition: PartitionIndex(4),
                    brokers: vec![BrokerId(3), BrokerId(1)],
                }],
                validate_only: true,
            }),
            Command::SetReplicationFactor(SetReplicationFactor {
                topic: "a".to_owned(),
                topic_id: None,
                replication_factor: 5,
                avoid: BTreeSet::new(),
                validate_only: false,
            }),
            Command::ReplaceReplica {
                topic_id: id(2),
                partition: PartitionIndex(4),
                replica: ReplicaId(9),
            },
            Command::RecoverPartition(RecoverPartition {
                topic: "a".to_owned(),
                topic_id: Some(id(2)),
                partition: PartitionIndex(4),
                epoch: 5,
                survivor: ReplicaId(6),
                lost: BTreeSet::from([BrokerId(1), BrokerId(2)]),
                log_end_offset: 7,
                is_lossy: true,
                traces: BTreeMap::new(),
            }),
            Command::ReportRecovery(RecoveryReport {
                topic_id: id(2),
                partition: PartitionIndex(4),
                group: GroupId(8),
            }),
            Command::CancelMoves(CancelMoves::default()),
            Command::CancelMoves(CancelMoves {
                topic: Some("a".to_owned()),
                partition: Some(PartitionIndex(0)),
                down: BTreeSet::new(),
            }),
            Command::ReportMembers(MembersReport {
                topic_id: id(2),
                partition: PartitionIndex(4),
                epoch: 6,
                voters: [ReplicaId(7), ReplicaId(8)].into(),
                learners: [ReplicaId(9)].into(),
            }),
            Command::ReportRemoval {
                replica: ReplicaId(9),
                broker: BrokerId(3),
            },
            Command::Decommission(Decommission {
                broker: BrokerId(3),
                avoid: BTreeSet::new(),
                validate_only: true,
            }),
            Command::CancelDecommission {
                broker: BrokerId(3),
            },
            Command::AllowReplacement {
                broker: BrokerId(3),
                avoid: BTreeSet::new(),
                validate_only: true,
            },
            Command::ContinueMoves {
                dead: BTreeSet::new(),
                avoid: BTreeSet::new(),
            },
            Command::RemoveBroker {
                broker: BrokerId(3),
            },
        ];
        for command in commands {
            let sent = command.encode().unwrap();
            assert_eq!(Command::decode(sent), Ok(command));
        }
    }

    #[test]
    fn answers_arrive_as_they_were_given() {
        for response in [
            Response::Done,
            Response::BrokerRegistered {
                controller_replica: ReplicaId(7),
            },
            Response::Superseded { start_number: 8 },
            Response::TopicCreated {
                topic_id: None,
                partitions: 3,
                replication_factor: 2,
            },
            Response::TopicCreated {
                topic_id: Some(id(4)),
                partitions: 3,
                replication_factor: 2,
            },
            Response::TopicDeleted { topic_id: id(4) },
            Response::ProducerIds {
                first: ProducerId(5),
                count: 6,
            },
            Response::Moves(vec![PlannedMove {
                topic: "a".to_owned(),
                partition: PartitionIndex(4),
                from: vec![BrokerId(1), BrokerId(2)],
                to: vec![BrokerId(3)],
            }]),
        ] {
            assert_eq!(Response::decode(response.encode().unwrap()), Ok(response));
        }
    }

    #[test]
    fn nobody_founds_a_cluster_elsewhere() {
        let found = Command::Found {
            cluster_id: Uuid::from_u128(1),
            feature_level: 1,
            founder: registration(),
        };
        assert_eq!(found.encode(), None);
        let cluster_id = Uuid::from_u128(2);
        assert_eq!(Command::ChangeClusterId { cluster_id }.encode(), None);
    }

    #[test]
    fn what_names_nobody_is_refused() {
        let broken = |change: fn(&mut wire::Broker)| {
            let mut broker = encode_registration(&registration());
            change(&mut broker);
            decode_registration(broker).unwrap_err()
        };
        broken(|broker| broker.broker_id = 0);
        broken(|broker| broker.incarnation_id = Bytes::from_static(b"short"));
        broken(|broker| broker.listeners[0].port = 70_000);
    }
}
