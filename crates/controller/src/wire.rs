//! Commands and answers as they cross the network between a broker and the active controller.

use bytes::Bytes;
use highwater_consensus::ReplicaId;
use highwater_proto::BrokerId;
use highwater_proto::internal::v1 as wire;
use uuid::Uuid;
use wire::execute_request::Command as WireCommand;
use wire::execute_response::Result as WireResult;

use super::codec::{Codec, records, variants};
use super::command::{
    AddPartitions, AlterTopic, CancelMoves, Command, CreateTopic, Decommission, DeleteTopic,
    MembersReport, MoveReplicas, PartitionMove, PlannedMove, RecoverPartition, RecoveryReport,
    Registration, Response, SetReplicationFactor,
};
use super::encoding::{decode_broker, decode_uuid, encode_broker, encode_uuid};
use super::group_configs::AlterGroupConfigs;
use super::image::Broker;

records! {
    CreateTopic as CreateTopicCommand {
        topic_id: topic_id,
        name: name,
        partitions: partitions,
        replication_factor: replication_factor,
        assignments: assignments,
        configs: configs,
        validate_only: validate_only;
        without avoid
    }
    AlterTopic as AlterTopicCommand {
        name: name,
        topic_id: topic_id,
        set: set,
        unset: unset,
        validate_only: validate_only
    }
    AlterGroupConfigs as AlterGroupConfigsCommand {
        group: group_id,
        set: set,
        unset: unset,
        validate_only: validate_only
    }
    AddPartitions as AddPartitionsCommand {
        name: name,
        topic_id: topic_id,
        total: total,
        assignments: assignments,
        validate_only: validate_only;
        without avoid
    }
    DeleteTopic as DeleteTopicCommand { name: name, topic_id: topic_id }
    MoveReplicas as MoveReplicasCommand {
        moves: moves,
        allow_resize: allow_resize,
        validate_only: validate_only
    }
    PartitionMove as PartitionMove {
        topic: topic,
        topic_id: topic_id,
        partition: partition,
        brokers: broker_ids
    }
    PlannedMove as PlannedMove {
        topic: topic,
        partition: partition,
        from: from_broker_ids,
        to: to_broker_ids
    }
    SetReplicationFactor as SetReplicationFactorCommand {
        topic: topic,
        topic_id: topic_id,
        replication_factor: replication_factor,
        validate_only: validate_only;
        without avoid
    }
    CancelMoves as CancelMovesCommand { topic: topic, partition: partition; without down }
    MembersReport as ReportMembersCommand {
        topic_id: topic_id,
        partition: partition,
        epoch: epoch,
        voters: voter_ids,
        learners: learner_ids
    }
    RecoverPartition as RecoverPartitionCommand {
        topic: topic,
        topic_id: topic_id,
        partition: partition,
        epoch: epoch,
        survivor: survivor_replica_id,
        lost: lost_broker_ids,
        log_end_offset: log_end_offset,
        is_lossy: is_lossy;
        without traces
    }
    RecoveryReport as ReportRecoveryCommand {
        topic_id: topic_id,
        partition: partition,
        group: group_id
    }
    Decommission as DecommissionCommand {
        broker: broker_id,
        validate_only: validate_only;
        without avoid
    }
}

variants! {
    Command as WireCommand {
        RegisterBroker(registration);
        RaiseFeatureLevel {
            level: feature_level,
            capable_runs: capable_run_ids
        } as RaiseFeatureLevelCommand;
        CreateTopic(create);
        AlterTopic(alter);
        AlterGroupConfigs(alter);
        AddPartitions(add);
        DeleteTopic(delete);
        CreateCoordinators {
            topic_id: topic_id,
            count: count;
            without avoid
        } as CreateCoordinatorsCommand;
        ReportDeletion { topic_id: topic_id, broker: broker_id } as TopicDeletionReported;
        GrantProducerIds { broker: broker_id } as GrantProducerIdsCommand;
        MoveReplicas(moves);
        SetReplicationFactor(set);
        ReplaceReplica {
            topic_id: topic_id,
            partition: partition,
            replica: replica_id
        } as ReplaceReplicaCommand;
        RecoverPartition(recover);
        ReportRecovery(report);
        CancelMoves(cancel);
        ReportMembers(report);
        ReportRemoval { replica: replica_id, broker: broker_id } as ReportRemovalCommand;
        Decommission(decommission);
        CancelDecommission { broker: broker_id } as CancelDecommissionCommand;
        AllowReplacement {
            broker: broker_id,
            validate_only: validate_only;
            without avoid
        } as AllowReplacementCommand;
        ContinueMoves { ; without avoid, dead } as ContinueMovesCommand;
        RemoveBroker { broker: broker_id } as RemoveBrokerCommand;
        AlterPolicy { change: change, by: by, mask_key: mask_key, expected_user: expected_user }
            as AlterPolicyCommand;
        AlterClusterConfig { set: set, unset: unset } as ClusterConfigAltered;
        SetMaintenance { broker: broker_id, enabled: enabled } as MaintenanceSet;
        BindBucket { identity: identity } as BucketBound;
        Backup(command);
        !Found;
        !ChangeClusterId;
        !Fork;
        !Within;
    }
}

