//! DescribeConfigs, AlterConfigs, IncrementalAlterConfigs and ListConfigResources.
//!
//! Topics, groups and the default broker have configs that change at run time. Those of a single
//! broker are read-only, and the other kinds of resources have none.

use highwater_kafka::ErrorCode;
use highwater_kafka::messages::{
    AlterConfigsRequest, AlterConfigsResourceResponse, AlterConfigsResponse, ConfigResource,
    DescribeConfigsRequest, DescribeConfigsResponse, DescribeConfigsResult,
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse, IncrementallyAlterableConfig,
    ListConfigResourcesRequest, ListConfigResourcesResponse,
};
use highwater_net::access::{Permission, Resource};
use highwater_operations::{
    BrokerState, Cluster, ConfigEdit, ConfigEdits, Groups, OFFSETS_TOPIC, Topics,
};
use highwater_proto::{ApiError, Reason};

use super::call::Call;
use super::cluster_configs;
use super::config_entries::{self, Entry};
use super::items::{self, invalid_request};

const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const BROKER_LOGGER: i8 = 8;
const CLIENT_METRICS: i8 = 16;
const GROUP: i8 = 32;
const RESOURCE_TYPES: [i8; 5] = [TOPIC, BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP];

/// The type and the name of a resource.
type ResourceKey = (i8, String);

pub(super) async fn describe(
    cluster: &Cluster,
    topics: &Topics,
    groups: &Groups,
    call: &Call,
    request: DescribeConfigsRequest,
) -> DescribeConfigsResponse {
    topics.catch_up().await;
    let wanted = request.resources.into_iter().map(|one| {
        (
            (one.resource_type, one.resource_name),
            one.configuration_keys.unwrap_or_default(),
        )
    });
    let describe = |resource: ResourceKey, names: Vec<String>| async move {
        let mut entries = match resource.0 {
            GROUP => config_entries::of_group(&groups.configs(&call.caller, &resource.1).await?),
            _ => entries_of(cluster, topics, call, &resource)?,
        };
        entries.retain(|entry| names.is_empty() || names.contains(&entry.name));
        for entry in &mut entries {
            if !request.include_synonyms {
                entry.synonyms = Vec::new();
            }
            if !request.include_documentation {
                entry.documentation = None;
            }
        }
        Ok(entries)
    };
    let outcomes = items::for_each(&topics.config, wanted, describe).await;
    let results = outcomes
        .into_iter()
        .map(|((resource_type, resource_name), outcome)| {
            let (error_code, error_message) = items::status(call, &outcome);
            DescribeConfigsResult {
                error_code,
                error_message,
                resource_type,
                resource_name,
                configs: outcome.unwrap_or_default(),
            }
        });
    DescribeConfigsResponse {
        results: results.collect(),
        ..Default::default()
    }
}

fn entries_of(
    cluster: &Cluster,
    topics: &Topics,
    call: &Call,
    (resource_type, name): &ResourceKey,
) -> Result<Vec<Entry>, ApiError> {
    call.caller
        .may(Permission::DescribeConfigs, resource(*resource_type, name)?)?;
    let me = cluster.config.broker_id;
    match *resource_type {
        TOPIC if name == OFFSETS_TOPIC && cluster.coordinators_id().is_some() => {
            let compacted = [("cleanup.policy".to_owned(), "compact".to_owned())];
            Ok(config_entries::of_topic(&cluster.config, &compacted.into()))
        }
        TOPIC => Ok(config_entries::of_topic(
            &cluster.config,
            &topics
                .find(&call.caller, Permission::DescribeConfigs, name)?
                .overrides,
        )),
        BROKER if *name == me.to_string() => {
            let mut brokers = cluster.overview(&call.caller).brokers;
            let own = brokers.iter().find(|broker| broker.id.0 == me).cloned();
            brokers.retain(|broker| broker.state == BrokerState::Active);
            Ok(config_entries::of_broker(
                &cluster.controller.config(),
                &cluster_configs::values(cluster),
                brokers.len(),
                own.as_ref(),
            ))
        }
        BROKER if name.is_empty() => Ok(config_entries::of_cluster(&cluster_configs::values(
            cluster,
        ))),
        BROKER => Err(invalid_request(format!(
            "this is broker {me}: ask each broker for its own configs"
        ))),
        _ => Ok(Vec::new()),
    }
}

/// AlterConfigs: the configs that the request leaves out return to their defaults.
pub(super) async fn replace(
    cluster: &Cluster,
    topics: &Topics,
    groups: &Groups,
    call: &Call,
    request: AlterConfigsRequest,
) -> AlterConfigsResponse {
    let wanted = request.resources.into_iter().map(|resource| {
        let edits = resource
            .configs
            .into_iter()
            .map(|one| Ok((one.name, ConfigEdit::Set(required(one.value)?))));
        let edits = edits.collect::<Result<_, _>>().map(|edits| ConfigEdits {
            edits,
            reset_others: true,
            validate_only: request.validate_only,
        });
        ((resource.resource_type, resource.resource_name), edits)
    });
    AlterConfigsResponse {
        responses: apply(cluster, topics, groups, call, wanted).await,
        ..Default::default()
    }
}

