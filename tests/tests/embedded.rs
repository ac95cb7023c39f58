//! The client crate and a broker in one program, as in a user's tests.

use highwater_broker::Broker;
use highwater_client::{Client, Error, Moves, NewTopic, Reason, Reassignment, Record, StartOffset};

async fn round_trip(client: &Client) -> Result<(), Error> {
    let flights = NewTopic::new("flights").partitions(3);
    client.admin().create_topic(flights).await?;
    let producer = client.producer().build()?;
    let record = Record::to("flights").key("AA").value("JFK,MIA");
    let receipt = producer.send(record).await?.await?;
    assert_eq!(receipt.offset, 0);
    producer.close().await?;

    let mut consumer = client
        .consumer()
        .assign("flights", receipt.partition, StartOffset::Earliest)
        .build()
        .await?;
    let record = consumer.recv().await?;
    assert_eq!(record.value.as_deref(), Some(&b"JFK,MIA"[..]));
    Ok(())
}

#[tokio::test]
async fn a_client_needs_no_port() {
    let broker = Broker::builder()
        .in_memory()
        .without_ports()
        .start()
        .await
        .expect("it starts");
    let client = Client::builder()
        .connector(broker.connector())
        .connect(broker.address())
        .await
        .expect("it connects");
    round_trip(&client).await.expect("records come back");
    drop(client);
    broker.shutdown().await;
}

#[tokio::test]
async fn a_consumer_can_go_back_to_the_start_as_often_as_it_likes() {
    let broker = Broker::builder()
        .in_memory()
        .without_ports()
        .start()
        .await
        .expect("it starts");
    let client = Client::builder()
        .connector(broker.connector())
        .connect(broker.address())
        .await
        .expect("it connects");
    reread(&client).await.expect("records come again");
    drop(client);
    broker.shutdown().await;
}

/// Reads a partition from its start more often than one connection carries calls at a time.
async fn reread(client: &Client) -> Result<(), Error> {
    const RECORDS: u64 = 100;
    const ROUNDS: usize = 300;
    let flights = NewTopic::new("flights").partitions(1);
    client.admin().create_topic(flights).await?;
    let producer = client.producer().build()?;
    for _ in 0..RECORDS {
        drop(
            producer
                .send(Record::to("flights").value("JFK,MIA"))
                .await?,
        );
    }
    producer.close().await?;

    let mut consumer = client
        .consumer()
        .assign("flights", 0, StartOffset::Earliest)
        .build()
        .await?;
    for _ in 0..ROUNDS {
        for offset in 0..RECORDS {
            assert_eq!(consumer.recv().await?.offset, offset);
        }
        consumer.seek("flights", 0, StartOffset::Earliest)?;
    }
    Ok(())
}

#[tokio::test]
async fn a_client_connects_to_the_port_that_was_free() {
    let broker = Broker::builder()
        .in_memory()
        .start()
        .await
        .expect("it starts");
    let client = Client::connect(broker.address())
        .await
        .expect("it connects");
    round_trip(&client).await.expect("records come back");
}

#[tokio::test]
async fn a_client_hears_that_its_broker_has_stopped() {
    let broker = Broker::builder()
        .in_memory()
        .without_ports()
        .start()
        .await
        .expect("it starts");
    let (connector, address) = (broker.connector(), broker.address().to_owned());
    broker.shutdown().await;
    let connecting = Client::builder()
        .connector(connector)
        .connect(&address)
        .await;
    let error = connecting.expect_err("nobody is there");
    assert!(error.to_string().contains("has stopped"), "{error}");
}

#[tokio::test]
async fn an_admin_describes_and_plans_in_the_types_of_the_client() {
    let broker = Broker::builder().in_memory().without_ports();
    let broker = broker.start().await.expect("it starts");
    let client = Client::builder().connector(broker.connector());
    let client = client.connect(broker.address()).await.unwrap();
    round_trip(&client).await.unwrap();
    let admin = client.admin();

    let topology = admin.linearizable_topology(&[]).await.unwrap();
    let (only, flights) = (&topology.brokers[0], &topology.topics[0]);
    assert_eq!(topology.controller, Some(only.id));
    assert_eq!(flights.partitions[2].replicas, [only.id]);
    assert_eq!(
        admin.topology(&["other".to_owned()]).await.unwrap().topics,
        []
    );
    assert_eq!(
        admin.topic_on(only, "flights").await.unwrap().id,
        flights.id
    );
    let status = admin.broker_status(only).await.unwrap();
    assert_eq!(status.id, only.id);
    assert_eq!(status.cluster.brokers, topology.brokers);

    let in_place = Moves::new().partition("flights", 0, &[only.id]);
    assert_eq!(admin.reassign(in_place).await.unwrap(), []);
    assert_eq!(admin.reassignments(None).await.unwrap(), []);
    let too_many = Reassignment::replication_factor("flights", 2).validate_only();
    let refused = admin.reassign(too_many).await.unwrap_err();
    assert_eq!(refused.reason(), Reason::InvalidReplicationFactor);
    drop((admin, client));
    broker.shutdown().await;
}
