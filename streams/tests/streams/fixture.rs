//! An app from one text topic to one JSON topic, in the test driver.

use std::time::Duration;

use highwater_streams::{App, Stored, Stream, TestDriver, Time, Topic, Value, Windowed, at};

pub(crate) type Texts = Stream<String, String>;

pub(crate) fn minutes(count: u64) -> Duration {
    Duration::from_mins(count)
}

pub(crate) fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

/// A topic whose time goes on a second after its last event.
pub(crate) fn text(name: &str) -> Topic<String, String> {
    patient(name).max_delay(seconds(1)).idle_after(seconds(1))
}

/// A topic with the defaults for delay and idleness.
pub(crate) fn patient(name: &str) -> Topic<String, String> {
    Topic::text(name).disorder(Duration::ZERO)
}

pub(crate) struct Fixture<W> {
    pub(crate) driver: TestDriver,
    pub(crate) out: Topic<String, W>,
}

impl<W: Value + Stored> Fixture<W> {
    /// The app reads the topic `in`.
    pub(crate) fn new(build: impl FnOnce(Texts) -> Stream<String, W>) -> Self {
        Self::of(|app| build(app.stream(&text("in"))))
    }

    pub(crate) fn of(build: impl FnOnce(&App) -> Stream<String, W>) -> Self {
        let (app, out) = (App::new("test"), Topic::json("out"));
        build(&app).to(&out);
        Self {
            driver: app.test(),
            out,
        }
    }

    pub(crate) fn with(self, change: impl FnOnce(TestDriver) -> TestDriver) -> Self {
        Self {
            driver: change(self.driver),
            ..self
        }
    }

    pub(crate) fn send(&self, value: &str, time: &str) {
        self.send_to("in", "k", value, time);
    }

    pub(crate) fn send_to(&self, topic: &str, key: &str, value: &str, time: &str) {
        self.driver
            .input(&text(topic))
            .send(key.into(), value.into(), at(time));
    }

    pub(crate) fn watermark(&self, topic: &str, time: &str) {
        self.driver.input(&text(topic)).watermark(at(time));
    }

    pub(crate) fn restart(&self) {
        self.driver.commit();
        self.driver.crash();
    }

    pub(crate) fn rows(&self) -> Vec<(String, W)> {
        self.driver.output(&self.out).take()
    }

    pub(crate) fn take(&self) -> Vec<W> {
        self.rows().into_iter().map(|(_, value)| value).collect()
    }

    pub(crate) fn finish(&self) -> Vec<W> {
        self.driver.finish();
        self.take()
    }
}

/// Such as `10:00:00`.
pub(crate) fn clock(time: Time) -> String {
    time.to_string()[11..].replace('Z', "")
}

pub(crate) fn show<A: std::fmt::Debug>(window: Windowed<A>) -> String {
    let early = if window.is_final { "" } else { " so far" };
    let value = format!("{:?}", window.value).replace('"', "");
    format!(
        "{}-{} {value}{early}",
        clock(window.start),
        clock(window.end)
    )
}
