//! The delay from the event that closes a window until a consumer has the window's final answer.
//!
//! The app finds each auction's highest bid in each 10 ms. The input is sent twice: as fast as
//! possible, and then at half of that rate. A paced event carries the time at which it was due, so
//! a producer that falls behind adds to the delay.

use std::time::{Duration, Instant};

use highwater_client::{NewTopic, Record, StartOffset};
use highwater_streams::aggregate::max;
use highwater_streams::{App, BoxError, Client, Time, Topic, Tumbling, Windowed};

use crate::queries::Offer;
use crate::{events, running_tasks, support, until};

const WINDOW: Duration = Duration::from_millis(10);
/// The bids among so many events are sent again and again.
const DISTINCT_EVENTS: u64 = 1000;

pub(crate) async fn measure(name: &str, count: u64) -> Result<(), BoxError> {
    let client = Client::connect(&support::brokers()).await?;
    let (input, output) = (format!("{name}-bids"), format!("{name}-results"));
    client.admin().create_topic(NewTopic::new(&input)).await?;
    let app = App::new(name).workers(1);
    let events = Topic::<u64, Offer>::json(&input).disorder(Duration::ZERO);
    app.stream(&events.max_delay(Duration::from_secs(1)))
        .window(Tumbling::of(WINDOW))
        .aggregate(max(|offer: &Offer| offer.price))
        .to(&Topic::json(&output));
    let mut copy = app.start(&client).await?;
    until(&mut copy, |status| running_tasks(status) == 1).await?;

    let began = Instant::now();
    send(&client, &input, count, |_| now()).await?;
    until(&mut copy, |status| status.summary.records >= count).await?;
    let highest = count as f64 / began.elapsed().as_secs_f64();

    let start = now() + Duration::from_millis(200);
    let due = move |number: u64| start + Duration::from_secs_f64(2.0 * number as f64 / highest);
    // No event closes the last window.
    let reading = tokio::spawn(delays_ms(
        client.clone(),
        output,
        start..due(count) - 2 * WINDOW,
    ));
    send(&client, &input, count, due).await?;
    let mut delays = reading.await??;
    delays.sort_unstable();
    let most = delays.last().ok_or("no window closed: use more events")?;
    let [p50, p99] = [50, 99].map(|percent| delays[delays.len() * percent / 100]);
    println!(
        "highest rate {highest:.0} events/s; at half of it p50 {p50} ms, p99 {p99} ms, \
         max {most} ms of {} answers; {} late events",
        delays.len(),
        copy.stop().await?.late
    );
    Ok(())
}

fn now() -> Time {
    Time::from_millis(jiff::Timestamp::now().as_millisecond())
}

async fn send(
    client: &Client,
    topic: &str,
    count: u64,
    due: impl Fn(u64) -> Time,
) -> Result<(), BoxError> {
    let events = (0..DISTINCT_EVENTS).map(events::event);
    let bids = Vec::from_iter(events.filter(|event| event.topic == "bids"));
    let producer = client.producer().build()?;
    for (number, bid) in (0..count).zip(bids.iter().cycle()) {
        let time = due(number);
        while now() < time {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        let record = Record::to(topic).key(&bid.key).value(&bid.value);
        drop(producer.send(record.timestamp_ms(time.as_millis())).await?);
    }
    Ok(producer.close().await?)
}

/// For each answer of a window that ends within `span`, how long after that end it was read.
async fn delays_ms(
    client: Client,
    topic: String,
    span: std::ops::Range<Time>,
) -> Result<Vec<i64>, BoxError> {
    let consumer = client.consumer().topic(&topic, StartOffset::Latest);
    let (mut consumer, mut delays) = (consumer.build().await?, Vec::new());
    loop {
        let value = consumer.recv().await?.value.unwrap_or_default();
        let window: Windowed<u64> = serde_json::from_slice(&value)?;
        if window.end >= span.end {
            return Ok(delays);
        }
        if window.end > span.start {
            delays.push(now().as_millis() - window.end.as_millis());
        }
    }
}
