//! What a streams app reads back: the entries of its state, its keys, its plan, and the text
//! beside its offsets.

use std::any::Any;
use std::fmt::Debug;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::time::Duration;

use bytes::Bytes;
use highwater_streams::{
    App, Key, Pattern, Session, Sliding, Stream, TestDriver, Time, Topic, Tumbling, Within,
};
use highwater_streams_plan::held;
use highwater_streams_plan::progress::{self, Metadata};
use highwater_streams_plan::state_log::{self, Owner};
use highwater_streams_plan::{
    Plan, Stage, StepState, VERSION, moved_format, task_key, task_of_key, topics,
};
use uuid::Uuid;

use crate::parts;

type Texts = Stream<String, String>;

const SPAN: Duration = Duration::from_secs(10);

/// A program for each kind of state. None of their own functions can panic.
const PROGRAMS: [fn(&Texts, &Texts) -> Texts; 12] = [
    |left, _| shown(&left.fold(String::new(), |all, one| *all += one).changes()),
    |left, _| shown(&left.window(Tumbling::of(SPAN).early(SPAN / 2)).reduce(last)),
    |left, _| shown(&left.window(Sliding::of(SPAN, SPAN / 2)).reduce(last)),
    |left, _| shown(&left.window(Session::with_gap(SPAN)).reduce(last)),
    |left, _| left.deduplicate(SPAN).sort_by_time(),
    |left, _| left.window_by_count(3, highwater_streams::aggregate::reduce(last)),
    |left, right| (left.join(right, Within::around(SPAN))).outer(|a, b| format!("{a:?}{b:?}")),
    |left, _| {
        let pattern = Pattern::first("a", |text: &String| text == "a").times(1..);
        let found = left.find(pattern.then("b", |text| text == "b").within(SPAN));
        found.map(|_, found| found.events().count().to_string())
    },
    |left, _| {
        shown(
            &left
                .latest()
                .expire_after(SPAN)
                .at_most_every(SPAN)
                .changes(),
        )
    },
    |left, right| {
        left.with_table(&right.latest().named("rows").versioned(SPAN), |_, row| {
            row.cloned()
        })
    },
    |left, right| {
        shown(
            &left
                .latest()
                .join(&right.latest().named("rows"), |a, _| a.clone())
                .changes(),
        )
    },
    |left, right| {
        let (left, right) = (left.latest(), right.latest().named("rows"));
        let joined = left.join_on(&right, Clone::clone, |_, row| row.cloned());
        shown(&joined.changes())
    },
];

fn last(_: String, last: String) -> String {
    last
}

fn shown<V: highwater_streams::Value + Debug>(stream: &Stream<String, V>) -> Texts {
    stream.map(|value| format!("{value:?}"))
}

fn start(program: usize) -> TestDriver {
    let app = App::new("app");
    let [left, right] = ["left", "right"].map(|name| app.stream(&Topic::text(name)));
    right.to(&Topic::text("copy"));
    PROGRAMS[program](&left, &right).to(&Topic::text("out"));
    app.test()
}

fn send(test: &TestDriver, events: &[(&str, &str, i64)]) {
    for (topic, value, second) in events {
        let time = Time::from_millis(second * 1_000);
        let topic = Topic::text(topic);
        (test.input(&topic)).send("a".to_owned(), (*value).to_owned(), time);
    }
    test.commit();
}

/// Whether a panic is the one by which a [`TestDriver`] reports state that it cannot read.
pub fn is_refusal(panic: &(dyn Any + Send)) -> bool {
    let message = panic.downcast_ref::<String>();
    message.is_some_and(|message| message.starts_with("the app does not fit its stored state"))
}

/// The input is the number of a program, then keys and values of its state in turn. The program
/// either refuses them, or goes on to its end and reads what it has stored itself.
pub(crate) fn streams_state(input: &[u8]) -> bool {
    let Some((program, entries)) = input.split_first() else {
        return false;
    };
    let test = start(usize::from(*program) % PROGRAMS.len());
    for entry in parts::split(entries).as_chunks::<2>().0 {
        test.store(entry[0], entry[1]);
    }
    let ran = catch_unwind(AssertUnwindSafe(|| {
        test.crash();
        send(&test, &[("left", "b", 104), ("right", "b", 105)]);
        test.crash();
        send(&test, &[("right", "a", 130), ("left", "a", 131)]);
        test.finish();
    }));
    match ran {
        Err(panic) if !is_refusal(&*panic) => resume_unwind(panic),
        ran => ran.is_ok(),
    }
}

pub(crate) fn state_seeds() -> Vec<Vec<u8>> {
    let seed = |program: u8| {
        let test = start(program.into());
        let events = [("right", "c", 100), ("left", "a", 101), ("left", "a", 103)];
        send(&test, &events);
        send(&test, &[("right", "d", 102)]);
        let entries = test.stored().into_iter().flat_map(<[_; 2]>::from);
        [vec![program], parts::join(entries)].concat()
    };
    (0..).take(PROGRAMS.len()).map(seed).collect()
}

