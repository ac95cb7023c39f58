//! What the configs of a topic do to its batches.

use bytes::Bytes;
use highwater_broker::Broker;
use highwater_kafka::ErrorCode;
use highwater_proto::batch::{Compression, Records};

use crate::kafka::records::{self, batch, batch_of};

#[tokio::test(flavor = "multi_thread")]
async fn batches_get_the_codec_of_their_topic() {
    for (name, codec) in [
        ("gzip", Compression::Gzip),
        ("zstd", Compression::Zstd),
        ("uncompressed", Compression::None),
    ] {
        let configs = [("compression.type", name), ("compression.gzip.level", "9")];
        let (_broker, mut client) = records::start(records::builder(), &configs).await;
        for (offset, sent) in [(0, Compression::None), (2, Compression::Lz4), (4, codec)] {
            let batch = batch_of(b"value", &[1, 2], sent, Some(offset));
            // The second is a retry.
            for _ in 0..2 {
                assert_eq!(client.append(batch.clone()).await, Ok(offset.into()));
            }
            let stored = Bytes::from(client.batches_from(offset.into()).await);
            let stored = Records::open(stored, 1 << 20).unwrap();
            assert_eq!(stored.header().compression, codec);
            let read = stored.map(|record| record.map(|it| (it.timestamp_ms, it.value)).unwrap());
            let value = Some(Bytes::from("value"));
            assert_eq!(Vec::from_iter(read), [(1, value.clone()), (2, value)]);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_may_be_as_large_as_every_reader_takes() {
    let directory = tempfile::tempdir().unwrap();
    let builder = Broker::builder()
        .data_dir(directory.path())
        .configure(|config| config.storage.min_free_bytes = 0)
        .kafka_address("127.0.0.1:0");
    let (_broker, mut client) =
        records::start(builder, &[("max.message.bytes", "104857600")]).await;
    let of = |mib: usize| batch_of(&vec![7; (mib << 20) - 100], &[1], Compression::None, None);
    let largest = of(63);
    assert_eq!(client.append(largest.clone()).await, Ok(0));
    assert_eq!(client.batches_from(0).await.len(), largest.len());
    assert_eq!(client.append(of(64)).await, Err(ErrorCode::MessageTooLarge));
}

#[tokio::test(flavor = "multi_thread")]
async fn min_insync_replicas_counts_only_up_to_the_replicas() {
    let configs = [("min.insync.replicas", "2")];
    let (_broker, mut client) = records::start(records::builder(), &configs).await;
    assert_eq!(client.append(batch(&[1])).await, Ok(0));
}
