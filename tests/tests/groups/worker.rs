//! A worker in one call.

use std::sync::Arc;
use std::time::Duration;

use highwater_client::{ConsumedRecord, ProcessingError, StartOffset};
use highwater_kit::wait_on;
use tokio::sync::Notify;

use crate::groups::stage::{Diary, Stage};

const DEAD: &str = "orders-failed";

/// Notes each record; `b` fails each time, `c` the first time.
async fn handle(record: ConsumedRecord, diary: Diary) -> anyhow::Result<()> {
    let key = String::from_utf8(record.key.unwrap().to_vec())?;
    let is_first = diary.place(&key).is_none();
    diary.note(key.clone());
    anyhow::ensure!(key != "b" && !(key == "c" && is_first), "{key} is bad");
    Ok(())
}

#[tokio::test]
async fn what_fails_is_tried_again_and_put_aside_and_the_rest_is_done() {
    let stage = Stage::filled(1, &["a", "b", "c", "last"]).await;
    stage.topic(DEAD, 1).await;
    let (diary, stop) = (Diary::default(), Arc::new(Notify::new()));
    let worker = stage.group().run(4, {
        let (diary, stop) = (diary.clone(), Arc::clone(&stop));
        move |record| {
            let (diary, stop) = (diary.clone(), Arc::clone(&stop));
            async move {
                if record.offset == 3 {
                    stop.notify_one();
                }
                handle(record, diary).await
            }
        }
    });
    let worker = worker.retry(1, Duration::from_millis(1)).dead_letter(DEAD);
    let dead = stage
        .client
        .consumer()
        .assign(DEAD, 0, StartOffset::Earliest);
    let mut dead = dead.build().await.unwrap();
    // It stops when the last record has begun and the one that fails was put aside.
    let stopped = async {
        let record = dead.recv().await.unwrap();
        stop.notified().await;
        record
    };
    let mut record = None;
    let until = async { record = Some(stopped.await) };
    wait_on("the end", worker.until(until)).await.unwrap();
    let record = record.unwrap();
    assert_eq!(record.key.as_deref(), Some(&b"b"[..]));
    let headers: Vec<_> = record
        .headers
        .map(|header| (header.key, header.value.unwrap()))
        .collect();
    let headers: Vec<_> = headers
        .iter()
        .map(|(key, value)| (&key[..], &value[..]))
        .collect();
    assert_eq!(
        headers,
        [
            ("failed.topic", &b"orders"[..]),
            ("failed.partition", b"0"),
            ("failed.offset", b"1"),
            ("failed.error", b"b is bad"),
        ]
    );
    let times = |key: &str| diary.pages().iter().filter(|page| *page == key).count();
    assert_eq!((times("a"), times("b"), times("last")), (1, 2, 1));
    assert_eq!(stage.members().await, 0);
    // The one that waits to be tried again may be left to the next.
    let committed = stage.committed().await;
    assert!(
        committed == [(0, 4)] || (committed == [(0, 2)] && times("c") == 1),
        "{committed:?}"
    );
}

#[tokio::test]
async fn without_a_place_for_it_what_fails_ends_the_worker_and_comes_again() {
    let stage = Stage::filled(1, &["a", "b", "a"]).await;
    let diary = Diary::default();
    let worker = stage
        .group()
        .run(1, move |record| handle(record, diary.clone()));
    let ended = wait_on("the end", worker.until(std::future::pending::<()>())).await;
    let error = ended.unwrap_err();
    assert!(
        matches!(error, ProcessingError::Handler { offset: 1, .. }),
        "{error}"
    );
    assert!(anyhow::Error::from(error).to_string().contains("b is bad"));
    assert_eq!(stage.committed().await, [(0, 1)]);
}
