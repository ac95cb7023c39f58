//! Records that fail come again, up to the delivery limit, and in order if the group asks for it.

use std::sync::{Arc, Mutex};

use highwater_client::Job;
use highwater_kit::in_time;

use crate::queues::stage::{DELIVERY_LIMIT, Stage, expect, record};

#[tokio::test]
async fn a_released_record_comes_again_until_the_delivery_limit() {
    let stage = Stage::new(&[(DELIVERY_LIMIT, "3")]).await;
    stage.fill(2).await;
    let mut jobs = stage.jobs().await;
    expect(&mut jobs, 0, 1).await.release().await.unwrap();
    expect(&mut jobs, 0, 2).await.give_back().await.unwrap();
    drop(expect(&mut jobs, 0, 2).await);
    stage.state_when(|state| state.locked == 0).await;
    expect(&mut jobs, 0, 3).await.release().await.unwrap();
    expect(&mut jobs, 1, 1).await.accept().await.unwrap();
    assert_eq!(stage.finished().await.exhausted, 1);
}

#[tokio::test]
async fn a_record_waits_for_the_earlier_ones_of_its_key() {
    let stage = Stage::new(&[("queue.order", "key")]).await;
    let keys = ["a", "a", "b"];
    stage.produce(keys.map(|key| record().key(key))).await;
    let mut jobs = stage.jobs().await;
    let first = expect(&mut jobs, 0, 1).await;
    expect(&mut jobs, 2, 1).await.accept().await.unwrap();
    assert_eq!(stage.state().await.blocked, 1);
    first.release().await.unwrap();
    expect(&mut jobs, 0, 2).await.accept().await.unwrap();
    expect(&mut jobs, 1, 1).await.accept().await.unwrap();
}

#[tokio::test]
async fn no_key_is_overtaken_through_retries() {
    const KEYS: [&str; 4] = ["a", "b", "c", "d"];
    let stage = Stage::new(&[("queue.order", "key"), ("queue.retry.backoff.ms", "5")]).await;
    let keys = KEYS.into_iter().cycle().take(60);
    stage.produce(keys.map(|key| record().key(key))).await;
    let attempts = Arc::new(Mutex::new(Vec::<u64>::new()));
    let worker = stage.queue().run(8, {
        let attempts = Arc::clone(&attempts);
        move |job: Job| {
            attempts.lock().unwrap().push(job.record.offset);
            let fails = job.record.offset.is_multiple_of(3) && job.delivery_count < 3;
            std::future::ready(if fails { Err("not yet") } else { Ok(()) })
        }
    });
    in_time(worker.until(stage.finished())).await.unwrap();
    let attempts = attempts.lock().unwrap();
    assert_eq!(attempts.len(), 60 + 2 * 20);
    for key in 0..4 {
        let of_key = attempts.iter().filter(|offset| **offset % 4 == key);
        assert!(of_key.is_sorted(), "{attempts:?}");
    }
}
