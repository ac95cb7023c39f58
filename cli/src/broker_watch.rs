//! Watches over work that waits for brokers: shows its progress, and tells the user when a broker
//! is away and when it is back. Without that a command whose broker was stopped only looks stuck.

use std::convert::Infallible;
use std::time::{Duration, Instant};

use futures::StreamExt;
use highwater_client::question::without_error_number;
use highwater_client::{Client, ClientBuilder, Error, Event, ProblemKind, Reason};
use highwater_terminal::Progress;

use highwater_commands::context::{CommandContext, PATIENCE};

/// The interval between two activity samples.
const LOOK_INTERVAL: Duration = Duration::from_millis(200);

/// The timeout of a liveness probe.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// What the work looks like at one moment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Activity {
    /// Grows with all that is done.
    pub(crate) done: u64,
    /// The requests that brokers have yet to answer. `None` when only waiting for input, or when it
    /// is unknown, as for records that others have yet to produce.
    pub(crate) owed: Option<String>,
    /// Shown beside the progress bar.
    pub(crate) message: String,
}

/// Monitors the work that `activity` samples. Never returns.
pub(crate) async fn keep(
    context: &CommandContext,
    client: &Client,
    topic: &str,
    progress: &Progress,
    activity: impl Fn() -> Activity,
) -> Infallible {
    let mut broker = Broker {
        addresses: context.brokers.join(","),
        builder: context.client(),
        topic: topic.to_owned(),
        client: None,
    };
    let mut judge = Judge::new(Instant::now());
    let mut interval = tokio::time::interval(LOOK_INTERVAL);
    loop {
        interval.tick().await;
        let seen = activity();
        progress.draw(seen.message.clone());
        let mut news = judge.observe(&seen, Instant::now());
        if judge.wants_to_know(Instant::now()) {
            let answer = broker.ask().await.map(|()| refusal(client));
            // Progress made during the probe outweighs its result.
            news = judge.hear(&activity(), answer, &broker.addresses, Instant::now());
        }
        if let Some(news) = news {
            progress.aside(|| context.note(&news));
        }
    }
}

/// Why brokers that answer refuse the work of `client` for now: a full disk, for example.
fn refusal(client: &Client) -> Option<String> {
    use Reason::{BrokerNotAvailable, NetworkException, RequestTimedOut};
    let is_silence = |reason| {
        matches!(
            reason,
            BrokerNotAvailable | NetworkException | RequestTimedOut
        )
    };
    let mut problems = client.health().problems.into_iter();
    Some(
        problems
            .find(|problem| !is_silence(problem.reason))?
            .to_string(),
    )
}

/// Tells the user what holds up a group's member, and when that is over; never ends by itself.
pub(crate) async fn relay_problems(context: &CommandContext, client: &Client) -> Infallible {
    use ProblemKind::{BrokerUnreachable, MemberRemoved, NothingAssigned};
    // A broker matters only if something waits for it, and the member reports its own partitions.
    let is_news = |kind| !matches!(kind, BrokerUnreachable | MemberRemoved | NothingAssigned);
    let mut events = client.events();
    while let Some(event) = events.next().await {
        match event {
            Event::Problem(problem) if is_news(problem.kind) => context.note(&problem.to_string()),
            Event::Resolved(problem) if is_news(problem.kind) => {
                context.note(&format!("{}: continuing", problem.subject));
            }
            _ => {}
        }
    }
    std::future::pending().await
}

/// The broker to probe, over separate connections: the command's own may be stuck.
struct Broker {
    addresses: String,
    builder: ClientBuilder,
    topic: String,
    client: Option<Client>,
}

impl Broker {
    /// Whether any broker answers, or else why not.
    async fn ask(&mut self) -> Result<(), String> {
        let known = match self.client.take() {
            Some(client) => {
                let topics = std::slice::from_ref(&self.topic);
                client.admin().topology(topics).await.map(|_| client)
            }
            None => self.connect().await,
        };
        // An old connection says less about what is wrong than a new one.
        let answered = match known {
            Err(_) => self.connect().await,
            answered => answered,
        };
        match answered {
            Ok(client) => {
                self.client = Some(client);
                Ok(())
            }
            // A quota on connections refuses the probe, which is an answer too.
            Err(error) if error.reason() == Reason::Throttled => Ok(()),
            Err(Error::Connect { problem, .. }) => Err(without_error_number(&problem).to_owned()),
            Err(Error::Tls { problem, .. }) => Err(problem.to_string()),
            Err(error) => Err(error.to_string()),
        }
    }

    async fn connect(&self) -> Result<Client, Error> {
        self.builder
            .clone()
            .connect_timeout(ANSWER_TIMEOUT)
            .request_timeout(ANSWER_TIMEOUT)
            .connect(&self.addresses)
            .await
    }
}

/// Decides what to report, from activity samples and probe results.
#[derive(Debug)]
struct Judge {
    done: u64,
    is_owed: bool,
    /// The last time that work progressed, no request was pending, or a broker answered.
    well_at: Instant,
    asked_at: Option<Instant>,
    /// When the problem began, if the user was notified of it.
    told_since: Option<Instant>,
    /// Whether the user was notified of a refusal since then.
    knows_refusal: bool,
}

impl Judge {
    fn new(now: Instant) -> Self {
        Self {
            done: 0,
            is_owed: false,
            well_at: now,
            asked_at: None,
            told_since: None,
            knows_refusal: false,
        }
    }

    /// Records the activity. Progress since the last check is reported if an outage was reported
    /// before.
    fn observe(&mut self, seen: &Activity, now: Instant) -> Option<String> {
        let was_owed = std::mem::replace(&mut self.is_owed, seen.owed.is_some());
        if seen.done != self.done {
            self.done = seen.done;
            return self.all_is_well(now);
        }
        if self.is_owed && !was_owed {
            self.well_at = now;
        }
        None
    }

