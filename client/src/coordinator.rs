//! Asking the coordinator of a consumer group, wherever it is.

use std::collections::{BTreeSet, HashMap};
use std::future::Future;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use highwater_proto::{ApiError, BrokerId, CollectTree as _, Reason, v1};
use tonic::Code;

use crate::Error;
use crate::attempt::{Attempt, Attempts, attempt};
use crate::cluster::{Cluster, Repeat, Slot, within};
use crate::line::Line;

/// The key of the error detail that names the coordinator's broker.
const HINT: &str = "coordinator_broker_id";
/// How many consecutive hints are followed; brokers may point at each other.
const HINTS_AT_ONCE: u32 = 2;

/// What one broker lists, and the coordinators that it does not lead.
type Listed<T> = tonic::Response<(Vec<T>, Vec<v1::ElsewhereCoordinated>)>;

/// How far the search for each group's coordinator has come. It outlasts a request, which may have
/// time for only a few brokers.
#[derive(Debug, Default)]
pub(crate) struct Coordinators(Mutex<HashMap<String, Search>>);

#[derive(Debug)]
enum Search {
    /// The address of the broker that answered.
    Found(String),
    /// The addresses that have failed since, the most recent last.
    Failed(Vec<String>),
}

impl Coordinators {
    pub(crate) fn get(&self, group: &str) -> Option<String> {
        match self.searches().get(group)? {
            Search::Found(address) => Some(address.clone()),
            Search::Failed(_) => None,
        }
    }

    fn found(&self, group: &str, address: &str) {
        let mut searches = self.searches();
        if !matches!(searches.get(group), Some(Search::Found(known)) if known == address) {
            searches.insert(group.to_owned(), Search::Found(address.to_owned()));
        }
    }

    fn forget(&self, group: &str) {
        self.searches().remove(group);
    }

    fn failed(&self, group: &str, address: &str) {
        let mut searches = self.searches();
        match searches.get_mut(group) {
            // Another request has found it meanwhile.
            Some(Search::Found(known)) if known.as_str() != address => {}
            Some(Search::Failed(failed)) => {
                failed.retain(|earlier| earlier != address);
                failed.push(address.to_owned());
            }
            _ => {
                searches.insert(group.to_owned(), Search::Failed(vec![address.to_owned()]));
            }
        }
    }

    /// The first of `addresses` that has not failed, or else the one that failed longest ago.
    fn least_recently_failed(&self, group: &str, addresses: Vec<String>) -> Option<String> {
        let searches = self.searches();
        let failed = match searches.get(group) {
            Some(Search::Failed(failed)) => failed.as_slice(),
            _ => &[],
        };
        let addresses = addresses.into_iter();
        addresses.min_by_key(|address| failed.iter().position(|one| one == address))
    }

    fn searches(&self) -> MutexGuard<'_, HashMap<String, Search>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Cluster {
    /// Makes a request to the broker that coordinates `group`, following hints and trying again if
    /// that is safe, until `time` has passed. An unresponsive broker leaves time to ask another
    /// one.
    pub(crate) async fn ask_coordinator<T: Send + 'static, F>(
        &self,
        group: &str,
        repeat: Repeat,
        time: Duration,
        call: impl Fn(Line) -> F + Sync,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<T, ApiError>> + Send,
    {
        let call = |line, _| call(line);
        self.ask_waiting_coordinator(group, repeat, time, Duration::ZERO, &Slot::default(), call)
            .await
    }

    /// The same for a long poll, which the coordinator may hold for `wait`. `call` receives the
    /// wait allowed in each attempt.
    pub(crate) async fn ask_waiting_coordinator<T: Send + 'static, F>(
        &self,
        group: &str,
        repeat: Repeat,
        time: Duration,
        wait: Duration,
        slot: &Slot,
        call: impl Fn(Line, Duration) -> F + Sync,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<T, ApiError>> + Send,
    {
        let call = |line, wait| attempt(call(line, wait));
        let attempts = self.try_coordinator(group, repeat, time, wait, slot, &call);
        Ok(attempts.await?.take())
    }

