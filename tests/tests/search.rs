//! Searches at the leader, with and without the key index, through the client crate.

use std::fs;
use std::path::{Path, PathBuf};

use highwater_broker::{Broker, BrokerBuilder};
use highwater_client::schemas::{Definition, Format};
use highwater_client::{
    Client, ConfigChanges, ConsumedRecord, NewTopic, Offset, Reason, Record, Search, StartOffset,
};
use highwater_kit::until;

const TOPIC: &str = "orders";
const MIB: u64 = 1 << 20;

async fn start(builder: BrokerBuilder, topic: NewTopic) -> (Broker, Client) {
    let broker = builder.without_ports().start().await.unwrap();
    let client = Client::builder().connector(broker.connector());
    let client = client.connect(broker.address()).await.unwrap();
    client.admin().create_topic(topic).await.unwrap();
    (broker, client)
}

fn topic() -> NewTopic {
    NewTopic::new(TOPIC).partitions(1)
}

/// Sends keys and values.
async fn produce(client: &Client, records: impl IntoIterator<Item = (Vec<u8>, String)>) {
    let producer = client.producer().build().unwrap();
    for (key, value) in records {
        let record = Record::to(TOPIC).key(&key).value(&value);
        drop(producer.send(record).await.unwrap());
    }
    producer.flush().await.unwrap();
}

/// The matches, and the bytes that were scanned for them.
async fn run(mut search: Search) -> (Vec<ConsumedRecord>, u64) {
    let mut records = Vec::new();
    let mut scanned_bytes = 0;
    while let Some(page) = search.next_page().await.unwrap() {
        records.extend(page.records);
        scanned_bytes += page.scanned_bytes;
    }
    (records, scanned_bytes)
}

/// Checks a search in both directions. Returns the most bytes that one of them has scanned.
async fn check(search: &Search, expected: &[ConsumedRecord]) -> u64 {
    let (forward, forward_bytes) = run(search.clone()).await;
    let (mut backward, backward_bytes) = run(search.clone().backward()).await;
    backward.reverse();
    assert_eq!(forward, expected);
    assert_eq!(backward, expected);
    forward_bytes.max(backward_bytes)
}

/// What a committed consumer gets of the records that `is_wanted`.
async fn consume(
    client: &Client,
    is_wanted: impl Fn(&ConsumedRecord) -> bool,
) -> Vec<ConsumedRecord> {
    let builder = client.consumer().assign(TOPIC, 0, StartOffset::Earliest);
    let mut consumer = builder.build().await.unwrap();
    let mut records = Vec::new();
    while let Some(record) = consumer.next_until_end().await.unwrap() {
        records.push(record);
    }
    records.retain(is_wanted);
    records
}

fn has_key(key: &[u8]) -> impl Fn(&ConsumedRecord) -> bool {
    move |record| record.key.as_deref() == Some(key)
}

