//! Data directories of format 2, opened by today's broker.
//!
//! Their topic `table` is compacted. It has a record without a key, filler frames, a zstd batch
//! that lost records, and a tombstone that waits for its delete horizon. One directory was left by
//! `kill -9`; the other is the same after a start and an orderly stop.

use highwater_client::{ConsumedRecord, Record};

use super::data::{records, started, unpacked};

#[tokio::test]
async fn a_directory_of_format_2_opens_whole_and_goes_on() {
    for name in ["format-2-killed", "format-2-stopped"] {
        let data = unpacked(name);
        let mut expected = "0:null=keyless 4:c=1 6:d=1 7:b=null 8:a=3".to_owned();
        for offset in [9, 10] {
            let (broker, client) = started(&data).await;
            let found: Vec<_> = records(&client, "table", 0)
                .await
                .iter()
                .map(shown)
                .collect();
            assert_eq!(found.join(" "), expected);

            let producer = client.producer().build().unwrap();
            let sent = producer.send(Record::to("table").key("e").value("1")).await;
            assert_eq!(sent.unwrap().await.unwrap().offset, offset);
            producer.close().await.unwrap();
            expected += &format!(" {offset}:e=1");
            drop(client);
            broker.shutdown().await;
        }
    }
}

fn shown(record: &ConsumedRecord) -> String {
    let [key, value] = [&record.key, &record.value]
        .map(|bytes| String::from_utf8_lossy(bytes.as_deref().unwrap_or(b"null")));
    format!("{}:{key}={value}", record.offset)
}
