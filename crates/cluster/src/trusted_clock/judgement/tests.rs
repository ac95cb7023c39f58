use super::*;

const MINUTE_MS: i64 = 60_000;
const HOUR_MS: i64 = 60 * MINUTE_MS;
const MONTH_MS: i64 = 30 * 24 * HOUR_MS;
const TODAY_MS: i64 = 1_800_000_000_000;

/// A broker's clock, the others', and the time.
struct Scene {
    judgement: Judgement,
    passed_ms: u64,
    /// What this broker's clock is wrong by.
    wrong_ms: i64,
    /// The same of the others that are heard.
    others_wrong_ms: Vec<i64>,
}

impl Scene {
    /// One of `count` brokers that starts with a clock that is `wrong_ms` ahead of the true time,
    /// where the directory knows `last`.
    fn start(last: LastTime, wrong_ms: i64, count: u32) -> Self {
        let now = Reading {
            day_ms: TODAY_MS + wrong_ms,
            steady_ms: 0,
        };
        let mut judgement = Judgement::new(last, now);
        let others: Vec<_> = (2..=count).map(BrokerId).collect();
        judgement.set_others(&others);
        Self {
            judgement,
            passed_ms: 0,
            wrong_ms,
            others_wrong_ms: Vec::new(),
        }
    }

    fn true_ms(&self) -> i64 {
        TODAY_MS.saturating_add_unsigned(self.passed_ms)
    }

    fn now(&self) -> Reading {
        Reading {
            day_ms: self.true_ms() + self.wrong_ms,
            steady_ms: self.passed_ms,
        }
    }

    /// Advances the time, with a check each second. Returns the final doubt, if any.
    fn pass(&mut self, ms: i64) -> Option<Doubt> {
        let until_ms = self.passed_ms + ms.unsigned_abs();
        loop {
            let now = self.now();
            for (broker, wrong_ms) in (2..).map(BrokerId).zip(&self.others_wrong_ms) {
                let said_ms = self.true_ms() + wrong_ms;
                self.judgement.heard(broker, said_ms, now);
            }
            let doubt = self.judgement.judge(now);
            if self.passed_ms >= until_ms {
                return doubt;
            }
            self.passed_ms += 1_000;
        }
    }

    fn is_trusted_after(&mut self, ms: i64) -> bool {
        self.pass(ms).is_none()
    }
}

#[test]
fn a_clock_that_goes_on_is_trusted_from_the_start() {
    for last in [LastTime::Empty, LastTime::At(TODAY_MS - 3 * MINUTE_MS)] {
        let mut scene = Scene::start(last, 0, 1);
        for _ in 0..10 {
            assert!(scene.is_trusted_after(HOUR_MS));
        }
    }
}

#[test]
fn a_start_a_month_ahead_is_doubted_until_an_hour_without_a_jump() {
    let mut scene = Scene::start(LastTime::At(TODAY_MS), MONTH_MS, 1);
    let doubt = scene.pass(4_000).unwrap();
    let cause = Cause::LastTime {
        ahead_ms: Some(MONTH_MS),
    };
    assert_eq!((doubt.cause, doubt.vote), (cause, Vote::Unheard));
    assert_eq!(doubt.ends_in_ms, Some(ALONE_MS - 4_000));
    assert!(!scene.is_trusted_after(HOUR_MS - 10_000));
    // The clock was not corrected: the broker really was off for a month.
    assert!(scene.is_trusted_after(10_000));
}

#[test]
fn a_clock_that_is_set_right_after_the_start_is_trusted_at_once() {
    let mut scene = Scene::start(LastTime::At(TODAY_MS - MINUTE_MS), MONTH_MS, 1);
    assert!(!scene.is_trusted_after(50 * MINUTE_MS));
    scene.wrong_ms = 0;
    assert!(scene.is_trusted_after(0));
}

#[test]
fn a_directory_that_knows_no_time_waits_for_an_hour() {
    let mut scene = Scene::start(LastTime::Unknown, 0, 1);
    assert!(!scene.is_trusted_after(HOUR_MS - 1_000));
    assert!(scene.is_trusted_after(1_000));
}

#[test]
fn a_clock_that_is_behind_the_last_time_is_doubted() {
    let mut scene = Scene::start(LastTime::At(TODAY_MS), -MONTH_MS, 1);
    let doubt = scene.pass(0).unwrap();
    let ahead_ms = Some(-MONTH_MS);
    assert_eq!(doubt.cause, Cause::LastTime { ahead_ms });
}

#[test]
fn a_jump_is_doubted_at_once_and_over_when_the_clock_is_back() {
    let mut scene = Scene::start(LastTime::Empty, 0, 1);
    assert!(scene.is_trusted_after(HOUR_MS));
    for by_ms in [MONTH_MS, -MONTH_MS, 6 * MINUTE_MS] {
        scene.wrong_ms = by_ms;
        let doubt = scene.pass(0).unwrap();
        assert_eq!(doubt.cause, Cause::Jump { ahead_ms: by_ms });
        assert!(!scene.is_trusted_after(50 * MINUTE_MS));
        scene.wrong_ms = 0;
        assert!(scene.is_trusted_after(0));
    }
}