    fn try_coordinator<'a, 'f: 'a>(
        &'a self,
        group: &'a str,
        repeat: Repeat,
        time: Duration,
        wait: Duration,
        slot: &'a Slot,
        call: &'a (dyn Fn(Line, Duration) -> Attempt<'f> + Sync),
    ) -> Attempts<'a> {
        Box::pin(async move {
            let give_up_at = Instant::now() + time;
            let backoff = self.settings.backoff.within(time);
            let mut next: Option<String> = None;
            let mut hints = 0;
            for failures in 1.. {
                let address = match next.take() {
                    Some(address) => address,
                    None => self.next_to_ask(group).await?,
                };
                let left = give_up_at.saturating_duration_since(Instant::now());
                let (wait, limit) = repeat.share_with_wait(left, wait);
                let asked = within(limit, &address, async {
                    Ok(call(self.channel_for(&address, slot)?, wait).await?)
                });
                let error = match asked.await {
                    Ok(answer) => {
                        self.coordinators.found(group, &address);
                        return Ok(answer);
                    }
                    Err(Error::Api(error)) => error,
                    Err(error) => return Err(error),
                };
                match is_passing(&error) {
                    true => self.coordinators.failed(group, &address),
                    false => self.coordinators.forget(group),
                }
                let may_repeat = error.is_definite() || repeat == Repeat::Safe;
                if !is_passing(&error) || !may_repeat {
                    return Err(Error::Api(error));
                }
                let left = give_up_at.saturating_duration_since(Instant::now());
                let hinted = tokio::time::timeout(left, self.hinted(&error)).await;
                next = hinted.ok().flatten().filter(|hinted| *hinted != address);
                if next.is_some() && hints < HINTS_AT_ONCE {
                    hints += 1;
                    continue;
                }
                (next, hints) = (None, 0);
                let wait = backoff.wait_after(&error, failures, crate::random::number());
                if Instant::now() + wait > give_up_at {
                    return Err(Error::Api(error));
                }
                tokio::time::sleep(wait).await;
            }
            Err(Error::Closed)
        })
    }

    /// Collects a list from all coordinators, trying again until the request timeout has passed.
    /// Items of a coordinator that moves meanwhile may be listed twice.
    pub(crate) async fn ask_all_coordinators<T: Send + 'static, F>(
        &self,
        call: impl Fn(Line) -> F + Sync,
    ) -> Result<Vec<T>, Error>
    where
        F: Future<Output = Result<Listed<T>, tonic::Status>> + Send,
    {
        let give_up_at = Instant::now() + self.settings.request_timeout;
        let mut failures = 0;
        loop {
            let error = match self.try_all_coordinators(&call).await {
                Err(error) if error.is_retriable() => error,
                listed => return listed,
            };
            failures += 1;
            // A broker that is cut off answers, but knows of no leaders.
            if let Some(asked) = self.addresses_to_ask().first() {
                self.begin_after(asked);
            }
            let wait = self
                .settings
                .backoff
                .wait(failures, crate::random::number());
            if Instant::now() + wait > give_up_at {
                return Err(error);
            }
            tokio::time::sleep(wait).await;
        }
    }

    /// Asks one broker, and then the brokers that it names for the other coordinators.
    async fn try_all_coordinators<T: Send + 'static, F>(
        &self,
        call: impl Fn(Line) -> F + Sync,
    ) -> Result<Vec<T>, Error>
    where
        F: Future<Output = Result<Listed<T>, tonic::Status>> + Send,
    {
        let (mut items, mut missing) = self.ask(Repeat::Safe, &call).await?;
        let brokers: BTreeSet<u32> = missing
            .iter()
            .filter_map(|share| share.broker_id)
            .collect_tree();
        for broker in brokers {
            let metadata = self.refresh(&[]).await?;
            let Some(address) = metadata.address(BrokerId(broker)) else {
                continue;
            };
            let (more, elsewhere) = call(self.channel(address)?).await?.into_inner();
            missing.retain(|share| {
                elsewhere
                    .iter()
                    .any(|other| other.coordinator == share.coordinator)
            });
            items.extend(more);
        }
        if missing.is_empty() {
            return Ok(items);
        }
        let problem =
            "some coordinators have no leader at the moment: the list would be incomplete";
        Err(ApiError::new(Reason::CoordinatorNotAvailable, problem).into())
    }

    /// The known coordinator, or else the broker whose turn it is. Each gets its turn, whatever the
    /// hints say: brokers that are cut off together name a coordinator among themselves.
    async fn next_to_ask(&self, group: &str) -> Result<String, Error> {
        if let Some(address) = self.coordinators.get(group) {
            return Ok(address);
        }
        let addresses = self.own_addresses().await?;
        let address = self.coordinators.least_recently_failed(group, addresses);
        address.ok_or_else(|| Error::config("addresses", "at least one is needed"))
    }

    /// The address of the broker that a refusal names.
    async fn hinted(&self, error: &ApiError) -> Option<String> {
        if error.reason != Reason::NotCoordinator {
            return None;
        }
        let broker = BrokerId(error.metadata.get(HINT)?.parse().ok()?);
        if let Some(address) = self.metadata().address(broker) {
            return Some(address.to_owned());
        }
        let metadata = self.refresh(&[]).await.ok()?;
        metadata.address(broker).map(ToOwned::to_owned)
    }
}

