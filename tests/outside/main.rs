//! The program that `run depend` builds outside of the workspace.

use highwater_broker::Broker;
use highwater_client::{Client, NewTopic, Record};
use highwater_streams::{App, Topic, at};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let broker = Broker::builder().in_memory().start().await?;
    let client = Client::connect(broker.address()).await?;
    client.admin().ensure_topic(NewTopic::new("words")).await?;
    let producer = client.producer().build()?;
    let sent = producer.send(Record::to("words").value("hello")).await?;
    assert_eq!(sent.await?.offset, 0);
    producer.close().await?;
    broker.shutdown().await;

    let words: Topic<String, String> = Topic::text("words");
    let copies: Topic<String, String> = Topic::text("copies");
    let app = App::new("copy");
    app.stream(&words).to(&copies);
    let test = app.test();
    let input = test.input(&words);
    input.send("key".into(), "hello".into(), at("10:00:00"));
    assert_eq!(test.output(&copies).take()[0].1, "hello");
    Ok(())
}
