//! Data directories of format 3, opened by today's broker.
//!
//! Their checkpoints are differential, and leave logs of the topic `wide` to their bases. The
//! cluster was founded with balancing on. One directory was left by `kill -9`; the other is the
//! same after a start and an orderly stop.

use highwater_client::Record;

use super::data::{records, started, unpacked};

#[tokio::test]
async fn a_directory_of_format_3_opens_whole_and_goes_on() {
    for name in ["format-3-killed", "format-3-stopped"] {
        let data = unpacked(name);
        for added in 0..2 {
            let (broker, client) = started(&data).await;
            assert!(client.admin().cluster().await.unwrap().is_balancing);
            assert_eq!(records(&client, "wide", 0).await.len(), 41 + added);
            for partition in 1..24 {
                let found = records(&client, "wide", partition).await;
                let values = Vec::from_iter(found.iter().flat_map(|record| &record.value));
                assert_eq!(values, [&format!("first of {partition}")]);
            }

            let producer = client.producer().build().unwrap();
            let sent = producer.send(Record::to("wide").partition(0).value("new"));
            sent.await.unwrap().await.unwrap();
            producer.close().await.unwrap();
            drop(client);
            broker.shutdown().await;
        }
    }
}