    /// Whether a probe is due: there was neither progress nor a probe for a while.
    fn wants_to_know(&self, now: Instant) -> bool {
        let last = self.asked_at.unwrap_or(self.well_at).max(self.well_at);
        now.saturating_duration_since(last) >= PATIENCE
    }

    /// Handles a probe's result: why no broker answers, or why requests are refused.
    fn hear(
        &mut self,
        seen: &Activity,
        answer: Result<Option<String>, String>,
        addresses: &str,
        now: Instant,
    ) -> Option<String> {
        let news = self.observe(seen, now);
        if !self.wants_to_know(now) {
            return news;
        }
        self.asked_at = Some(now);
        let with = match &seen.owed {
            Some(owed) => format!("waiting with {owed}"),
            None => "waiting".into(),
        };
        let news = match answer {
            Ok(None) if !self.is_owed => return self.all_is_well(now),
            Ok(Some(refusal)) if !self.knows_refusal => {
                self.knows_refusal = true;
                format!("{refusal}; {with} (Ctrl-C stops)")
            }
            _ if self.told_since.is_some() => return None,
            Ok(_) => {
                let seconds = now.saturating_duration_since(self.well_at).as_secs();
                format!(
                    "{addresses} responds, but did not acknowledge anything for {seconds} s; {with}"
                )
            }
            Err(problem) => format!("no broker responds at {addresses} ({problem}); {with}"),
        };
        self.told_since = Some(self.well_at);
        Some(news)
    }

    fn all_is_well(&mut self, now: Instant) -> Option<String> {
        self.well_at = now;
        self.knows_refusal = false;
        let since = self.told_since.take()?;
        let seconds = now.saturating_duration_since(since).as_secs_f64();
        Some(format!("continuing after {seconds:.1} s"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn activity(done: u64, owed: Option<&str>) -> Activity {
        Activity {
            done,
            owed: owed.map(str::to_owned),
            message: String::new(),
        }
    }

    fn refused() -> Result<Option<String>, String> {
        Err("Connection refused".into())
    }

    fn after(start: Instant, seconds: u64) -> Instant {
        start + Duration::from_secs(seconds)
    }

    #[test]
    fn an_absence_is_told_once_and_so_is_its_end() {
        let start = Instant::now();
        let mut judge = Judge::new(start);
        let owed = activity(5, Some("3 records"));
        assert_eq!(judge.observe(&owed, start), None);
        assert_eq!(judge.observe(&owed, after(start, 1)), None);
        assert!(!judge.wants_to_know(after(start, 1)));
        assert!(judge.wants_to_know(after(start, 2)));
        assert_eq!(
            judge.hear(&owed, refused(), "h:1", after(start, 2)),
            Some("no broker responds at h:1 (Connection refused); waiting with 3 records".into())
        );
        assert!(!judge.wants_to_know(after(start, 3)));
        assert!(judge.wants_to_know(after(start, 4)));
        assert_eq!(judge.hear(&owed, refused(), "h:1", after(start, 4)), None);
        // It is back, but what is owed has yet to come.
        assert_eq!(judge.hear(&owed, Ok(None), "h:1", after(start, 6)), None);
        assert_eq!(
            judge.observe(&activity(6, Some("2 records")), after(start, 7)),
            Some("continuing after 7.0 s".into())
        );
        assert_eq!(judge.observe(&activity(8, None), after(start, 8)), None);
    }

    #[test]
    fn where_nothing_is_owed_an_answer_ends_the_absence() {
        let start = Instant::now();
        let mut judge = Judge::new(start);
        let quiet = activity(0, None);
        assert_eq!(judge.hear(&quiet, Ok(None), "h:1", after(start, 2)), None);
        assert_eq!(
            judge.hear(&quiet, refused(), "h:1", after(start, 4)),
            Some("no broker responds at h:1 (Connection refused); waiting".into())
        );
        assert_eq!(
            judge.hear(&quiet, Ok(None), "h:1", after(start, 6)),
            Some("continuing after 4.0 s".into())
        );
    }

    #[test]
    fn the_clock_starts_when_something_is_owed() {
        let start = Instant::now();
        let mut judge = Judge::new(start);
        assert_eq!(judge.observe(&activity(0, None), after(start, 50)), None);
        assert_eq!(
            judge.observe(&activity(0, Some("1 record")), after(start, 60)),
            None
        );
        assert!(!judge.wants_to_know(after(start, 61)));
        assert!(judge.wants_to_know(after(start, 62)));
    }

    #[test]
    fn a_broker_that_answers_and_acknowledges_nothing_is_told_of() {
        let start = Instant::now();
        let mut judge = Judge::new(start);
        let owed = activity(0, Some("1 record"));
        assert_eq!(judge.observe(&owed, start), None);
        assert_eq!(
            judge.hear(&owed, Ok(None), "h:1", after(start, 2)),
            Some(
                "h:1 responds, but did not acknowledge anything for 2 s; waiting with 1 record"
                    .into()
            )
        );
        assert_eq!(judge.hear(&owed, Ok(None), "h:1", after(start, 4)), None);
    }

    #[test]
    fn what_was_done_meanwhile_is_better_than_the_answer() {
        let start = Instant::now();
        let mut judge = Judge::new(start);
        let seen = activity(1, None);
        assert_eq!(judge.hear(&seen, refused(), "h:1", after(start, 2)), None);
        assert!(!judge.wants_to_know(after(start, 3)));
    }
}