variants! {
    Response as WireResult {
        Done {} as DoneResult;
        BrokerRegistered { controller_replica: controller_replica_id } as BrokerRegisteredResult;
        Superseded { start_number: start_number } as SupersededResult;
        TopicCreated {
            topic_id: topic_id,
            partitions: partitions,
            replication_factor: replication_factor
        } as TopicCreatedResult;
        TopicDeleted { topic_id: topic_id } as TopicDeletedResult;
        ProducerIds { first: first_producer_id, count: count } as ProducerIdsResult;
        Moves(planned);
        PolicyAltered {
            removed_rules: removed_rules,
            added_rules: added_rules
        } as PolicyAlteredResult;
    }
}

impl Codec for Registration {
    type Wire = wire::Broker;

    fn encode(&self) -> wire::Broker {
        encode_registration(self)
    }

    fn decode(broker: wire::Broker) -> Result<Self, String> {
        decode_registration(broker)
    }
}

impl Codec for Vec<Vec<BrokerId>> {
    type Wire = Vec<wire::ReplicaAssignment>;

    fn encode(&self) -> Self::Wire {
        let lists = self.iter().map(Codec::encode);
        lists
            .map(|broker_ids| wire::ReplicaAssignment { broker_ids })
            .collect()
    }

    fn decode(assignments: Self::Wire) -> Result<Self, String> {
        assignments
            .into_iter()
            .map(|one| Codec::decode(one.broker_ids))
            .collect()
    }
}

impl Codec for Vec<PartitionMove> {
    type Wire = Vec<wire::PartitionMove>;

    fn encode(&self) -> Self::Wire {
        self.iter().map(Codec::encode).collect()
    }

    fn decode(moves: Self::Wire) -> Result<Self, String> {
        moves.into_iter().map(Codec::decode).collect()
    }
}

impl Codec for Vec<PlannedMove> {
    type Wire = wire::MovesResult;

    fn encode(&self) -> wire::MovesResult {
        let moves = self.iter().map(Codec::encode).collect();
        wire::MovesResult { moves }
    }

    fn decode(planned: wire::MovesResult) -> Result<Self, String> {
        planned.moves.into_iter().map(Codec::decode).collect()
    }
}

/// What a broker says of itself.
pub fn encode_registration(registration: &Registration) -> wire::Broker {
    wire::Broker {
        lost_controller_replica_id: registration.lost_controller_replica.map(|lost| lost.0),
        is_set_back: registration.is_set_back,
        ..encode_broker(&registration.clone().with_replica(ReplicaId(0)))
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
    } = decode_broker(broker)?;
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
    brokers.map(encode_broker).collect()
}

/// The brokers of a cluster that were sent. The error says what is wrong with them.
pub fn decode_brokers(brokers: Vec<wire::Broker>) -> Result<Vec<Broker>, String> {
    brokers.into_iter().map(decode_broker).collect()
}

/// The UUID of a cluster.
pub fn encode_cluster_id(cluster_id: Uuid) -> Bytes {
    encode_uuid(cluster_id)
}

/// The UUID of a cluster that was sent. The error says what is wrong with it.
pub fn decode_cluster_id(bytes: &[u8]) -> Result<Uuid, String> {
    decode_uuid(bytes)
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
