//! Finishes the creation of a topic when the controller changes in the middle of it.
//!
//! A client that tries again cannot tell its own topic from another's of that name. This broker
//! can, because it draws the id. Each attempt has a new one, so that no deleted id comes back.

use highwater_proto::{ApiError, TopicId};
use tokio::time::{Instant, timeout_at};
use uuid::Uuid;

/// Each attempt waits for a controller, so a further one is needed only after another election.
const RETRIES: usize = 3;

/// Calls `create`, and again until `deadline` while the outcome is unknown. `find` looks for the
/// topic of an attempt in this broker's metadata.
pub(super) async fn create_with_retries<T, F: Future<Output = Result<T, ApiError>>>(
    deadline: Instant,
    create: impl Fn(TopicId) -> F,
    find: impl Fn(TopicId) -> Option<T>,
) -> Result<T, ApiError> {
    let attempt = |ids: &mut Vec<TopicId>| {
        let id = TopicId(Uuid::new_v4());
        ids.push(id);
        create(id)
    };
    let mut ids = Vec::new();
    let unknown = match attempt(&mut ids).await {
        Err(error) if is_unknown(&error) => error,
        known => return known,
    };
    for _ in 0..RETRIES {
        if let Some(created) = ids.iter().copied().find_map(&find) {
            return Ok(created);
        }
        match timeout_at(deadline, attempt(&mut ids)).await {
            Ok(Ok(created)) => return Ok(created),
            Ok(Err(error)) if is_unknown(&error) => {}
            // A refusal says nothing about the earlier attempts, so the caller does not get it.
            Ok(Err(_)) | Err(_) => break,
        }
    }
    ids.into_iter().find_map(find).ok_or(unknown)
}

fn is_unknown(error: &ApiError) -> bool {
    error.is_retriable() && !error.is_definite()
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use highwater_proto::Reason::{self, NotController, RequestTimedOut, TopicAlreadyExists};

    use super::*;

    const UNKNOWN: Result<(), Reason> = Err(RequestTimedOut);
    const EXISTS: Result<(), Reason> = Err(TopicAlreadyExists);

    /// The attempt whose topic the caller gets. After its `answers` the controller is silent, and
    /// until a further attempt the metadata has the topic of attempt `stored`.
    async fn outcome(
        answers: &[Result<(), Reason>],
        stored: Option<usize>,
    ) -> Result<usize, Reason> {
        let ids = RefCell::new(Vec::new());
        let create = |id| {
            let attempt = ids.borrow().len();
            assert!(!ids.borrow().contains(&id));
            ids.borrow_mut().push(id);
            async move {
                match answers.get(attempt) {
                    Some(Ok(())) => Ok(attempt),
                    Some(Err(reason)) => Err(ApiError::new(*reason, "")),
                    None => std::future::pending().await,
                }
            }
        };
        let find = |id| {
            let ids = ids.borrow();
            stored.filter(|attempt| ids.len() == answers.len() && ids[*attempt] == id)
        };
        let created = create_with_retries(Instant::now(), create, find).await;
        created.map_err(|error| error.reason)
    }

    #[tokio::test]
    async fn an_attempt_that_was_lost_is_repeated_and_one_that_was_refused_is_not() {
        assert_eq!(outcome(&[UNKNOWN, Ok(())], None).await, Ok(1));
        assert_eq!(
            outcome(&[EXISTS, Ok(())], None).await,
            Err(TopicAlreadyExists)
        );
    }

    #[tokio::test]
    async fn the_topic_of_any_earlier_attempt_is_a_success() {
        for stored in [0, 1] {
            assert_eq!(
                outcome(&[UNKNOWN, UNKNOWN, EXISTS], Some(stored)).await,
                Ok(stored)
            );
        }
    }

    #[tokio::test]
    async fn a_topic_that_is_found_is_not_asked_for_again() {
        assert_eq!(outcome(&[UNKNOWN], Some(0)).await, Ok(0));
    }

    #[tokio::test]
    async fn the_outcome_stays_unknown_unless_a_topic_is_made() {
        for answers in [
            &[UNKNOWN][..],
            &[UNKNOWN, EXISTS],
            &[UNKNOWN, Err(NotController)],
            &[UNKNOWN, UNKNOWN, UNKNOWN, UNKNOWN, Ok(())],
        ] {
            assert_eq!(outcome(answers, None).await, Err(RequestTimedOut));
        }
    }
}