/// IncrementalAlterConfigs.
pub(super) async fn edit(
    cluster: &Cluster,
    topics: &Topics,
    groups: &Groups,
    call: &Call,
    request: IncrementalAlterConfigsRequest,
) -> IncrementalAlterConfigsResponse {
    let wanted = request.resources.into_iter().map(|resource| {
        let edits = resource.configs.into_iter().map(decode_edit);
        let edits = edits.collect::<Result<_, _>>().map(|edits| ConfigEdits {
            edits,
            reset_others: false,
            validate_only: request.validate_only,
        });
        ((resource.resource_type, resource.resource_name), edits)
    });
    IncrementalAlterConfigsResponse {
        responses: apply(cluster, topics, groups, call, wanted).await,
        ..Default::default()
    }
}

fn decode_edit(config: IncrementallyAlterableConfig) -> Result<(String, ConfigEdit), ApiError> {
    let edit = match config.config_operation {
        0 => ConfigEdit::Set(required(config.value)?),
        1 => ConfigEdit::Unset,
        2 => ConfigEdit::Append(required(config.value)?),
        3 => ConfigEdit::Subtract(required(config.value)?),
        other => {
            return Err(invalid_request(format!(
                "there is no config operation {other}"
            )));
        }
    };
    Ok((config.name, edit))
}

async fn apply(
    cluster: &Cluster,
    topics: &Topics,
    groups: &Groups,
    call: &Call,
    wanted: impl Iterator<Item = (ResourceKey, Result<ConfigEdits, ApiError>)>,
) -> Vec<AlterConfigsResourceResponse> {
    let apply = |(resource_type, name): ResourceKey, change: Result<ConfigEdits, _>| async move {
        call.caller
            .may(Permission::AlterConfigs, resource(resource_type, &name)?)?;
        if resource_type == TOPIC {
            return topics.edit_configs(&call.caller, &name, change?).await;
        }
        if resource_type == GROUP {
            let edited = groups.edit_configs(&call.caller, &name, change?).await;
            return edited.map(drop);
        }
        if resource_type == BROKER && name.is_empty() {
            return cluster_configs::apply(cluster, call, change?).await;
        }
        // Nothing is set, so unsetting succeeds. `kafka-reassign-partitions --verify` does that.
        if change?
            .edits
            .iter()
            .all(|(_, edit)| *edit == ConfigEdit::Unset)
        {
            return Ok(());
        }
        Err(invalid_request(match resource_type {
            CLIENT_METRICS => {
                "Highwater does not collect client metrics (KIP-714), and has no setting for it: \
                 see `highwater cluster clients`, or export them from the client"
            }
            BROKER => {
                "configs are set for all brokers (--entity-default), or in a broker's own file: \
                 see `highwater cluster config`"
            }
            _ => "set log.level for all brokers instead (--entity-default)",
        }))
    };
    let outcomes = items::for_each(&topics.config, wanted, apply).await;
    let results = outcomes
        .into_iter()
        .map(|((resource_type, resource_name), outcome)| {
            let (error_code, error_message) = items::status(call, &outcome);
            AlterConfigsResourceResponse {
                error_code,
                error_message,
                resource_type,
                resource_name,
            }
        });
    results.collect()
}

pub(super) async fn list_resources(
    cluster: &Cluster,
    topics: &Topics,
    groups: &Groups,
    call: &Call,
    request: ListConfigResourcesRequest,
) -> ListConfigResourcesResponse {
    let types: &[i8] = match &request.resource_types[..] {
        _ if call.version == 0 => &[CLIENT_METRICS],
        [] => &RESOURCE_TYPES,
        types => types,
    };
    let mut response = ListConfigResourcesResponse::default();
    if let Err(error) = call
        .caller
        .may(Permission::DescribeConfigs, Resource::Cluster)
    {
        response.error_code = call.code(&error);
        return response;
    }
    if !types.iter().all(|one| RESOURCE_TYPES.contains(one)) {
        response.error_code = ErrorCode::UnsupportedVersion;
        return response;
    }
    topics.catch_up().await;
    let topics = cluster
        .all_topics(&call.caller)
        .into_iter()
        .map(|topic| (TOPIC, topic.name));
    let brokers = cluster.overview(&call.caller).brokers.into_iter();
    let groups = groups.configured(&call.caller).into_iter();
    response.config_resources = topics
        .chain(brokers.map(|broker| (BROKER, broker.id.to_string())))
        .chain(groups.map(|group| (GROUP, group)))
        .filter(|(resource_type, _)| types.contains(resource_type))
        .map(|(resource_type, resource_name)| ConfigResource {
            resource_name,
            resource_type,
        })
        .collect();
    response
}

/// The value of a config, which the protocol allows to be null.
pub(super) fn required(value: Option<String>) -> Result<String, ApiError> {
    value.ok_or_else(|| ApiError::new(Reason::InvalidConfig, "the value of a config is null"))
}

/// What access rules call a resource that has configs.
fn resource(resource_type: i8, name: &str) -> Result<Resource<'_>, ApiError> {
    match resource_type {
        TOPIC => Ok(Resource::Topic(name)),
        GROUP => Ok(Resource::Group(name)),
        BROKER | BROKER_LOGGER | CLIENT_METRICS => Ok(Resource::Cluster),
        other => Err(invalid_request(format!(
            "there is no resource type {other}"
        ))),
    }
}
