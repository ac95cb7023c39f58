//! The example that writes to SQLite books each payment once, however often it is killed.
//! `HIGHWATER_SQLITE_KILLS` sets how often; ten unless set.

use std::collections::BTreeMap;
use std::process::{Child, Command};
use std::time::Duration;

use highwater_broker::Broker;
use highwater_client::{Client, NewTopic, Record};
use highwater_kit::{example_or_skip, until};
use rusqlite::Connection;

/// Payments that are sent before each kill.
const ROUND: i64 = 1_000;

/// Dropping it sends SIGKILL.
struct Worker(Child);

impl Drop for Worker {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_sqlite_worker_is_exact_over_ten_kills() {
    let Some(program) = example_or_skip("sqlite") else {
        return;
    };
    let kills = std::env::var("HIGHWATER_SQLITE_KILLS").map_or(10, |text| text.parse().unwrap());
    let broker = Broker::builder().in_memory().start().await.unwrap();
    let client = Client::connect(broker.address()).await.unwrap();
    let topic = NewTopic::new("payments").partitions(6);
    client.admin().create_topic(topic).await.unwrap();
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("ledger.db");
    let database = Connection::open(&path).unwrap();
    database.busy_timeout(Duration::from_secs(60)).unwrap();
    // Lets this test read while the workers write.
    database.pragma_update(None, "journal_mode", "wal").unwrap();
    let booked = || {
        let sum = database.query_row("SELECT sum(next) FROM offsets", [], |row| row.get(0));
        sum.unwrap_or(0_i64)
    };
    let start = |number: usize| {
        let mut command = Command::new(&program);
        command.arg(&path).arg(format!("worker-{number}"));
        Worker(command.arg(broker.address()).spawn().unwrap())
    };

    let mut workers = [0, 1, 2].map(start);
    let producer = client.producer().build().unwrap();
    let (mut expected, mut sent) = (BTreeMap::<String, i64>::new(), 0);
    for victim in (0..workers.len()).cycle().take(kills) {
        for cents in sent + 1..=sent + ROUND {
            let (account, value) = (format!("account-{}", cents % 97), cents.to_string());
            let record = Record::to("payments").key(&account).value(&value);
            drop(producer.send(record).await.unwrap());
            *expected.entry(account).or_default() += cents;
        }
        until("work on this round", async || booked() > sent).await;
        assert_eq!(workers[victim].0.try_wait().unwrap(), None);
        workers[victim] = start(victim);
        sent += ROUND;
        eprintln!(
            "killed worker {victim} with {} of {sent} payments booked",
            booked()
        );
    }
    until("all payments", async || booked() == sent).await;
    drop(workers);

    let mut query = database.prepare("SELECT * FROM balances").unwrap();
    let rows = query.query_map([], |row| <(String, i64)>::try_from(row));
    let balances: BTreeMap<_, _> = rows.unwrap().map(Result::unwrap).collect();
    assert_eq!(balances, expected);
}
