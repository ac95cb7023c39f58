//! Views of each page in windows of ten seconds, with a provisional count each second.

use std::time::Duration;

use highwater_streams::{App, Topic, Tumbling, at};

use crate::support::Event;

pub(crate) const COUNTS: &str = "view-counts";

pub(crate) fn app() -> App {
    let app = App::new("dashboard");
    app.stream(&Topic::<String, _>::text("page-views"))
        .window(Tumbling::of(Duration::from_secs(10)).early(Duration::from_secs(1)))
        .count()
        .to(&Topic::json(COUNTS));
    app
}

/// 10,000 views of five pages in turn, one each 6 ms.
pub(crate) fn input() -> impl Iterator<Item = Event> {
    let pages = ["/", "/blog", "/docs", "/download", "/pricing"];
    (0..10_000)
        .zip(pages.into_iter().cycle())
        .map(|(visitor, page)| {
            let time = at("10:00") + Duration::from_millis(6 * visitor);
            Event::json("page-views", page, visitor, time)
        })
}
