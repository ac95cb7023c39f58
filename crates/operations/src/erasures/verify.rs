//! Looks for the records of an erasure again, in this broker's replicas or in the bucket.

use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_backup::erasure::{scan, selection};
use highwater_controller::ClusterImage;
use highwater_controller::erasure::Erasure;
use highwater_machines::HostedPartition;
use highwater_net::access::Caller;
use highwater_partition::erasure::{Error, Pass, Selection};
use highwater_proto::description::ErasureCheck;
use highwater_proto::task::spawn_blocking;
use highwater_proto::{ApiError, Reason, boxed, v1};
use highwater_storage::{LogId, Offset};

use super::{Erasures, invalid, may_see};

/// How long one call reads, far below the time limit of any client.
const CALL_TIME: Duration = Duration::from_secs(2);

impl Erasures {
    /// Reads for a moment, from the request's position on.
    ///
    /// # Errors
    /// `INVALID_REQUEST` for an erasure that the caller cannot see; `BROKER_NOT_AVAILABLE` if a
    /// replica or the bucket cannot be read.
    #[boxed]
    pub async fn verify(
        &self,
        caller: &Caller,
        request: v1::VerifyErasureRequest,
    ) -> Result<ErasureCheck, ApiError> {
        self.controller.catch_up().await;
        let image = self.partitions.cluster.image();
        let id = request.id;
        let Some(erasure) = image.erasures().get(id).filter(|it| may_see(caller, it)) else {
            return Err(invalid(format!(
                "there is no erasure {id}: highwater erase status lists them"
            )));
        };
        let erasure = erasure.clone();
        if request.in_bucket {
            return self.verify_bucket(image, erasure, request.position).await;
        }
        let position = parse_position(&request.position)?;
        let replicas = self.replicas(&erasure)?;
        let reading = spawn_blocking(move || verify_replicas(replicas, position));
        reading.await.map_err(unavailable)?
    }

    async fn verify_bucket(
        &self,
        image: Arc<ClusterImage>,
        erasure: Erasure,
        from: String,
    ) -> Result<ErasureCheck, ApiError> {
        if image.bucket().is_none() {
            return Ok(ErasureCheck::default());
        }
        let Some(bucket) = &self.bucket else {
            return Err(unavailable("this broker has no remote.url"));
        };
        let began = Instant::now();
        let is_enough = move |_: &ErasureCheck| began.elapsed() >= CALL_TIME;
        let scanning = bucket.work(None, move |it| scan(it, &image, &erasure, &from, is_enough));
        scanning.await.map_err(unavailable)
    }

    /// The replicas with records to erase, in the order of their ids.
    fn replicas(
        &self,
        erasure: &Erasure,
    ) -> Result<Vec<(Arc<HostedPartition>, Selection)>, ApiError> {
        let hosted = self.partitions.hosted.load();
        let mut replicas = Vec::new();
        for topic in erasure.topics.iter() {
            if let Some((_, index, _, why)) = hosted.lost().find(|lost| lost.0 == topic.id) {
                let name = &topic.name;
                return Err(unavailable(format!("partition {index} of {name}: {why}")));
            }
            for here in hosted.of_topic(topic.id) {
                if let Some(selection) = selection(erasure, here.id()) {
                    replicas.push((here, selection));
                }
            }
        }
        replicas.sort_by_key(|(here, _)| here.reader.id());
        Ok(replicas)
    }
}

/// Blocks.
fn verify_replicas(
    replicas: Vec<(Arc<HostedPartition>, Selection)>,
    (first_log, first_offset): (LogId, Offset),
) -> Result<ErasureCheck, ApiError> {
    let began = Instant::now();
    let mut found = ErasureCheck::default();
    for (here, selection) in replicas {
        let log = here.reader.id();
        if log < first_log {
            continue;
        }
        let from = if log == first_log {
            first_offset
        } else {
            Offset(0)
        };
        let name = || format!("partition {} of topic {}", here.index, here.topic.name);
        let unreadable = |error: Error| unavailable(format!("{}: {error}", name()));
        let high_watermark = here.shared.high_watermark();
        let mut pass = Pass::new(here.reader.clone(), selection, from, high_watermark);
        while let Some(mut check) = pass.count().map_err(unreadable)? {
            if check.matches > 0 {
                check.first_match = Some(name());
            }
            found.add(check);
            if began.elapsed() >= CALL_TIME {
                found.position = format!("{}/{}", log.0, pass.position().0);
                return Ok(found);
            }
        }
    }
    Ok(found)
}

fn parse_position(text: &str) -> Result<(LogId, Offset), ApiError> {
    if text.is_empty() {
        return Ok((LogId(0), Offset(0)));
    }
    let parse = || {
        let (log, offset) = text.split_once('/')?;
        Some((LogId(log.parse().ok()?), Offset(offset.parse().ok()?)))
    };
    parse().ok_or_else(|| invalid("`position` is not that of an earlier response"))
}

fn unavailable(why: impl ToString) -> ApiError {
    let message = format!("the records cannot be read now: {}", why.to_string());
    ApiError::new(Reason::BrokerNotAvailable, message)
}