/// Whether the failure is transient. It is not if the member must send a heartbeat first, or if the
/// group does not exist.
pub(crate) fn is_passing(error: &ApiError) -> bool {
    let passes = matches!(
        error.code(),
        Code::Unavailable | Code::DeadlineExceeded | Code::ResourceExhausted
    );
    (passes || error.is_foreign()) && error.is_retriable()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::Settings;

    #[tokio::test]
    async fn a_broker_that_says_nothing_leaves_time_for_another_one() {
        let addresses = ["127.0.0.1:1", "127.0.0.1:2"].map(str::to_owned);
        let cluster = Cluster::new(addresses.into(), Settings::default());
        cluster.coordinators.found("group", "127.0.0.1:2");
        let time = Duration::from_millis(500);
        let asked = cluster.ask_coordinator("group", Repeat::Safe, time, |line| async move {
            match line.address() {
                "127.0.0.1:2" => std::future::pending().await,
                other => Ok(other.to_owned()),
            }
        });
        assert_eq!(asked.await.unwrap(), "127.0.0.1:1");
    }

    #[tokio::test]
    async fn brokers_that_are_cut_off_together_do_not_keep_a_client_from_the_others() {
        let elsewhere = |broker| ApiError::new(Reason::NotCoordinator, "ask it").with(HINT, broker);
        let leaderless = ApiError::new(Reason::CoordinatorNotAvailable, "one is being elected");
        // Broker 1 comes behind broker 3, and names it.
        for of_third in [leaderless, elsewhere(1)] {
            let cluster = Cluster::new(Vec::new(), Settings::default());
            let brokers = (1..=3).map(|id| v1::Broker {
                broker_id: id,
                host: "127.0.0.1".into(),
                port: id,
                ..Default::default()
            });
            let metadata = v1::ClusterMetadata {
                brokers: brokers.collect(),
                ..Default::default()
            };
            cluster.heard("127.0.0.1:1", &[], metadata).unwrap();
            let time = Duration::from_secs(30);
            let asked = cluster.ask_coordinator("group", Repeat::Safe, time, |line| {
                std::future::ready(match line.address() {
                    "127.0.0.1:1" => Err(elsewhere(3)),
                    "127.0.0.1:3" => Err(of_third.clone()),
                    other => Ok(other.to_owned()),
                })
            });
            assert_eq!(asked.await.unwrap(), "127.0.0.1:2");
        }
    }

    #[tokio::test]
    async fn a_listing_that_one_broker_cannot_complete_is_asked_of_another() {
        let addresses = ["127.0.0.1:1", "127.0.0.1:2"].map(str::to_owned);
        let cluster = Cluster::new(addresses.into(), Settings::default());
        let listed = cluster.ask_all_coordinators(|line| async move {
            Ok(tonic::Response::new(match line.address() {
                "127.0.0.1:1" => (vec![], vec![v1::ElsewhereCoordinated::default()]),
                _ => (vec!["group"], vec![]),
            }))
        });
        assert_eq!(listed.await.unwrap(), ["group"]);
    }

    #[tokio::test]
    async fn a_request_goes_on_with_the_search_that_another_had_no_time_for() {
        let addresses = ["127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"].map(str::to_owned);
        let cluster = Cluster::new(addresses.into(), Settings::default());
        let time = Duration::from_secs(30);
        let late = ApiError::new(Reason::CoordinatorNotAvailable, "cut off").retry_after(2 * time);
        let call = |line: Line| {
            std::future::ready(match line.address() {
                "127.0.0.1:3" => Ok(()),
                _ => Err(late.clone()),
            })
        };
        for is_found in [false, false, true, true] {
            let asked = cluster.ask_coordinator("group", Repeat::Safe, time, call);
            assert_eq!(asked.await.is_ok(), is_found);
        }
    }
}
