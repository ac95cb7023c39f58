//! What the examples share: their command line, and feeding their input.

use std::collections::HashSet;

use highwater_client::{Client, NewTopic, Record};
use highwater_streams::{App, BoxError, Time};
use serde::Serialize;

/// A record of an example's input.
pub(crate) struct Event {
    pub(crate) topic: &'static str,
    pub(crate) key: String,
    pub(crate) value: String,
    pub(crate) time: Time,
}

impl Event {
    /// An event whose value is JSON.
    #[allow(dead_code, reason = "some examples read plain text")]
    pub(crate) fn json(
        topic: &'static str,
        key: impl ToString,
        value: impl Serialize,
        time: Time,
    ) -> Self {
        let value = serde_json::to_string(&value).expect("the examples' types fit JSON");
        Self {
            topic,
            key: key.to_string(),
            value,
            time,
        }
    }
}

/// The brokers that `highwater` would use without a profile.
pub(crate) fn brokers() -> String {
    std::env::var("HIGHWATER_BROKERS").unwrap_or("127.0.0.1:7410".to_owned())
}

/// Does what the first argument says.
pub(crate) async fn main(app: App, input: impl IntoIterator<Item = Event>) -> Result<(), BoxError> {
    match std::env::args().nth(1).as_deref() {
        None => app.run(&brokers()).await?,
        Some("--to-end") => println!("{:?}", app.run_to_end(&brokers()).await?),
        Some("--feed") => feed(&Client::connect(&brokers()).await?, input).await?,
        Some(_) => return Err("use --feed, --to-end, or no argument to run until Ctrl-C".into()),
    }
    Ok(())
}

/// Writes events to their topics, and creates those that are missing.
pub(crate) async fn feed(
    client: &Client,
    input: impl IntoIterator<Item = Event>,
) -> Result<(), highwater_client::Error> {
    let producer = client.producer().build()?;
    let mut topics = HashSet::new();
    for event in input {
        if topics.insert(event.topic) {
            client
                .admin()
                .ensure_topic(NewTopic::new(event.topic))
                .await?;
        }
        let record = Record::to(event.topic).key(&event.key).value(&event.value);
        drop(
            producer
                .send(record.timestamp_ms(event.time.as_millis()))
                .await?,
        );
    }
    producer.close().await
}
