//! The programs whose state is in the savepoints of this folder.
//!
//! Each savepoint has what highwater-streams 0.1.2 stored for a program after it had read
//! [`Case::before`], so neither of the two may change.

use std::time::Duration;

use highwater_streams::aggregate::count;
use highwater_streams::{
    App, Calls, Pattern, Session, Stream, Table, Topic, Tumbling, Windows, Within,
};

type Texts = Stream<String, String>;

pub(super) struct Case {
    /// The name of the savepoint.
    pub(super) name: &'static str,
    /// The number of partitions of the inputs `in` and `other`.
    pub(super) partitions: u32,
    pub(super) program: fn(&App),
    /// The records that the release has read, each as `TOPIC KEY VALUE TIME`.
    pub(super) before: &'static [&'static str],
    /// The records that follow them.
    pub(super) after: &'static [&'static str],
    pub(super) expected: Expected,
}

/// What the app writes to `out` after the savepoint, sorted by key.
pub(super) enum Expected {
    /// Each record.
    Events(&'static str),
    /// The last record of each key.
    Rows(&'static str),
}

const SPAN: Duration = Duration::from_mins(5);

/// The events of the last ten minutes wait for the watermark.
fn input(name: &str) -> Topic<String, String> {
    Topic::text(name).disorder(Duration::from_mins(10))
}

fn events(app: &App) -> Texts {
    app.stream(&input("in"))
}

/// Sends the events through a repartition topic, by the first letter of their values.
fn repartitioned(app: &App) -> Texts {
    events(app).key_by(|value| value[..1].to_owned())
}

fn table(app: &App, name: &str) -> Table<String, String> {
    app.table(&input(name))
}

fn out() -> Topic<String, String> {
    Topic::text("out")
}

fn concatenate(events: &Texts) {
    events.reduce(|all, one| all + &one).to(&out());
}

fn concatenate_windows(events: &Texts, windows: Windows) {
    let results = events.window(windows).reduce(|all, one| all + &one);
    results.map(|window| window.value).to(&out());
}

fn look_up(events: &Texts, rows: &Table<String, String>) {
    let found = events.with_table(rows, |event, row| Some(pair(Some(&event), row)));
    found.to(&out());
}

fn pair(left: Option<&String>, right: Option<&String>) -> String {
    let left = left.map_or("none", String::as_str);
    let right = right.map_or("none", String::as_str);
    format!("{left}+{right}")
}

pub(super) const SORT_BY_TIME: Case = Case {
    name: "sort_by_time",
    partitions: 1,
    program: |app| {
        let sorted = events(app).sort_by_time();
        let placed = sorted.map_with_metadata(|_, value, metadata| {
            format!("{value}@{}", metadata.place().unwrap().offset)
        });
        placed.to(&out());
    },
    before: &[
        "in a gone 09:40",
        "in a fifth 10:03",
        "in a second 10:01",
        "in a third 10:02",
        "in a fourth 10:02",
        "in b only 10:04",
    ],
    after: &["in a first 10:00", "in a sixth 10:03"],
    expected: Expected::Events(
        "a=first@6 a=second@2 a=third@3 a=fourth@4 a=fifth@1 a=sixth@7 b=only@5",
    ),
};

pub(super) const FIND: Case = Case {
    name: "find",
    partitions: 1,
    program: |app| {
        let pattern = Pattern::first("x", |value: &String| value.starts_with('x'))
            .then("y", |value| value.starts_with('y'))
            .within(Duration::from_mins(30));
        let found = events(app).find(pattern);
        let matches = found.map(|_, found| found.events().cloned().collect::<String>());
        matches.to(&out());
    },
    before: &[
        "in c x0 09:50",
        "in a y2 10:02",
        "in a x1 10:01",
        "in b x3 10:03",
    ],
    after: &["in b y4 10:04", "in c y5 10:05"],
    expected: Expected::Events("a=x1y2 b=x3y4 c=x0y5"),
};

pub(super) const VERSIONED_LOOKUP: Case = Case {
    name: "versioned_lookup",
    partitions: 1,
    program: |app| {
        let versions = table(app, "other").versioned(Duration::from_hours(1));
        look_up(&events(app), &versions);
    },
    before: &[
        "other a v0 10:00",
        "other a v5 10:05",
        "in a e3 10:03",
        "in a e6 10:06",
        "in b e4 10:04",
    ],
    after: &["other a v2 10:02", "in a e1 10:01"],
    expected: Expected::Events("a=e1+v0 a=e3+v2 a=e6+v5 b=e4+none"),
};

pub(super) const TABLE_JOIN: Case = Case {
    name: "table_join",
    partitions: 1,
    program: |app| {
        let joined = table(app, "in").join(&table(app, "other"), |left, right| {
            pair(Some(left), Some(right))
        });
        let changes = joined.in_time_order().changes();
        changes.filter_map(|row| row).to(&out());
    },
    before: &[
        "in a l1 10:01",
        "in a l3 10:03",
        "in b l1 10:01",
        "other a r2 10:02",
    ],
    after: &["other b r4 10:04"],
    expected: Expected::Events("a=l1+r2 a=l3+r2 b=l1+r4"),
};

/// The right task that has `w` is ahead of the other, so its answer for `a` waits for the other.
pub(super) const JOIN_ON: Case = Case {
    name: "join_on",
    partitions: 2,
    program: |app| {
        let joined =
            table(app, "in").join_on(&table(app, "other"), String::clone, |_, row| row.cloned());
        joined.in_time_order().to(&out());
    },
    before: &[
        "other w W 09:40",
        "in a w 09:41",
        "in b x 10:01",
        "in c x 10:01",
        "in d v 10:01",
        "in b y 10:03",
        "other x X 10:00",
        "other y Y 10:02",
    ],
    after: &["other y Z 10:04", "other v V 10:04"],
    expected: Expected::Rows("a=W b=Z c=X d=V"),
};

pub(super) const REGROUP: Case = Case {
    name: "regroup",
    partitions: 1,
    program: |app| {
        let groups = table(app, "in").regroup(|_, group| (group.clone(), ()));
        let sizes = groups.aggregate(count()).in_time_order();
        sizes.map(|_, size| size.to_string()).to(&out());
    },
    before: &["in a g 10:01", "in b g 10:02", "in a h 10:03"],
    after: &["in c h 10:04"],
    expected: Expected::Rows("g=1 h=2"),
};

/// The lookup has read its table to the end, and none of the events in its repartition topic.
pub(super) const REPLACED_ROWS: Case = Case {
    name: "replaced_rows",
    partitions: 1,
    program: |app| look_up(&repartitioned(app), &table(app, "other")),
    before: &[
        "other a r1 10:01",
        "other b r2 10:02",
        "other a r3 10:03",
        "other a r5 10:05",
        "in k a6 10:06",
        "in k a0 10:00",
        "in k b1 10:01",
        "in k a2 10:02",
        "in k a4 10:04",
    ],
    after: &["in k a7 10:07", "in k b7 10:07"],
    expected: Expected::Events("a=a0+none a=a2+r1 a=a4+r3 a=a6+r5 a=a7+r5 b=b1+none b=b7+r2"),
};

pub(super) const STREAM_JOIN: Case = Case {
    name: "stream_join",
    partitions: 1,
    program: |app| {
        let joined = events(app).join(&app.stream(&input("other")), Within::around(SPAN));
        joined.outer(pair).to(&out());
    },
    before: &[
        "in a l1 10:01",
        "in b l1 10:01",
        "in c l1 10:01",
        "other a r2 10:02",
        "other d r2 10:02",
        "other e r2 10:02",
    ],
    after: &["other b r3 10:03", "in d l3 10:03"],
    expected: Expected::Events("b=l1+r3 c=l1+none d=l3+r2 e=none+r2"),
};

/// The first event of `a` is no longer its newest.
pub(super) const DEDUPLICATE: Case = Case {
    name: "deduplicate",
    partitions: 1,
    program: |app| events(app).deduplicate(SPAN).to(&out()),
    before: &["in a 0 10:00", "in b 4 10:04", "in a 9 10:09"],
    after: &[
        "in a 1 10:01",
        "in b 8 10:08",
        "in c 8 10:08",
        "in a 10 10:10",
        "in a 15 10:15",
    ],
    expected: Expected::Events("a=15 c=8"),
};

/// No call has returned.
pub(super) const MAP_ASYNC: Case = Case {
    name: "map_async",
    partitions: 1,
    program: |app| {
        let answers = events(app).map_async(Calls::at_most(8), |_, value| async move {
            Ok::<_, String>(value)
        });
        concatenate(&answers.filter_map(Result::ok));
    },
    before: &["in a 1 10:01", "in b 2 10:02", "in a 3 10:03"],
    after: &["in a 4 10:04"],
    expected: Expected::Rows("a=134 b=2"),
};

/// The events and the watermarks of two senders are unread in the repartition topic.
pub(super) const REPARTITION_TOPIC: Case = Case {
    name: "repartition_topic",
    partitions: 2,
    program: |app| concatenate_windows(&repartitioned(app), Tumbling::of(SPAN)),
    before: &[
        "in a a1 10:01",
        "in a a2 10:02",
        "in d a3 10:03",
        "in d d3 10:03",
    ],
    after: &["in a a4 10:04", "in d d6 10:06"],
    expected: Expected::Events("a=a1a2a3a4 d=d3 d=d6"),
};

/// One bounded run has read the first two records and stored provisional watermarks. A second has
/// stopped before it read the other two, and the watermarks behind them, in the repartition topic.
pub(super) const PROVISIONAL_WATERMARKS: Case = Case {
    name: "provisional_watermarks",
    partitions: 2,
    program: |app| concatenate_windows(&repartitioned(app), Tumbling::of(SPAN)),
    before: &[
        "in a a0 09:00",
        "in d d0 09:30",
        "in a a1 10:01",
        "in d d1 10:31",
    ],
    after: &["in a a2 10:02", "in d d2 10:32"],
    expected: Expected::Events("a=a1a2 d=d1d2"),
};

pub(super) const SESSIONS: Case = Case {
    name: "sessions",
    partitions: 1,
    program: |app| concatenate_windows(&events(app), Session::with_gap(SPAN)),
    before: &["in a 1 10:01", "in b 2 10:02", "in a 3 10:03"],
    after: &["in a 4 10:04", "in b 9 10:09"],
    expected: Expected::Events("a=134 b=2 b=9"),
};

/// The release stored nothing for `latest`.
pub(super) const LATEST: Case = Case {
    name: "latest",
    partitions: 1,
    program: |app| repartitioned(app).latest().to(&out()),
    before: &["in k a1 10:01", "in k b1 10:01"],
    after: &["in k a3 10:03", "in k a2 10:02"],
    expected: Expected::Rows("a=a3"),
};

pub(super) const EXPIRING_ROWS: Case = Case {
    name: "expiring_rows",
    partitions: 1,
    program: |app| look_up(&events(app), &table(app, "other").expire_after(SPAN)),
    before: &["other a r0 10:00", "other b r3 10:03", "in a e3 10:03"],
    after: &["in a e4 10:04", "in a e6 10:06", "in b e6 10:06"],
    expected: Expected::Events("a=e4+r0 a=e6+none b=e6+r3"),
};
