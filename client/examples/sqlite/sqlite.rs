//! Books payments into SQLite, each exactly once, whenever the program is killed:
//! `cargo run --example sqlite -- ledger.db worker-1 [HOST:PORT]`. Start several, each with its own
//! name.
//!
//! A record of the topic `payments` has an account as its key and cents as its value. The offset is
//! stored in the same transaction as the balance, so the database alone says what is booked.

use std::time::Duration;

use anyhow::{Context as _, Result};
use highwater_client::{Client, ConsumedRecord, NewTopic, StartOffset};
use rusqlite::{Connection, OptionalExtension as _, TransactionBehavior};

const TOPIC: &str = "payments";
/// Records in one transaction.
const BATCH: usize = 50;
const SCHEMA: &str = "
    CREATE TABLE IF NOT EXISTS balances (account TEXT PRIMARY KEY, cents INTEGER NOT NULL);
    CREATE TABLE IF NOT EXISTS offsets (partition INTEGER PRIMARY KEY, next INTEGER NOT NULL);";

#[tokio::main]
async fn main() -> Result<()> {
    let mut arguments = std::env::args().skip(1);
    let path = arguments.next().unwrap_or_else(|| "ledger.db".into());
    let name = arguments.next().unwrap_or_else(|| "worker-1".into());
    let address = arguments.next().unwrap_or_else(|| "127.0.0.1:7410".into());

    let mut database = open(&path)?;
    database.execute_batch(SCHEMA)?;
    let client = Client::builder().wait_up_to(Duration::from_secs(30));
    let client = client.connect(&address).await?;
    client
        .admin()
        .ensure_topic(NewTopic::new(TOPIC).partitions(6))
        .await?;

    let mut consumer = client
        .consumer()
        .group("ledger")
        .topics([TOPIC])
        // After a crash, the next process of this name takes over at once.
        .instance_id(&name)
        .start_at(move |assigned| {
            let path = path.clone();
            let look_up = move || next_offset(&open(&path)?, assigned.partition);
            async {
                let next = tokio::task::spawn_blocking(look_up).await??;
                anyhow::Ok(next.map_or(StartOffset::Earliest, StartOffset::at))
            }
        })
        .build()
        .await?;

    let mut stop = std::pin::pin!(tokio::signal::ctrl_c());
    loop {
        let mut records = tokio::select! {
            record = consumer.recv() => vec![record?],
            _ = &mut stop => break,
        };
        while records.len() < BATCH
            && let Some(record) = consumer.try_recv()?
        {
            records.push(record);
        }
        book(&mut database, &records)?;
    }
    Ok(consumer.close().await?)
}

fn open(path: &str) -> Result<Connection> {
    let database = Connection::open(path)?;
    database.busy_timeout(Duration::from_secs(60))?;
    Ok(database)
}

fn next_offset(database: &Connection, partition: u32) -> Result<Option<u64>> {
    let query = "SELECT next FROM offsets WHERE partition = ?";
    let next = database.query_row(query, [partition], |row| row.get::<_, i64>(0));
    Ok(next.optional()?.map(i64::cast_unsigned))
}

fn book(database: &mut Connection, records: &[ConsumedRecord]) -> Result<()> {
    // The write lock comes first. A worker that was removed from the group may hold the same
    // records as its successor; whichever is second sees the other's offset.
    let transaction = database.transaction_with_behavior(TransactionBehavior::Immediate)?;
    for record in records {
        let (partition, offset) = (record.partition, record.offset);
        if Some(offset) < next_offset(&transaction, partition)? {
            continue;
        }
        transaction.execute(
            "INSERT INTO balances VALUES (?1, ?2) ON CONFLICT DO UPDATE SET cents = cents + ?2",
            payment(record).with_context(|| format!("{partition}/{offset} is not a payment"))?,
        )?;
        transaction.execute(
            "REPLACE INTO offsets VALUES (?, ?)",
            (partition, i64::try_from(offset + 1)?),
        )?;
    }
    Ok(transaction.commit()?)
}

/// The account and the cents.
fn payment(record: &ConsumedRecord) -> Option<(&str, i64)> {
    let account = str::from_utf8(record.key.as_ref()?).ok()?;
    let cents = str::from_utf8(record.value.as_ref()?).ok()?;
    Some((account, cents.parse().ok()?))
}
