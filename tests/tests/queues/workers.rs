//! Workers share a group's records.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::join_all;
use highwater_client::{Header, Job, NewTopic, Offset, Reason};
use highwater_kit::{in_time, until};
use highwater_proto::v1;
use tokio::sync::{Barrier, Semaphore, mpsc};

use crate::queues::stage::{DELIVERY_LIMIT, GROUP, Stage, TOPIC, expect, next, record};

const HEARTBEAT: (&str, &str) = ("share.heartbeat.interval.ms", "50");

#[tokio::test]
async fn a_job_has_its_whole_record_and_does_not_come_again_once_accepted() {
    let stage = Stage::new(&[]).await;
    let headers = [Header::new("trace", "4bf9"), Header::new("trace", "")];
    let first = record().key("ada").headers(&headers).timestamp_ms(1_000);
    stage.produce([first, record()]).await;
    let mut jobs = stage.jobs().await;
    let job = expect(&mut jobs, 0, 1).await;
    let got = &job.record;
    assert_eq!((&*got.topic, got.timestamp_ms), (TOPIC, 1_000));
    assert_eq!(got.key.as_deref(), Some(&b"ada"[..]));
    assert_eq!(got.value.as_deref(), Some(&b"x"[..]));
    assert_eq!(Vec::from_iter(got.headers.iter()), headers);
    job.accept().await.unwrap();
    jobs.close().await.unwrap();

    let mut jobs = stage.jobs().await;
    expect(&mut jobs, 1, 1).await.accept().await.unwrap();
    // A worker that waits gets a record that comes later.
    assert!(jobs.try_recv().unwrap().is_none());
    stage.fill(1).await;
    expect(&mut jobs, 2, 1).await.accept().await.unwrap();
    assert_eq!(stage.finished().await.accepted, 3);
}

#[tokio::test]
async fn what_a_handler_returns_is_its_verdict() {
    let stage = Stage::new(&[(DELIVERY_LIMIT, "2")]).await;
    stage.fill(5).await;
    let worker = stage.queue().run(4, |job: Job| async move {
        match (job.record.offset, job.delivery_count) {
            (1, 1) | (2, _) => return Err("it fails"),
            (3, 1) => panic!("as the test wants"),
            (4, _) => job.reject("it is bad").await.unwrap(),
            _ => {}
        }
        Ok(())
    });
    in_time(worker.until(stage.finished())).await.unwrap();
    let state = stage.state().await;
    assert_eq!((state.accepted, state.exhausted, state.rejected), (3, 1, 1));
}

#[tokio::test]
async fn a_worker_takes_only_for_its_free_handlers_and_lets_them_finish_when_it_stops() {
    let stage = Stage::new(&[]).await;
    stage.fill(10).await;
    let (gate, (begin, mut begun)) = (Arc::new(Semaphore::new(0)), mpsc::channel(10));
    let worker = stage.queue().run(3, {
        let gate = Arc::clone(&gate);
        move |_: Job| {
            let gate = Arc::clone(&gate);
            begin.try_send(()).unwrap();
            async move { gate.acquire().await.map(|permit| permit.forget()) }
        }
    });
    let stop = async {
        for _ in 0..3 {
            begun.recv().await.unwrap();
        }
        assert_eq!(stage.state().await.locked, 3);
        // The handlers share this thread, so they go on only after the worker has stopped.
        gate.add_permits(10);
    };
    in_time(worker.until(stop)).await.unwrap();
    let state = stage.state().await;
    assert_eq!((state.accepted, state.locked, state.available), (3, 0, 7));
}

#[tokio::test]
async fn twenty_workers_share_one_partition() {
    const WORKERS: usize = 20;
    let stage = Stage::new(&[]).await;
    stage.fill(20 * WORKERS).await;
    let all_hold_one = Barrier::new(WORKERS);
    let work = async || {
        let (mut jobs, mut offsets) = (stage.jobs().await, Vec::new());
        for round in 0..20 {
            let job = next(&mut jobs).await;
            if round == 0 {
                all_hold_one.wait().await;
            }
            offsets.push(job.record.offset);
            drop(job.accept());
        }
        jobs.close().await.unwrap();
        offsets
    };
    let offsets = in_time(join_all((0..WORKERS).map(|_| work()))).await;
    assert_eq!(BTreeSet::from_iter(offsets.concat()).len(), 20 * WORKERS);
    assert_eq!(stage.state().await.lag(), 0);
}

