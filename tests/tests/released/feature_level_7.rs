//! Data directories of feature level 7 with their bucket, opened by today's broker.
//!
//! The topic `t` has the values 0 to 39 in a chunk each, of which a page lists 32. Then come an
//! aborted transaction that only its chunk knows, a committed one, and a record that is not
//! uploaded. One directory was left by `kill -9`; the other is the same after a start and an
//! orderly stop.

use highwater_kit::eventually;

use super::data::unpacked;
use super::with_bucket::{start, values};

#[tokio::test]
async fn a_directory_of_feature_level_7_reads_its_bucket() {
    for name in ["feature-level-7-killed", "feature-level-7-stopped"] {
        let data = unpacked(name);
        let (broker, client) = start(&data, &data).await;
        // It rises to the base level as it starts, and deletes nothing until it is told to.
        let hold = eventually(async || client.admin().backup_status().await.unwrap().hold);
        assert_eq!(hold.await, "upgrade");
        assert_eq!(client.admin().cluster().await.unwrap().feature_level, 9);
        let last = ["committed", "tail"].map(str::to_owned);
        let expected = (0..40).map(|it| it.to_string()).chain(last);
        assert_eq!(values(&client, "t").await, Vec::from_iter(expected));
        let remote = client.admin().topic("t").await.unwrap().partitions[0].remote;
        assert_eq!(
            remote.map(|it| (it.end.0, it.local_start.0)),
            Some((43, 43))
        );
        drop(client);
        broker.shutdown().await;
    }
}