#[tokio::test]
async fn a_search_returns_what_a_committed_consumer_gets() {
    let (_broker, client) = start(Broker::builder().in_memory(), topic()).await;
    let plain = || (0..40).map(|n| (vec![b'a' + n % 2], format!(r#"{{"n":{n}}}"#)));
    produce(&client, plain()).await;
    let admin = client.admin();
    let end = admin.find_offset(TOPIC, 0, StartOffset::Latest);
    let end = end.await.unwrap().offset.0;
    admin.skip_offsets(TOPIC, 0, end..1 << 40).await.unwrap();
    let producer = client.producer().transactional("t").await.unwrap();
    for commits in [false, true, false] {
        let transaction = producer.transaction().await.unwrap();
        let record = Record::to(TOPIC).key("a").value(r#"{"n":99}"#);
        transaction.send(record).await.unwrap().await.unwrap();
        if commits {
            transaction.commit().await.unwrap();
        } else {
            transaction.abort().await.unwrap();
        }
        produce(&client, plain()).await;
    }
    let open = producer.transaction().await.unwrap();
    let record = Record::to(TOPIC).key("a").value(r#"{"n":99}"#);
    open.send(record).await.unwrap().await.unwrap();
    produce(&client, plain()).await;

    let expected = consume(&client, has_key(b"a")).await;
    assert_eq!(expected.len(), 4 * 20 + 1);
    let search = client.search(TOPIC, 0).key("a");
    for page_records in [0, 1, 7] {
        check(&search.clone().page_records(page_records), &expected).await;
    }
    check(&search.clone().offsets(3..=8), &expected[2..5]).await;
    let committed = &expected[40..41];
    check(&search.condition("n = 99"), committed).await;
}

#[tokio::test]
async fn what_cannot_be_searched_is_an_error_or_a_note() {
    let (_broker, client) = start(Broker::builder().in_memory(), topic()).await;
    let values = [r#"{"n":1}"#, "text", r#"{"n":2,"late":true}"#, "text"];
    produce(&client, values.map(|value| (vec![], value.to_owned()))).await;
    let search = || client.search(TOPIC, 0);

    let error = search().condition("n >").next_page().await.unwrap_err();
    assert_eq!(error.reason(), Reason::InvalidRequest);
    assert!(error.to_string().contains("4"), "{error}");

    let mut paged = search().condition("late OR typo OR n = 1").page_records(1);
    while paged.next_page().await.unwrap().is_some() {}
    let expected = [
        "no scanned record has the field `typo`",
        "some values are not JSON, so they have no fields (2 records)",
    ];
    assert_eq!(paged.notes(), expected);

    let admin = client.admin();
    let trimmed = admin.trim_partition(TOPIC, 0, Some(Offset(2)));
    trimmed.await.unwrap();
    let left = consume(&client, |_| true).await;
    check(&search(), &left).await;
    let error = search().offsets(0..).next_page().await.unwrap_err();
    assert_eq!(error.reason(), Reason::OffsetOutOfRange);
    let mut skipping = search().offsets(0..).skip_deleted();
    assert_eq!(skipping.next_page().await.unwrap().unwrap().records, left);
    let note = "partition 0: offsets 0 to 1 are deleted";
    assert_eq!(skipping.notes(), [note]);
}

fn index_files(data_dir: &Path) -> Vec<PathBuf> {
    let entries = |path: PathBuf| fs::read_dir(path).into_iter().flatten().flatten();
    let replicas = entries(data_dir.join("index"));
    let files = replicas.flat_map(|replica| entries(replica.path()));
    files.map(|file| file.path()).collect()
}

/// About 12 MiB with many keys, and these two in the middle and near the end.
async fn fill(client: &Client, rare_keys: [Vec<u8>; 2]) {
    let key = |n: u32| match n {
        1500 | 2900 => rare_keys[0].clone(),
        700 => rare_keys[1].clone(),
        _ => format!("key-{n}").into_bytes(),
    };
    let records = (0..3000).map(|n| (key(n), format!("{n:4096}")));
    produce(client, records).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_index_saves_reads_in_both_tiers_and_changes_no_result() {
    let (data_dir, bucket) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let builder = Broker::builder().data_dir(data_dir.path());
    let builder = builder.configure(|config| {
        config.remote.url = bucket.path().to_str().unwrap().to_owned();
        config.remote.chunk_bytes = MIB;
        config.remote.check_ms = 20;
    });
    let evicting = topic().config("local.retention.bytes", 0);
    let (_broker, client) = start(builder, evicting).await;
    let (admin, schemas) = (client.admin(), client.schemas());
    let string = Definition::new(Format::Avro, r#""string""#);
    let id = schemas.register("orders-key", &string).await.unwrap().id;
    let encoded = schemas.encoder(id).await.unwrap().encode("bob").unwrap();
    fill(&client, [b"ada".to_vec(), encoded.clone()]).await;
    until("the eviction", async || {
        let partition = admin.topic(TOPIC).await.unwrap().partitions.remove(0);
        partition.remote.is_some_and(|it| it.local_start.0 > 2000)
    })
    .await;
    let ada = consume(&client, has_key(b"ada")).await;
    let bob = consume(&client, has_key(&encoded)).await;
    assert_eq!((ada.len(), bob.len()), (2, 1));
    let search = || client.search(TOPIC, 0);
    assert!(check(&search().key("ada"), &ada).await > 11 * MIB);
    assert!(index_files(data_dir.path()).is_empty());

    let set_index = async |is_on: bool| {
        let change = ConfigChanges::new().set("search.index", is_on);
        admin.alter_topic(TOPIC, change).await.unwrap();
    };
    set_index(true).await;
    let is_indexed = async || run(search().key("nobody")).await.1 < 2 * MIB;
    until("the index", is_indexed).await;
    assert!(check(&search().key("ada"), &ada).await < 6 * MIB);
    assert!(check(&search().condition("_key = 'bob'"), &bob).await < 4 * MIB);
    assert!(check(&search().key(&encoded), &bob).await < 4 * MIB);
    assert!(check(&search().key(&encoded).without_decoding(), &bob).await < 4 * MIB);
    assert!(check(&search().condition("_timestamp < '2000-01-01'"), &[]).await < 2 * MIB);

    // A write makes the indexer look at the files again.
    let rebuild = async || {
        produce(&client, [(vec![], String::new())]).await;
        until("a new index", is_indexed).await;
    };
    for file in index_files(data_dir.path()) {
        if let Ok(bytes) = fs::read(&file) {
            fs::write(&file, &bytes[..bytes.len() / 8]).unwrap();
        }
    }
    check(&search().key("ada"), &ada).await;
    rebuild().await;
    for file in index_files(data_dir.path()) {
        drop(fs::remove_file(file));
    }
    check(&search().key("ada"), &ada).await;
    rebuild().await;

    set_index(false).await;
    let is_gone = async || index_files(data_dir.path()).is_empty();
    until("the removal of the index", is_gone).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_index_of_a_compacted_topic_is_rebuilt_after_compaction() {
    let data_dir = tempfile::tempdir().unwrap();
    let builder = Broker::builder().data_dir(data_dir.path());
    let builder = builder.configure(|config| config.compaction.check_ms = 100);
    let (_broker, client) = start(builder, topic().config("search.index", true)).await;
    fill(&client, [b"ada".to_vec(), b"bob".to_vec()]).await;
    let search = || client.search(TOPIC, 0);
    let is_indexed = async || run(search().key("nobody")).await.1 < 2 * MIB;
    until("the index", is_indexed).await;
    let old_files = index_files(data_dir.path());

    let compact = ConfigChanges::new().set("cleanup.policy", "compact");
    let compact = compact.set("max.compaction.lag.ms", 1);
    client.admin().alter_topic(TOPIC, compact).await.unwrap();
    let is_compacted = async || run(search().key("ada")).await.0.len() == 1;
    until("the compaction", is_compacted).await;
    let is_replaced = async || old_files.iter().all(|file| !file.exists());
    until("the removal of the old index", is_replaced).await;
    until("the new index", is_indexed).await;
    let ada = consume(&client, has_key(b"ada")).await;
    assert!(check(&search().key("ada"), &ada).await < 4 * MIB);
}
