//! Reads a topic from its start to its end, as a program does that restores its state, and prints
//! the number of records and the seconds: `restore_figures HOST:PORT TOPIC`.

use std::time::Instant;

use anyhow::{Result, bail};
use highwater_client::{Client, StartOffset};

#[tokio::main]
async fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().collect();
    let [_, address, topic] = &arguments[..] else {
        bail!("give HOST:PORT TOPIC");
    };
    let began = Instant::now();
    let client = Client::connect(address).await?;
    let consumer = client.consumer().topic(topic, StartOffset::Earliest);
    let (mut consumer, mut records) = (consumer.build().await?, 0_u64);
    while consumer.next_until_end().await?.is_some() {
        records += 1;
    }
    println!("{records} {}", began.elapsed().as_secs_f64());
    Ok(())
}
