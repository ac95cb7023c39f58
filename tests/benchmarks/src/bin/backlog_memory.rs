//! The memory that a streams app needs for a backlog, if one of its two instances is ten times
//! slower. The fast instance must hold its events until the slow one has got as far.
//!
//! `backlog_memory EVENTS` needs a broker at `HIGHWATER_BROKERS`, and prints the peak resident
//! memory of the fast instance. It works on Linux only.

use std::path::Path;
use std::process::{Child, Command};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use highwater_client::{NewTopic, Record};
use highwater_streams::{App, Backend, BoxError, Client, Topic};

const PARTITIONS: u32 = 4;
const KEYS: u64 = 10_000;
const VALUE_BYTES: usize = 100;
/// The time of the first event. Ten events follow in each millisecond.
const START_MS: i64 = 1_700_000_000_000;
/// The slow instance works for this long, and then sleeps nine times as long.
const TIME_SLICE: Duration = Duration::from_millis(20);

/// A process of this program, which is killed when this is dropped.
struct Process(Child);

impl Process {
    fn start(arguments: [&str; 3]) -> Result<Self, BoxError> {
        let mut command = Command::new(std::env::current_exe()?);
        Ok(Self(command.args(arguments).spawn()?))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        drop(self.0.kill().and_then(|()| self.0.wait()));
    }
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let brokers = std::env::var("HIGHWATER_BROKERS").unwrap_or("127.0.0.1:7410".to_owned());
    let client = Client::connect(&brokers).await?;
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match arguments[..] {
        [events] => measure(&client, events).await,
        ["--feed", name, events] => feed(&client, name, events.parse()?).await,
        ["--slow", name, folder] => Ok(app(name, folder.as_ref(), true).run(&brokers).await?),
        _ => Err("give the number of events".into()),
    }
}

fn input(name: &str) -> String {
    format!("{name}-input")
}

fn app(name: &str, folder: &Path, is_slow: bool) -> App {
    let app = App::new(name).state(Backend::Disk(folder.into()));
    let app = app.workers(1);
    let slice_began = Mutex::new(Instant::now());
    let slow_down = move |value: String| {
        if is_slow
            && let Ok(mut began) = slice_began.lock()
            && began.elapsed() >= TIME_SLICE
        {
            std::thread::sleep(9 * TIME_SLICE);
            *began = Instant::now();
        }
        value
    };
    app.stream(&Topic::<String, String>::text(&input(name)))
        .map(slow_down)
        .key_by(|value| value.trim_end().to_owned())
        .reduce(|_, next| next)
        .to(&Topic::text(&format!("{name}-results")));
    app
}

async fn feed(client: &Client, name: &str, events: u64) -> Result<(), BoxError> {
    let topic = input(name);
    let new_topic = NewTopic::new(&topic).partitions(PARTITIONS);
    let new_topic = new_topic.config("retention.ms", "-1");
    client.admin().create_topic(new_topic).await?;
    let producer = client.producer().build()?;
    for (event, partition) in (0..events).zip((0..PARTITIONS).cycle()) {
        let value = format!("{:<VALUE_BYTES$}", event * 7919 % KEYS);
        let record = Record::to(&topic).key("").value(&value);
        let record = record.timestamp_ms(START_MS + i64::try_from(event / 10)?);
        drop(producer.send(record.partition(partition)).await?);
    }
    Ok(producer.close().await?)
}

/// The events are written by another process, whose memory does not count.
async fn measure(client: &Client, events: &str) -> Result<(), BoxError> {
    let name = format!("backlog-{}", std::process::id());
    if !Process::start(["--feed", &name, events])?
        .0
        .wait()?
        .success()
    {
        return Err("the events could not be written".into());
    }
    let slow_folder = tempfile::tempdir()?;
    let fast_folder = tempfile::tempdir()?;
    let _slow = Process::start(["--slow", &name, &slow_folder.path().to_string_lossy()])?;
    let mut fast = app(&name, fast_folder.path(), false).start(client).await?;
    let mut largest_lead = 0;
    loop {
        if let Ok(ended) = tokio::time::timeout(Duration::from_secs(1), fast.wait()).await {
            ended?;
        }
        let mut commits = client.admin().committed_offsets(&name).await?;
        commits.retain(|partition, _| *partition.topic == input(&name));
        let offsets: Vec<u64> = commits.values().map(|offset| offset.0).collect();
        let read: u64 = offsets.iter().sum();
        let slowest = offsets.iter().min().copied().unwrap_or(0);
        largest_lead = largest_lead.max(read - slowest * offsets.len() as u64);
        if read == events.parse::<u64>()? {
            break;
        }
    }
    let status = std::fs::read_to_string("/proc/self/status")?;
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let peak = peak.ok_or("/proc/self/status has no peak")?.trim();
    println!("{events} events, up to {largest_lead} ahead of the slowest partition: {peak}");
    fast.stop().await?;
    Ok(())
}