#[test]
fn each_jump_begins_the_hour_anew() {
    let mut scene = Scene::start(LastTime::Empty, 0, 1);
    for jumps in 1..4 {
        scene.wrong_ms = jumps * MONTH_MS;
        assert!(!scene.is_trusted_after(50 * MINUTE_MS));
    }
    assert!(scene.is_trusted_after(11 * MINUTE_MS));
}

#[test]
fn small_corrections_are_followed_however_many() {
    let mut scene = Scene::start(LastTime::Empty, 0, 1);
    for _ in 0..1_000 {
        scene.wrong_ms += MINUTE_MS;
        assert!(scene.is_trusted_after(1_000));
    }
}

#[test]
fn whoever_disagrees_with_most_brokers_is_the_one_that_is_doubted() {
    let last = LastTime::At(TODAY_MS);
    let mut wrong = Scene::start(last, MONTH_MS, 3);
    wrong.others_wrong_ms = vec![0, 0];
    let against = Vote::Against {
        ahead_ms: MONTH_MS,
        is_outvoted: true,
    };
    for _ in 0..3 {
        let doubt = wrong.pass(HOUR_MS).unwrap();
        assert_eq!((doubt.vote, doubt.ends_in_ms), (against, None));
    }
    let mut right = Scene::start(last, 0, 3);
    right.others_wrong_ms = vec![0, MONTH_MS];
    assert!(right.is_trusted_after(HOUR_MS));

    // It is set right: a while later it is trusted.
    wrong.wrong_ms = 0;
    assert!(!wrong.is_trusted_after(9 * MINUTE_MS));
    assert!(wrong.is_trusted_after(2 * MINUTE_MS));
}

#[test]
fn of_two_clocks_that_disagree_neither_is_trusted_and_neither_outvoted() {
    let mut scene = Scene::start(LastTime::At(TODAY_MS), 0, 2);
    scene.others_wrong_ms = vec![-MONTH_MS];
    let vote = Vote::Against {
        ahead_ms: MONTH_MS,
        is_outvoted: false,
    };
    assert_eq!(scene.pass(0).unwrap().vote, vote);
    // A broker that is gone says nothing any more, and what it said is not forgotten at once.
    scene.others_wrong_ms.clear();
    assert!(!scene.is_trusted_after(50 * MINUTE_MS));
    assert!(scene.is_trusted_after(11 * MINUTE_MS));
}

#[test]
fn brokers_that_jump_together_are_not_trusted_at_once() {
    let mut scene = Scene::start(LastTime::At(TODAY_MS), 0, 3);
    scene.others_wrong_ms = vec![0, 0];
    assert!(scene.is_trusted_after(HOUR_MS));
    scene.wrong_ms = MONTH_MS;
    scene.others_wrong_ms = vec![MONTH_MS, MONTH_MS];
    assert_eq!(scene.pass(9 * MINUTE_MS).unwrap().vote, Vote::For);
    assert!(scene.is_trusted_after(MINUTE_MS));
}

#[test]
fn without_a_majority_a_trusted_clock_stays_trusted() {
    let mut scene = Scene::start(LastTime::At(TODAY_MS), 0, 5);
    scene.others_wrong_ms = vec![MONTH_MS];
    assert!(scene.is_trusted_after(HOUR_MS));
    // Brokers that say no time count as not heard.
    scene.others_wrong_ms.clear();
    assert!(scene.is_trusted_after(HOUR_MS));
}

#[test]
fn a_difference_of_a_minute_is_told_and_doubted_by_nobody() {
    let mut scene = Scene::start(LastTime::At(TODAY_MS), 0, 3);
    scene.others_wrong_ms = vec![-MINUTE_MS, -MINUTE_MS];
    assert!(scene.is_trusted_after(MINUTE_MS));
    let lead_ms = scene.judgement.notable_lead_ms(scene.now());
    assert_eq!(lead_ms, Some(MINUTE_MS));
    scene.others_wrong_ms = vec![-5_000, -5_000];
    scene.pass(0);
    assert_eq!(scene.judgement.notable_lead_ms(scene.now()), None);
}

#[test]
fn brokers_that_left_the_cluster_say_nothing() {
    let mut scene = Scene::start(LastTime::At(TODAY_MS), 0, 2);
    scene.others_wrong_ms = vec![MONTH_MS];
    scene.pass(0).unwrap();
    scene.judgement.set_others(&[]);
    assert!(scene.is_trusted_after(HOUR_MS));
}

#[test]
fn somebody_who_knows_ends_a_doubt_unless_others_disagree() {
    let mut scene = Scene::start(LastTime::At(TODAY_MS), MONTH_MS, 2);
    assert!(!scene.is_trusted_after(0));
    assert!(scene.judgement.accept(scene.now()));
    assert!(scene.is_trusted_after(HOUR_MS));
    scene.others_wrong_ms = vec![0];
    assert!(!scene.is_trusted_after(0));
    assert!(!scene.judgement.accept(scene.now()));
    assert!(!scene.is_trusted_after(0));
}
