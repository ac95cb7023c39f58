//! The time for asynchronous calls of 10 ms each, of which 100 run at once.

use std::time::{Duration, Instant};

use highwater_client::{NewTopic, Record};
use highwater_streams::{App, BoxError, Calls, Client, Topic};

use crate::{running_tasks, support, until};

pub(crate) async fn measure(name: &str, count: u64) -> Result<(), BoxError> {
    let client = Client::connect(&support::brokers()).await?;
    let (input, output) = (format!("{name}-input"), format!("{name}-results"));
    client.admin().create_topic(NewTopic::new(&input)).await?;
    let app = App::new(name).workers(1);
    let call = async |_, number: u64| {
        tokio::time::sleep(Duration::from_millis(10)).await;
        Ok::<_, BoxError>(number)
    };
    app.stream(&Topic::<u64, u64>::json(&input))
        .map_async(Calls::at_most(100), call)
        .try_map(|result| result)
        .to(&Topic::json(&output));
    let mut copy = app.start(&client).await?;
    until(&mut copy, |status| running_tasks(status) == 1).await?;

    let (producer, began) = (client.producer().build()?, Instant::now());
    for number in 0..count {
        let (key, value) = ((number % 10).to_string(), number.to_string());
        drop(
            producer
                .send(Record::to(&input).key(&key).value(&value))
                .await?,
        );
    }
    producer.close().await?;
    until(&mut copy, |status| {
        let mut steps = status.steps.iter();
        steps.any(|step| step.name == "to" && step.events == count)
    })
    .await?;
    let seconds = began.elapsed().as_secs_f64();
    println!("{count} calls from the first record sent to the last commit in {seconds:.2} s");
    Ok(copy.stop().await.map(drop)?)
}
