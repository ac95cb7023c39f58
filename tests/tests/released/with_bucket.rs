//! Opens the released data directories that come with a bucket.

use highwater_broker::Broker;
use highwater_client::{Client, StartOffset};
use tempfile::TempDir;

use super::data::builder;

/// A broker on `data`, with the bucket that lies in `golden`.
pub(crate) async fn start(data: &TempDir, golden: &TempDir) -> (Broker, Client) {
    let url = golden.path().join("bucket").to_str().unwrap().to_owned();
    let builder = builder(data).configure(|config| {
        config.remote.url = url;
        config.groups.offsets_retention_ms = 3_650 * 86_400_000;
    });
    let broker = builder.start().await.unwrap();
    let client = Client::connect(broker.address()).await.unwrap();
    (broker, client)
}

/// The committed values of a topic, without their padding.
pub(crate) async fn values(client: &Client, topic: &str) -> Vec<String> {
    let consumer = client.consumer().topic(topic, StartOffset::Earliest);
    let (mut consumer, mut values) = (consumer.build().await.unwrap(), Vec::new());
    while let Some(record) = consumer.next_until_end().await.unwrap() {
        let value = String::from_utf8(record.value.unwrap().into()).unwrap();
        values.push(value.trim().to_owned());
    }
    values
}
