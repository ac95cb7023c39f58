//! The table of the API for clients: which code answers which method.

use std::sync::Arc;

use highwater_net::{Methods, unary_methods};
use highwater_operations::Operations;
use highwater_proto::rpc::DEFAULT_MESSAGE_BYTES;
use highwater_proto::v1;
use tokio_util::sync::CancellationToken;
use v1::auth_service::LOGIN;
use v1::cluster_service::WATCH_METADATA;
use v1::fetch_service::SUBSCRIBE;
use v1::produce_service::PRODUCE_STREAM;

use crate::access::Access;
use crate::admin::Admin;
use crate::auth::Auth;
use crate::clock::Clock;
use crate::cluster::Cluster;
use crate::connections::Connections;
use crate::erasures::Erasures;
use crate::fetch::Fetch;
use crate::groups::Groups;
use crate::offsets::Offsets;
use crate::placement::Placement;
use crate::produce::Produce;
use crate::queues::Queues;
use crate::recovery::Recovery;
use crate::remote::Remote;
use crate::schemas::Schemas;
use crate::scrub::Scrub;
use crate::search::Search;
use crate::slow_log::SlowLog;
use crate::transactions::Transactions;
use crate::upkeep::Upkeep;

/// The gate checks the size of a message before it comes here.
const ANY_SIZE: usize = usize::MAX;

/// Adds the unary methods of several services.
macro_rules! table {
    ($methods:ident; $($api:ident for $service:expr => $rows:tt)+) => {
        $(unary_methods!($methods, v1::$api, ANY_SIZE, Arc::new($service) => $rows);)+
    };
}

/// All services for clients. `stop` is cancelled when the broker stops.
#[expect(clippy::too_many_lines, reason = "one line for each method")]
pub fn routes(operations: &Operations, stop: &CancellationToken) -> Methods {
    let cluster = || operations.cluster.clone();
    let admin = Admin {
        topics: operations.topics.clone(),
        metrics: Arc::clone(&operations.metrics),
    };
    let groups = Groups {
        groups: operations.groups.clone(),
        metrics: Arc::clone(&operations.metrics),
    };
    let queues = Queues {
        operations: operations.clone(),
        groups: groups.clone(),
    };
    let mut methods = services_with_streams(operations, stop);
    table! {
        methods;
        access_service for Access(operations.access.clone()) => {
            DESCRIBE_USERS: describe_users,
            ALTER_USER: alter_user,
            DESCRIBE_RULES: describe_rules,
            ALTER_RULES: alter_rules,
            EXPLAIN_ACCESS: explain_access,
            DESCRIBE_QUOTAS: describe_quotas,
            ALTER_QUOTA: alter_quota,
        }
        admin_service for admin => {
            CREATE_TOPIC: create_topic,
            DESCRIBE_TOPIC: describe_topic,
            DESCRIBE_TOPICS: describe_topics,
            ALTER_TOPIC: alter_topic,
            DELETE_TOPIC: delete_topic,
            ADD_PARTITIONS: add_partitions,
            TRIM_PARTITIONS: trim_partitions,
        }
        clock_service for Clock(cluster()) => { TRUST_CLOCK: trust_clock }
        connections_service for Connections(cluster()) => { LIST_CONNECTIONS: list_connections }
        groups_service for groups => {
            HEARTBEAT: heartbeat,
            COMMIT_OFFSETS: commit_offsets,
            FETCH_OFFSETS: fetch_offsets,
            DELETE_OFFSETS: delete_offsets,
            DESCRIBE_GROUPS: describe_groups,
            LIST_GROUPS: list_groups,
            DELETE_GROUP: delete_group,
        }
        offsets_service for Offsets(Arc::clone(&operations.reader)) => {
            LIST_OFFSETS: list_offsets,
        }
        placement_service for Placement(operations.placement.clone()) => {
            MOVE_REPLICAS: move_replicas,
            SET_REPLICATION_FACTOR: set_replication_factor,
            CANCEL_MOVES: cancel_moves,
            LIST_MOVES: list_moves,
            TRANSFER_LEADER: transfer_leader,
            DECOMMISSION_BROKER: decommission_broker,
            CANCEL_DECOMMISSION: cancel_decommission,
            REPLACE_BROKER: replace_broker,
        }
        queues_service for queues => {
            HEARTBEAT: heartbeat,
            TAKE: take,
            SETTLE: settle,
            DESCRIBE: describe,
            RESET: reset,
            DELETE: delete,
            LIST_DEAD_LETTERS: list_dead_letters,
            RESOLVE_DEAD_LETTERS: resolve_dead_letters,
            DESCRIBE_CONFIGS: describe_configs,
            ALTER_CONFIGS: alter_configs,
        }
        recovery_service for Recovery(operations.recovery.clone(), operations.topics.clone()) => {
            DESCRIBE_LEADERLESS: describe_leaderless,
            RECOVER_PARTITION: recover_partition,
            SKIP_OFFSETS: skip_offsets,
        }
        remote_service for Remote(operations.backups.clone()) => {
            DESCRIBE_REMOTE: describe_remote,
            LIST_POINTS: list_points,
            REQUEST_POINT: request_point,
            VERIFY_POINT: verify_point,
            RESTORE: restore,
            RELEASE_HOLD: release_hold,
            RESET_BACKUP: reset_backup,
            PRUNE_BACKUP: prune_backup,
        }
        upkeep_service for Upkeep(cluster(), operations.placement.clone()) => {
            BALANCE: balance,
            CHECK_STOP: check_stop,
            SET_MAINTENANCE: set_maintenance,
            UPGRADE_CLUSTER: upgrade_cluster,
            COUNT_LEADERSHIPS: count_leaderships,
            DESCRIBE_BROKER_CONFIG: describe_broker_config,
            ALTER_CLUSTER_CONFIG: alter_cluster_config,
            READ_RECENT_LOG: read_recent_log,
        }
        schema_service for Schemas(operations.schemas.clone()) => {
            REGISTER_SCHEMA: register_schema,
            FIND_SCHEMA: find_schema,
            CHECK_SCHEMA: check_schema,
            GET_SCHEMA: get_schema,
            GET_SCHEMA_VERSION: get_schema_version,
            LIST_SCHEMA_VERSIONS: list_schema_versions,
            DELETE_SCHEMA_VERSIONS: delete_schema_versions,
            GET_SCHEMA_SETTINGS: get_schema_settings,
            ALTER_SCHEMA_SETTINGS: alter_schema_settings,
            FINISH_SCHEMA_IMPORT: finish_schema_import,
        }
        erasure_service for Erasures::new(operations) => {
            ERASE: erase,
            LIST_COMPANION_TOPICS: list_companion_topics,
            DESCRIBE_ERASURES: describe_erasures,
            VERIFY_ERASURE: verify_erasure,
        }
        scrub_service for Scrub(operations.scrubbing.clone()) => { SCRUB: scrub }
        search_service for Search(Arc::clone(&operations.searcher)) => { SEARCH: search }
        slow_log_service for SlowLog(cluster()) => { LIST_SLOW_OPERATIONS: list_slow_operations }
        transactions_service for Transactions(operations.transactions.clone()) => {
            END_TRANSACTION: end_transaction,
            COMMIT_AND_PRODUCE: commit_and_produce,
            LIST_TRANSACTIONS: list_transactions,
            DESCRIBE_TRANSACTION: describe_transaction,
            ABORT_TRANSACTION: abort_transaction,
        }
    }
    methods
}

