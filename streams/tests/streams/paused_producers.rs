//! A producer that is cut off, and delivers its records when it can.

use std::time::Duration;

use highwater_streams::{App, Topic, Tumbling, at};

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn no_event_is_late_that_a_producer_delivers_within_its_default_timeout() {
    let input = Topic::<String, String>::text("in");
    let output = Topic::json("out");
    let app = App::new("app");
    let windows = app.stream(&input).window(Tumbling::of(5 * SECOND));
    windows.count().map(|window| window.value).to(&output);
    let driver = app.test().partitions(4);
    let start = at("10:00");
    let send = |second: u32| {
        let time = start + second * SECOND;
        driver.input(&input).send("a".into(), "x".into(), time);
    };

    driver.set_clock(start);
    for second in 0..125 {
        if second < 5 {
            send(second);
        }
        driver.advance_clock(SECOND);
    }
    (5..125).for_each(send);
    driver.advance_clock(200 * SECOND);

    assert!(driver.late().is_empty());
    assert_eq!(driver.output(&output).take(), vec![("a".into(), 5); 25]);
}