/// The input is the key of a record or of an entry of state, or a plan.
pub(crate) fn streams_key(input: &[u8]) -> bool {
    let keys = [
        rewritten::<i64>(input).is_some(),
        rewritten::<(Uuid, bool)>(input).is_some(),
        rewritten::<(Option<String>, Time, (Bytes, Option<u8>))>(input).is_some(),
    ];
    // `highwater app` finds the key of the events in an entry without the app's types.
    let pair = rewritten::<(Bytes, Option<Bytes>)>(input).map(|(_, second)| {
        let owner = state_log::owner(&plan(), &[b"step/1/", input].concat());
        assert_eq!(owner, Some(Owner::Key(second.map(Vec::from))));
    });
    let owner = state_log::owner(&plan(), input);
    // A rescaling must not place a sorter's entry as if it were that of one key.
    if held::Entry::parse(state_log::split_part(input).0).is_some() {
        assert_eq!(owner, Some(Owner::Task));
    }
    let plan = serde_json::from_slice::<Plan>(input).map(|plan| check_plan(&plan));
    keys.contains(&true) || pair.is_some() || owner.is_some() || plan.is_ok()
}

fn rewritten<K: Key + Debug>(bytes: &[u8]) -> Option<K> {
    let (key, mut written) = (K::read(Some(bytes)).ok()?, Vec::new());
    assert!(key.write(&mut written));
    assert_eq!(K::read(Some(&written)).ok().as_ref(), Some(&key));
    Some(key)
}

fn check_plan(plan: &Plan) {
    let written = serde_json::to_vec(plan).expect("JSON");
    assert_eq!(serde_json::from_slice(&written).ok().as_ref(), Some(plan));
    for stage in &plan.stages {
        for input in &stage.inputs {
            let has_outputs = plan.stages.iter().any(|stage| !stage.outputs.is_empty());
            assert!(!plan.feeds_last_value(&input.topic) || has_outputs);
        }
        for step in 0..stage.steps.len() {
            assert!(stage.sources(step).len() <= written.len());
        }
    }
}

fn plan() -> Plan {
    let state = StepState {
        paired_stores: Some([1].into()),
        ..StepState::default()
    };
    let stage = Stage {
        inputs: vec![Default::default()],
        steps: vec!["read".to_owned(), "step".to_owned()],
        kinds: vec!["read".to_owned(), "latest".to_owned()],
        edges: vec![vec![], vec![0]],
        ..Stage::default()
    };
    Plan {
        version: VERSION,
        stages: vec![stage],
        state: [("step".to_owned(), state)].into(),
        ..Plan::default()
    }
}

pub(crate) fn key_seeds() -> Vec<Vec<u8>> {
    fn written(key: &impl Key) -> Vec<u8> {
        let mut bytes = Vec::new();
        key.write(&mut bytes);
        bytes
    }
    let inner = (Bytes::from_static(b"a,\\"), None::<u8>);
    vec![
        written(&-42_i64),
        written(&(Uuid::from_u128(7), true)),
        written(&(None::<String>, Time::from_millis(5), inner)),
        b"/part/1/step/1/a,b".to_vec(),
        b"/part/1//held/step/7".to_vec(),
        b"/released/step".to_vec(),
        serde_json::to_vec(&plan()).expect("JSON"),
    ]
}

/// The input is the metadata of a committed offset, the key of a task's report, the name of a topic
/// with watermarks, or the value of a moved record.
pub(crate) fn streams_metadata(input: &[u8]) -> bool {
    let format = moved_format(input);
    let Ok(text) = str::from_utf8(input) else {
        return format.is_some();
    };
    let metadata = Metadata::parse(text).map(|read| {
        // A live partition is not loading.
        let is_loading = read.is_loading && read.delay_ms.is_none();
        let written = Metadata::parse(&read.to_string());
        assert_eq!(written, Some(Metadata { is_loading, ..read }));
        let sought = Metadata::parse(&progress::after_seek(text)).expect("an app's metadata");
        assert_eq!((sought.epoch, sought.fill), (read.epoch, read.fill));
    });
    let task = task_of_key(text).map(|task| {
        assert_eq!(task_of_key(&task_key(task.0, task.1)), Some(task));
    });
    let watermarks = topics::parse_watermarks(text).map(|(app, output)| {
        assert_eq!(topics::watermarks(app, output), text);
    });
    format.is_some() || metadata.or(task).or(watermarks).is_some()
}

pub(crate) fn metadata_seeds() -> Vec<Vec<u8>> {
    let seeds = [
        "w1 5 -7 true d250 h9 e2 f10,4,3",
        "w1 0 0 false loading f1,2",
        "task/count/3",
        "shop-watermarks.orders.eu",
        "\0\x02\x01\x02\x03\x04value",
        "\x02\x04\x06\x01\x02\x07\0\x01\x09\x01\x02\x03\x04value",
    ];
    Vec::from(seeds.map(Vec::from))
}
