//! How long a copy needs until it answers for tasks that another copy ran.
//!
//! The app has two tasks, and keeps 1,000 random characters for each key. `NEXMARK_STANDBYS` sets
//! its number of standbys.

use std::path::Path;
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use highwater_client::{NewTopic, Record, StartOffset};
use highwater_streams::aggregate::{count, max};
use highwater_streams::{App, Backend, BoxError, Client, Topic};
use rand::distr::{Alphanumeric, SampleString};

use crate::{POLL_INTERVAL, running_tasks, support, until};

/// The argument of the process that is killed. Its state folder follows.
pub(crate) const COPY: &str = "--copy";
const TASKS: u32 = 2;
const VALUE_BYTES: usize = 1000;

fn standbys() -> Result<u32, BoxError> {
    Ok(std::env::var("NEXMARK_STANDBYS").map_or(Ok(0), |count| count.parse())?)
}

/// Answers only for a key that it has seen before, so an answer proves that the state is there.
fn app(name: &str, folder: &Path) -> Result<App, BoxError> {
    let app = App::new(name)
        .state(Backend::Disk(folder.into()))
        .standbys(standbys()?)
        .session_timeout(Duration::from_secs(5));
    app.stream(&Topic::<u64, _>::text(&format!("{name}-input")))
        .aggregate((count(), max(String::clone)))
        .changes()
        .flat_map(|row| row.map(|(count, _)| count).filter(|count| *count > 1))
        .to(&Topic::json(&format!("{name}-results")));
    Ok(app)
}

/// Sends the first `keys` keys to the tasks in turn.
async fn send(client: &Client, name: &str, keys: u64) -> Result<(), BoxError> {
    let (producer, topic) = (client.producer().build()?, format!("{name}-input"));
    for (key, partition) in (0..keys).zip((0..TASKS).cycle()) {
        let key = key.to_string();
        let value = Alphanumeric.sample_string(&mut rand::rng(), VALUE_BYTES);
        let record = Record::to(&topic).key(&key).value(&value);
        drop(producer.send(record.partition(partition)).await?);
    }
    Ok(producer.close().await?)
}

async fn build_state(name: &str, keys: u64, folder: &Path) -> Result<Client, BoxError> {
    if keys < TASKS.into() {
        return Err("each task needs a key: use more events".into());
    }
    let client = Client::connect(&support::brokers()).await?;
    let input = NewTopic::new(&format!("{name}-input")).partitions(TASKS);
    client.admin().create_topic(input).await?;
    send(&client, name, keys).await?;
    app(name, folder)?.run_to_end_on(&client).await?;
    Ok(client)
}

/// Repeats a key of each task, and returns when all had answered.
async fn probe(client: &Client, name: &str) -> Result<Instant, BoxError> {
    send(client, name, TASKS.into()).await?;
    let results = format!("{name}-results");
    let mut answers = client
        .consumer()
        .topic(&results, StartOffset::Earliest)
        .build()
        .await?;
    for _ in 0..TASKS {
        answers.recv().await?;
    }
    Ok(Instant::now())
}

/// From the start of a copy with an empty state folder to its answers.
pub(crate) async fn restore(name: &str, keys: u64) -> Result<(), BoxError> {
    let client = build_state(name, keys, tempfile::tempdir()?.path()).await?;
    let (folder, began) = (tempfile::tempdir()?, Instant::now());
    let copy = app(name, folder.path())?.start(&client).await?;
    let took = probe(&client, name).await? - began;
    let entries = copy.status().restored_records;
    println!("{entries} entries of {VALUE_BYTES} bytes restored in {took:.2?}");
    copy.stop().await?;
    Ok(())
}

/// Dropping it kills the process.
struct Victim(Child);

impl Drop for Victim {
    fn drop(&mut self) {
        drop(self.0.kill().and_then(|()| self.0.wait()));
    }
}

pub(crate) async fn copy(name: &str) -> Result<(), BoxError> {
    let folder = std::env::args()
        .nth(2)
        .ok_or("the state folder is missing")?;
    Ok(app(name, folder.as_ref())?.run(&support::brokers()).await?)
}

/// From the end of a killed copy's session to the answer of its task in the other copy.
pub(crate) async fn takeover(name: &str, keys: u64) -> Result<(), BoxError> {
    let folders = (tempfile::tempdir()?, tempfile::tempdir()?);
    let client = build_state(name, keys, folders.0.path()).await?;
    let mut command = Command::new(std::env::current_exe()?);
    let victim = Victim(command.arg(COPY).arg(folders.0.path()).spawn()?);
    one_member(&client, name).await?;
    let mut survivor = app(name, folders.1.path())?.start(&client).await?;
    let standbys = usize::from(standbys()? > 0);
    until(&mut survivor, |status| {
        running_tasks(status) == 1 && status.ready_standbys == standbys
    })
    .await?;

    let restored = survivor.status().restored_records;
    drop(victim);
    let (ended, answered) = tokio::try_join!(one_member(&client, name), probe(&client, name))?;
    println!(
        "{standbys} standbys: answer {:.0?} after the session's end, {} entries restored",
        answered - ended,
        survivor.status().restored_records - restored
    );
    survivor.stop().await?;
    Ok(())
}

/// Waits until the group has one member, and returns the last time at which it had not.
async fn one_member(client: &Client, name: &str) -> Result<Instant, BoxError> {
    let mut before = Instant::now();
    loop {
        let asked = Instant::now();
        if client.admin().group(name).await?.members.len() == 1 {
            return Ok(before);
        }
        before = asked;
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