fn services_with_streams(operations: &Operations, stop: &CancellationToken) -> Methods {
    let mut methods = Methods::default();

    let produce = Arc::new(Produce {
        appender: Arc::clone(&operations.appender),
        transactions: operations.transactions.clone(),
    });
    unary_methods!(methods, v1::produce_service, ANY_SIZE, Arc::clone(&produce) => {
        INIT_PRODUCER_ID: init_producer_id,
        PRODUCE: produce,
    });
    methods.bidi_streaming(&PRODUCE_STREAM, ANY_SIZE, &produce, |produce, request| {
        Box::pin(produce.produce_stream(request))
    });

    let fetch = Arc::new(Fetch(Arc::clone(&operations.reader)));
    unary_methods!(methods, v1::fetch_service, ANY_SIZE, Arc::clone(&fetch) => { FETCH: fetch });
    methods.bidi_streaming(&SUBSCRIBE, ANY_SIZE, &fetch, |fetch, request| {
        Box::pin(fetch.subscribe(request))
    });

    let cluster = Arc::new(Cluster(operations.cluster.clone()));
    unary_methods!(methods, v1::cluster_service, ANY_SIZE, Arc::clone(&cluster) => {
        GET_METADATA: get_metadata,
        DESCRIBE_CLUSTER: describe_cluster,
    });
    methods.server_streaming(&WATCH_METADATA, ANY_SIZE, &cluster, |cluster, request| {
        Box::pin(cluster.watch_metadata(request))
    });

    let auth = Arc::new(Auth {
        authenticator: Arc::clone(&operations.authenticator),
        authorizer: Arc::clone(&operations.authorizer),
        stop: stop.clone(),
    });
    unary_methods!(methods, v1::auth_service, DEFAULT_MESSAGE_BYTES, Arc::clone(&auth) => {
        WHO_AM_I: who_am_i,
    });
    methods.bidi_streaming(&LOGIN, DEFAULT_MESSAGE_BYTES, &auth, |auth, request| {
        Box::pin(auth.login(request))
    });
    methods
}
