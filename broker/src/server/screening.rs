//! Tests the screening of batches with the partition of a running broker.

use std::sync::Arc;

use bytes::Bytes;
use highwater_cluster::SchemaLog;
use highwater_config::Config;
use highwater_consensus::{Acks, Clock, Reply};
use highwater_machines::HostedPartition;
use highwater_net::budget::Budget;
use highwater_net::metrics::{Catalog, Metrics};
use highwater_operations::{CheckedBatch, Lanes, SchemaStore, Screening, Sending};
use highwater_proto::batch::{BatchBuilder, BatchHeader, Compression, NewRecord};
use highwater_proto::v1::CreateTopicRequest;
use highwater_proto::v1::admin_service_client::AdminServiceClient;
use tonic::transport::Endpoint;

use crate::Broker;

async fn partition_of(broker: &Broker) -> Arc<HostedPartition> {
    let address = format!("http://{}", broker.address());
    let address = Endpoint::from_shared(address).unwrap();
    let channel = address.connect_with_connector_lazy(broker.connector());
    let mut admin = AdminServiceClient::new(channel);
    let topic = CreateTopicRequest {
        name: "t".to_owned(),
        partitions: 1,
        ..CreateTopicRequest::default()
    };
    admin.create_topic(topic).await.unwrap();
    let hosted = broker.hosted().load();
    Arc::clone(hosted.iter().next().unwrap())
}

fn batch() -> Bytes {
    let mut builder = BatchBuilder::new();
    builder.append(&NewRecord::default()).unwrap();
    builder.finish(Compression::Lz4, None).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn batches_that_wait_take_memory_though_their_clients_have_gone() {
    let broker = Broker::builder().in_memory().start().await.unwrap();
    let (partition, batch) = (partition_of(&broker).await, batch());
    let metrics = Arc::new(Metrics::new(&mut Catalog::default(), &[]));
    let (config, steps) = (Config::default(), broker.transaction_steps());
    let log = SchemaLog::new(
        steps.partitions.clone(),
        steps.peers.clone(),
        steps.controller.clone(),
    );
    let schemas = SchemaStore::new(log, &config.schemas, Clock::default());
    let screening = Screening::new(&config, steps, schemas, metrics);
    let all = u32::try_from(Config::default().produce.check_threads).unwrap();
    let busy = screening.threads.acquire_many(all).await.unwrap();
    let (budget, lanes) = (Budget::new(100), Lanes::default());
    for _ in 0..2 {
        let (reply, client) = Reply::once();
        drop(client);
        let checked = CheckedBatch::unread(batch.clone(), BatchHeader::parse(&batch).unwrap());
        let sending = Sending {
            partition: Arc::clone(&partition),
            topic: partition.shared.config(),
            checked,
            acks: Acks::default(),
            reply,
            charge: budget.try_charge(40).map(Arc::new),
        };
        screening.send(&lanes, sending);
    }
    assert_eq!(budget.free_bytes(), 20);
    drop(busy);
    // The memory is released when the batches are done.
    assert!(budget.clone().charge(100).await.is_some());
    broker.shutdown().await;
}
