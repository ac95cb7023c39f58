//! Queues: the members of share groups, the records that they take, and the configs of groups.

mod records;

use highwater_net::AnswerCharges;
use highwater_operations::{
    ConfigEdit, ConfigEdits, DescribedQueue, Operations, Resolution, ShareDialect, ShareHeartbeat,
};
use highwater_proto::queue::Start;
use highwater_proto::v1;
use highwater_proto::{CollectTree as _, SortIndirect as _};
use highwater_topic::config_keys::{self, Overrides, Setting};
use tonic::{Request, Response, Status};

use super::decode::{caller, invalid, partition};
use super::groups::Groups;

/// The queues service.
pub(crate) struct Queues {
    pub(crate) operations: Operations,
    /// Encodes what both services say about groups.
    pub(crate) groups: Groups,
}

impl Queues {
    fn description(&self, queue: DescribedQueue) -> v1::QueueDescription {
        let (state, error) = match queue.state {
            Ok(state) => (state, None),
            Err(error) => (None, Some(self.groups.error("Describe", error))),
        };
        v1::QueueDescription {
            partition: Some(self.groups.name_partition(queue.partition)),
            error,
            state,
        }
    }
}

fn configs(overrides: &Overrides) -> v1::GroupConfigs {
    let config = |setting: Setting| v1::GroupConfig {
        name: setting.name.to_owned(),
        value: setting.value,
        is_set: setting.is_override,
        help: setting.documentation.to_owned(),
    };
    let settings = config_keys::group::describe(overrides);
    v1::GroupConfigs {
        configs: settings.into_iter().map(config).collect(),
    }
}

fn topic_of(queue: &v1::QueueDescription) -> Option<&str> {
    queue.partition.as_ref().map(|it| it.topic.as_str())
}

impl Queues {
    pub(crate) async fn heartbeat(
        &self,
        request: Request<v1::QueueHeartbeatRequest>,
    ) -> Result<Response<v1::QueueHeartbeatResponse>, Status> {
        let caller = caller(&request)?;
        let request = request.into_inner();
        let topics = request.topics;
        let beat = ShareHeartbeat {
            group: &request.group_id,
            member: &request.member_id,
            epoch: request.member_epoch,
            client_id: &request.client_id,
            rack: "",
            topics: (!topics.is_empty()).then(|| topics.into_iter().collect_tree()),
            dialect: ShareDialect::Native,
        };
        let groups = &self.operations.groups;
        let membership = groups.share_heartbeat(&caller, beat).await?;
        let assignment = membership.assignment.map(|partitions| v1::QueueAssignment {
            topics: self.groups.name_partitions(&partitions),
        });
        Ok(Response::new(v1::QueueHeartbeatResponse {
            member_epoch: membership.epoch,
            heartbeat_interval_ms: membership.heartbeat_interval_ms,
            assignment,
        }))
    }

    pub(crate) async fn take(
        &self,
        request: Request<v1::TakeRequest>,
    ) -> Result<Response<v1::TakeResponse>, Status> {
        let caller = caller(&request)?;
        let taking = records::take(&self.operations, &caller, request.into_inner());
        let (taken, charge) = taking.await?;
        let mut response = Response::new(taken);
        let charges = AnswerCharges::default();
        charges.add(charge);
        response.extensions_mut().insert(charges);
        Ok(response)
    }

    pub(crate) async fn settle(
        &self,
        request: Request<v1::SettleRequest>,
    ) -> Result<Response<v1::SettleResponse>, Status> {
        let caller = caller(&request)?;
        let settling = records::settle(&self.operations, &caller, request.into_inner());
        Ok(Response::new(settling.await?))
    }

    pub(crate) async fn describe(
        &self,
        request: Request<v1::DescribeQueuesRequest>,
    ) -> Result<Response<v1::DescribeQueuesResponse>, Status> {
        let caller = caller(&request)?;
        let (groups, group) = (&self.operations.groups, request.into_inner().group_id);
        let described = groups.describe_queues(&caller, &group, None).await?;
        let described = described.into_iter().flatten();
        let mut queues = Vec::from_iter(described.map(|queue| self.description(queue)));
        queues.sort_indirect_by(|a, b| topic_of(a).cmp(&topic_of(b)));
        Ok(Response::new(v1::DescribeQueuesResponse { queues }))
    }

