//! Log lines of two hosts: parsed, merged, and their errors counted by service and minute.

use std::time::Duration;

use highwater_streams::{App, Topic, Tumbling, at};
use serde::{Deserialize, Serialize};

use crate::support::Event;

const TOPICS: [&str; 2] = ["east-lines", "west-lines"];

#[derive(Clone, Serialize, Deserialize)]
struct Line {
    service: String,
    is_error: bool,
}

fn parse(line: &str) -> Result<Line, &'static str> {
    let (level, rest) = line.split_once(' ').ok_or("the line has no level")?;
    let (service, _message) = rest.split_once(": ").ok_or("the line has no service")?;
    Ok(Line {
        service: service.to_owned(),
        is_error: level == "ERROR",
    })
}

pub(crate) fn app() -> App {
    let app = App::new("logs");
    // A line that cannot be parsed goes to the topic logs-dead.
    let [east, west] = TOPICS.map(|name| {
        app.stream(&Topic::<(), _>::text(name))
            .try_map(|line| parse(&line))
    });
    east.merge(&west)
        .filter(|line| line.is_error)
        .key_by(|line| line.service.clone())
        .window(Tumbling::of(Duration::from_mins(1)))
        .count()
        .map(|minute| format!("{}: {} errors", minute.start, minute.value))
        .to(&Topic::text("errors-per-minute"));
    app
}

/// 1,000 lines in a minute. Each tenth is an error, and each hundredth is cut off.
pub(crate) fn input() -> impl Iterator<Item = Event> {
    (0..1_000).map(|number| {
        let level = if number % 10 == 0 { "ERROR" } else { "INFO" };
        let mut value = format!("{level} service-{}: request {number}", number % 4);
        if number % 100 == 99 {
            value.truncate(9);
        }
        Event {
            topic: TOPICS[usize::from(number % 3 == 0)],
            key: number.to_string(),
            value,
            time: at("10:00") + Duration::from_millis(60 * number),
        }
    })
}