#[tokio::test]
async fn one_held_record_keeps_none_of_100_000_others_back() {
    const OTHERS: usize = 100_000;
    let stage = Stage::new(&[]).await;
    let records = std::iter::repeat_n(record(), 1 + OTHERS);
    stage.produce_in_batches(16 << 10, records).await;
    let mut holder = stage.jobs().await;
    let held = expect(&mut holder, 0, 1).await;
    let mut jobs = stage.queue().prefetch(1_000).build().await.unwrap();
    let others = async {
        for _ in 0..OTHERS {
            drop(jobs.recv().await.unwrap().accept());
        }
    };
    in_time(others).await;
    jobs.close().await.unwrap();
    let state = stage.state().await;
    assert_eq!((state.start_offset, state.lag()), (0, 1));
    held.accept().await.unwrap();
    assert_eq!(stage.state().await.accepted, 100_001);
}

#[tokio::test]
async fn prefetched_records_go_back_unused_and_jobs_in_hand_are_released_at_the_close() {
    let stage = Stage::new(&[]).await;
    stage.fill(8).await;
    let mut first = stage.queue().prefetch(7).build().await.unwrap();
    let in_hand = expect(&mut first, 0, 1).await;
    let mut second = stage.queue().prefetch(7).build().await.unwrap();
    let accepted = next(&mut second).await;
    assert_eq!(accepted.delivery_count, 1);
    accepted.accept().await.unwrap();
    second.close().await.unwrap();
    first.close().await.unwrap();
    let late = in_hand.accept().await.unwrap_err();
    assert_eq!(late.reason(), Reason::InvalidRecordState);

    assert_eq!(stage.state().await.locked, 0);
    let mut third = stage.jobs().await;
    let _again = expect(&mut third, 0, 2).await;
    assert_eq!(next(&mut third).await.delivery_count, 1);
}

#[tokio::test]
async fn a_worker_takes_from_partitions_that_are_added() {
    let stage = Stage::with(NewTopic::new(TOPIC).partitions(2), &[HEARTBEAT]).await;
    let mut jobs = stage.jobs().await;
    stage.produce([record().partition(1)]).await;
    next(&mut jobs).await.accept().await.unwrap();
    assert!(jobs.try_recv().unwrap().is_none());
    stage.client.admin().add_partitions(TOPIC, 3).await.unwrap();
    stage.produce([record().partition(2)]).await;
    assert_eq!(next(&mut jobs).await.record.partition, 2);
}

#[tokio::test]
async fn a_worker_that_was_removed_joins_again_and_keeps_its_locks() {
    let stage = Stage::new(&[HEARTBEAT]).await;
    stage.fill(1).await;
    let mut jobs = stage.jobs().await;
    let job = next(&mut jobs).await;
    let admin = stage.client.admin();
    let members = async || admin.group(GROUP).await.unwrap().members;
    let farewell = v1::QueueHeartbeatRequest {
        group_id: GROUP.to_owned(),
        member_id: members().await[0].id.clone(),
        member_epoch: -1,
        ..Default::default()
    };
    stage.service().await.heartbeat(farewell).await.unwrap();
    until("its return", async || members().await.len() == 1).await;
    job.accept().await.unwrap();
    jobs.close().await.unwrap();
    assert!(members().await.is_empty());
}

#[tokio::test]
async fn a_worker_that_cannot_begin_says_why() {
    let stage = Stage::new(&[]).await;
    let (client, offsets) = (&stage.client, [(TOPIC.to_owned(), 0, Offset(0))]);
    let admin = client.admin();
    admin.set_group_offsets("billing", &offsets).await.unwrap();
    for (group, topics, reason) in [
        ("billing", &[TOPIC][..], Reason::GroupIdNotFound),
        (GROUP, &["mistyped"][..], Reason::UnknownTopicOrPartition),
        (GROUP, &[][..], Reason::InvalidConfig),
    ] {
        let refused = client.queue(group).topics(topics).build().await;
        assert_eq!(refused.unwrap_err().reason(), reason);
    }
}
