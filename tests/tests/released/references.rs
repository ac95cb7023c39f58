//! A data directory whose journal refers to frames that only their segment holds.
//!
//! Its broker was killed. `tests/kafka-clients/harness/passing_states.py` writes it.

use highwater_client::Record;
use tempfile::TempDir;

use super::data::{started, unpacked, values};

const LARGE: usize = 200_000;
/// The lengths of the values in the topic `mixed`.
const STORED: [usize; 5] = [3, LARGE, 3, LARGE, 5];

/// Checks the values, appends a large one and a small one, and stops the broker.
async fn goes_on(data: &TempDir, stored: &mut Vec<usize>) {
    let (broker, client) = started(data).await;
    let found = values(&client, "mixed", 0).await;
    assert_eq!(Vec::from_iter(found.iter().map(String::len)), *stored);
    let producer = client.producer().build().unwrap();
    for length in [1, LARGE, 2] {
        let value = "x".repeat(length);
        let sent = producer.send(Record::to("mixed").value(&value)).await;
        sent.unwrap().await.unwrap();
        stored.push(length);
    }
    producer.close().await.unwrap();
    drop(client);
    broker.shutdown().await;
}

#[tokio::test]
async fn a_directory_with_references_opens_whole_and_goes_on() {
    let (data, mut stored) = (unpacked("references-killed"), STORED.to_vec());
    goes_on(&data, &mut stored).await;
    goes_on(&data, &mut stored).await;
}
