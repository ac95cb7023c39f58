//! Administration of topics.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use highwater_net::metrics::Metrics;
use highwater_operations::{AddPartitions, AlterTopic, DeleteTopic, NewTopic, Ownership, Topics};
use highwater_proto::CollectTree as _;
use highwater_proto::v1;
use highwater_proto::wire::Wire;
use highwater_storage::Offset;
use tonic::{Request, Response, Status};

use super::decode::{caller, optional_topic_id, partition};
use super::encode::{item_error, topic_id};

/// The admin service.
#[derive(Clone)]
pub(crate) struct Admin {
    pub(crate) topics: Topics,
    pub(crate) metrics: Arc<Metrics>,
}

impl Admin {
    pub(crate) async fn create_topic(
        &self,
        request: Request<v1::CreateTopicRequest>,
    ) -> Result<Response<v1::CreateTopicResponse>, Status> {
        let caller = caller(&request)?;
        let request = request.into_inner();
        let topic = NewTopic {
            name: request.name,
            partitions: (request.partitions > 0).then_some(request.partitions),
            replication_factor: (request.replication_factor > 0)
                .then_some(request.replication_factor),
            configs: request.configs.into_iter().collect_tree(),
            assignments: Vec::new(),
            validate_only: request.validate_only,
        };
        let created = self.topics.create(&caller, topic).await?;
        Ok(Response::new(v1::CreateTopicResponse {
            topic_id: created.id.map_or_else(Bytes::new, topic_id),
            partitions: created.partitions,
            replication_factor: created.replication_factor,
        }))
    }

    pub(crate) async fn describe_topic(
        &self,
        request: Request<v1::DescribeTopicRequest>,
    ) -> Result<Response<v1::DescribeTopicResponse>, Status> {
        let caller = caller(&request)?;
        let v1::DescribeTopicRequest {
            name,
            as_known_here,
            needs_configs,
        } = request.into_inner();
        let described = self
            .topics
            .describe(&caller, &name, as_known_here, needs_configs)
            .await?;
        Ok(Response::new(described.encode()))
    }

    pub(crate) async fn describe_topics(
        &self,
        request: Request<v1::DescribeTopicsRequest>,
    ) -> Result<Response<v1::DescribeTopicsResponse>, Status> {
        let caller = caller(&request)?;
        let request = request.into_inner();
        let configs = request.configs();
        let described = self
            .topics
            .describe_many(&caller, &request.names, request.as_known_here, configs)
            .await?;
        let topics = described.iter().map(Wire::encode).collect();
        Ok(Response::new(v1::DescribeTopicsResponse { topics }))
    }

    pub(crate) async fn alter_topic(
        &self,
        request: Request<v1::AlterTopicRequest>,
    ) -> Result<Response<v1::AlterTopicResponse>, Status> {
        let caller = caller(&request)?;
        let request = request.into_inner();
        let change = AlterTopic {
            name: request.name,
            topic_id: optional_topic_id(&request.topic_id)?,
            set: request.set.into_iter().collect_tree(),
            unset: request.unset,
            validate_only: request.validate_only,
        };
        let ownership = Ownership::overridden_if(request.override_owner);
        self.topics.alter(&caller, change, ownership).await?;
        Ok(Response::new(v1::AlterTopicResponse {}))
    }

    pub(crate) async fn delete_topic(
        &self,
        request: Request<v1::DeleteTopicRequest>,
    ) -> Result<Response<v1::DeleteTopicResponse>, Status> {
        let caller = caller(&request)?;
        let request = request.into_inner();
        let topic = DeleteTopic {
            name: request.name,
            topic_id: optional_topic_id(&request.topic_id)?,
        };
        let ownership = Ownership::overridden_if(request.override_owner);
        let deleted = self.topics.delete(&caller, topic, ownership).await?;
        Ok(Response::new(v1::DeleteTopicResponse {
            topic_id: topic_id(deleted.id),
            backup: deleted.backup.encode(),
        }))
    }

    pub(crate) async fn add_partitions(
        &self,
        request: Request<v1::AddPartitionsRequest>,
    ) -> Result<Response<v1::AddPartitionsResponse>, Status> {
        let caller = caller(&request)?;
        let request = request.into_inner();
        let add = AddPartitions {
            name: request.name,
            topic_id: optional_topic_id(&request.topic_id)?,
            total: request.total_partitions,
            avoid: BTreeSet::new(),
            assignments: Vec::new(),
            validate_only: request.validate_only,
        };
        let ownership = Ownership::overridden_if(request.override_owner);
        self.topics.add_partitions(&caller, add, ownership).await?;
        Ok(Response::new(v1::AddPartitionsResponse {}))
    }

    pub(crate) async fn trim_partitions(
        &self,
        request: Request<v1::TrimPartitionsRequest>,
    ) -> Result<Response<v1::TrimPartitionsResponse>, Status> {
        let caller = caller(&request)?;
        let request = request.into_inner();
        let items = request.items;
        let wanted: Vec<_> = items
            .iter()
            .map(|item| {
                let named = partition(item.partition.as_ref());
                (named, item.before_offset.map(Offset))
            })
            .collect();
        let ownership = Ownership::overridden_if(request.override_owner);
        let trimmed = self.topics.trim(&caller, &wanted, ownership).await?;
        drop(wanted);
        let outcomes = items.into_iter().zip(trimmed).map(|(item, trimmed)| {
            let error = |error| item_error(&self.metrics, "TrimPartitions", error);
            v1::TrimOutcome {
                partition: item.partition,
                log_start_offset: trimmed.as_ref().map_or(0, |log_start| log_start.0),
                error: trimmed.err().map(error),
            }
        });
        let outcomes = outcomes.collect();
        Ok(Response::new(v1::TrimPartitionsResponse { outcomes }))
    }
}
