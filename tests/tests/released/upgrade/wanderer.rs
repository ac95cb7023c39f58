//! A partition with one replica, which moves to each broker that got another program: the two
//! versions copy its log from each other.

use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_client::{Client, Error, Moves, NewTopic, Record, StartOffset};
use highwater_kit::PATIENCE;
use tokio::runtime::Runtime;

use super::scene::Scene;

const TOPIC: &str = "letters";
/// Some segments full.
const RECORDS: u32 = 5_000;
/// Between two looks at whether it has arrived.
const LOOK_AGAIN_AFTER: Duration = Duration::from_millis(20);

/// See the module.
pub(crate) struct Wanderer {
    runtime: Arc<Runtime>,
    client: Client,
}

impl Wanderer {
    pub(crate) fn new(scene: &Scene) -> Self {
        let runtime = Arc::clone(&scene.runtime);
        let client = runtime.block_on(Client::connect(&scene.addresses()));
        let client = client.unwrap();
        runtime.block_on(write(&client)).unwrap();
        Self { runtime, client }
    }

    /// Begins its move to a broker.
    pub(crate) fn send_to(&self, broker: u32) {
        let moves = Moves::new().partition(TOPIC, 0, &[broker]);
        let admin = self.client.admin();
        self.runtime.block_on(admin.reassign(moves)).unwrap();
    }

    /// Whether the move ends in time.
    fn arrives(&self) -> bool {
        self.runtime.block_on(async {
            let (admin, deadline) = (self.client.admin(), Instant::now() + PATIENCE);
            while !admin.reassignments(Some(TOPIC)).await.unwrap().is_empty() {
                if Instant::now() > deadline {
                    return false;
                }
                tokio::time::sleep(LOOK_AGAIN_AFTER).await;
            }
            true
        })
    }

    /// Looks whether all of it arrives at a broker.
    pub(crate) fn assert_arrives_at(&self, broker: u32) {
        assert!(self.arrives(), "it does not get to {broker}");
        self.runtime.block_on(async {
            let admin = self.client.admin();
            let topic = admin.topic(TOPIC).await.unwrap();
            assert_eq!(topic.partitions[0].leader, Some(broker));
            self.read().await.unwrap();
        });
    }

    async fn read(&self) -> Result<(), Error> {
        let consumer = self
            .client
            .consumer()
            .assign(TOPIC, 0, StartOffset::Earliest);
        let mut consumer = consumer.build().await?;
        for number in 0..RECORDS {
            let record = consumer.recv().await?;
            assert_eq!(record.offset, u64::from(number));
            assert_eq!(record.value.as_deref(), Some(text(number).as_bytes()));
        }
        Ok(())
    }
}

async fn write(client: &Client) -> Result<(), Error> {
    let topic = NewTopic::new(TOPIC)
        .partitions(1)
        .replication_factor(1)
        .config("segment.bytes", 65_536);
    client.admin().create_topic(topic).await?;
    let producer = client.producer().build()?;
    for number in 0..RECORDS {
        let record = Record::to(TOPIC).partition(0);
        drop(producer.send(record.value(&text(number))).await?);
    }
    producer.close().await
}

fn text(number: u32) -> String {
    format!("{number:050}")
}
