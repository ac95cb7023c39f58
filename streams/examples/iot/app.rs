//! Sensor readings that arrive out of order: figures for each minute, and sensors that fall silent.

use std::time::Duration;

use highwater_streams::aggregate::{count, max, mean};
use highwater_streams::{App, Session, Topic, Tumbling, at};

use crate::support::Event;

const MINUTE: Duration = Duration::from_mins(1);

pub(crate) fn app() -> App {
    let app = App::new("iot");
    let readings = Topic::<String, f64>::json("readings").disorder(Duration::from_secs(5));
    let readings = app.stream(&readings);
    let reports = Topic::text("sensor-reports");

    let celsius = |reading: &f64| *reading;
    let minutes = readings.window(Tumbling::of(MINUTE).grace(Duration::from_secs(10)));
    minutes
        .aggregate((count(), (mean(celsius), max(celsius))))
        .named("minutes")
        .map(|minute| {
            let (start, (count, (mean, max))) = (minute.start, minute.value);
            format!("{start}: {count} readings, mean {mean:.1}, max {max}")
        })
        .to(&reports);
    minutes
        .late()
        .map_events(|_, late, time| format!("late: {} of {time}", late.value))
        .to(&reports);

    // A session ends when its key has had no event for the gap.
    readings
        .window(Session::with_gap(MINUTE))
        .count()
        .named("sessions")
        .map(|session| format!("silent from {}", session.end))
        .to(&reports);
    app
}

/// A reading each 10 s, rising from 20 to 25 degrees in each minute. Two are delayed.
pub(crate) fn input() -> impl Iterator<Item = Event> {
    let mut arrivals = Vec::new();
    for (sensor, readings) in [("a", 30), ("b", 30), ("c", 12)] {
        for number in 0..readings {
            let taken = at("12:00") + Duration::from_secs(10 * number);
            let arrives = match (sensor, number) {
                ("a", 3) => at("12:01:05"),
                ("b", 4) => at("12:03:00"),
                _ => taken,
            };
            arrivals.push((
                arrives,
                Event::json("readings", sensor, 20 + number % 6, taken),
            ));
        }
    }
    arrivals.sort_by_key(|(arrives, _)| *arrives);
    arrivals.into_iter().map(|(_, event)| event)
}