    pub(crate) async fn reset(
        &self,
        request: Request<v1::ResetQueuesRequest>,
    ) -> Result<Response<v1::ResetQueuesResponse>, Status> {
        let caller = caller(&request)?;
        let request = request.into_inner();
        let mut queues = Vec::with_capacity(request.queues.len());
        for queue in &request.queues {
            let named = partition(queue.partition.as_ref());
            queues.push((named, Start::Offset(queue.offset)));
        }
        let (groups, dialect) = (&self.operations.groups, ShareDialect::Native);
        let resetting = groups.reset_queues(&caller, &request.group_id, dialect, &queues);
        resetting.await?;
        Ok(Response::new(v1::ResetQueuesResponse {}))
    }

    pub(crate) async fn delete(
        &self,
        request: Request<v1::DeleteQueuesRequest>,
    ) -> Result<Response<v1::DeleteQueuesResponse>, Status> {
        let caller = caller(&request)?;
        let request = request.into_inner();
        let (groups, dialect) = (&self.operations.groups, ShareDialect::Native);
        let deleting = groups.delete_queues(&caller, &request.group_id, dialect, &request.topics);
        deleting.await?;
        Ok(Response::new(v1::DeleteQueuesResponse {}))
    }

    pub(crate) async fn list_dead_letters(
        &self,
        request: Request<v1::ListDeadLettersRequest>,
    ) -> Result<Response<v1::ListDeadLettersResponse>, Status> {
        let caller = caller(&request)?;
        let request = request.into_inner();
        let listing = self.operations.queues.list_dead_letters(
            &caller,
            &request.group_id,
            partition(request.partition.as_ref()),
            request.before_offset,
            request.max_letters,
        );
        let letters = listing.await?;
        Ok(Response::new(v1::ListDeadLettersResponse { letters }))
    }

    pub(crate) async fn resolve_dead_letters(
        &self,
        request: Request<v1::ResolveDeadLettersRequest>,
    ) -> Result<Response<v1::ResolveDeadLettersResponse>, Status> {
        let caller = caller(&request)?;
        let request = request.into_inner();
        let resolution = match request.action() {
            v1::DeadLetterAction::Replay => Resolution::Replay,
            v1::DeadLetterAction::Discard => Resolution::Discard,
            v1::DeadLetterAction::Unspecified => {
                return Err(invalid("`action` is missing: choose replay or discard").into());
            }
        };
        let resolving = self.operations.queues.resolve_dead_letters(
            &caller,
            &request.group_id,
            partition(request.partition.as_ref()),
            request.start_offset..request.end_offset.unwrap_or(u64::MAX),
            resolution,
        );
        let resolved = resolving.await?;
        Ok(Response::new(v1::ResolveDeadLettersResponse {
            count: resolved.count,
            next_offset: resolved.next.map(|offset| offset.0),
        }))
    }

    pub(crate) async fn describe_configs(
        &self,
        request: Request<v1::DescribeGroupConfigsRequest>,
    ) -> Result<Response<v1::GroupConfigs>, Status> {
        let caller = caller(&request)?;
        let group = request.into_inner().group_id;
        let overrides = self.operations.groups.configs(&caller, &group).await?;
        Ok(Response::new(configs(&overrides)))
    }

    pub(crate) async fn alter_configs(
        &self,
        request: Request<v1::AlterGroupConfigsRequest>,
    ) -> Result<Response<v1::GroupConfigs>, Status> {
        let caller = caller(&request)?;
        let request = request.into_inner();
        let mut edits = Vec::new();
        for (name, value) in request.set {
            edits.push((name, ConfigEdit::Set(value)));
        }
        edits.extend((request.unset.into_iter()).map(|name| (name, ConfigEdit::Unset)));
        let change = ConfigEdits {
            edits,
            reset_others: false,
            validate_only: request.validate_only,
        };
        let editing = (self.operations.groups).edit_configs(&caller, &request.group_id, change);
        Ok(Response::new(configs(&editing.await?)))
    }
}
