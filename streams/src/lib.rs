//! Stream processing on Highwater: count, join and watch for patterns, exactly once.
//!
//! A [`Topic`] says how records are read and written. An [`App`] is one program under one name; its
//! running instances share the work. A [`Stream`] is events, and a [`Table`] is the newest value of
//! each key.
//!
//! Given the same records in the same partitions, an app gives the same results: live, in a
//! backlog, after a crash, and with any number of instances. Operators take events as if one thread
//! read all partitions as one log, merged by time. There are three exceptions:
//!
//! - The wall clock decides for [`Topic::processing_time`], [`Context::wake_at_clock`],
//!   [`Table::at_most_every`], provisional results of windows, [`App::table_everywhere`], changes
//!   of a [`Topic::load_first`] table, and records that are stamped in the future.
//! - A record that is written more than a second, or its topic's [`Topic::max_delay`], after one
//!   that it precedes may be handled out of order.
//! - A watermark that follows the clock or [`Topic::idle_after`] can make a delayed record late.
//!
//! [`Summary::stragglers`] counts the last two. [`Stream::in_arrival_order`] gives up the promise
//! for one operator, in return for quicker results.
//!
//! ```no_run
#![doc = include_str!("../examples/word_count.rs")]
//! ```
//!
//! A [`TestDriver`] runs an app without a broker:
//!
//! ```
//! use std::time::Duration;
//! use highwater_streams::{App, Topic, Tumbling, Windowed, at};
//!
//! let views: Topic<String, String> = Topic::text("views");
//! let counts: Topic<String, Windowed<u64>> = Topic::json("views-per-minute");
//! let app = App::new("views");
//! app.stream(&views).window(Tumbling::of(Duration::from_mins(1))).count().to(&counts);
//!
//! let test = app.test();
//! test.input(&views).send("/home".into(), "ann".into(), at("10:00:10"));
//! test.input(&views).send("/home".into(), "bob".into(), at("10:00:50"));
//! test.finish();
//! assert_eq!(test.output(&counts).take()[0].1.value, 2);
//! ```

pub mod aggregate;
mod calls;
mod dsl;
mod error;
mod exact_sum;
mod host;
mod late;
mod metadata;
mod runtime;
mod state;
mod steps;
mod task;
mod testing;
mod time;
mod topic;
mod topology;
mod warning;

pub use aggregate::{Aggregate, Retract};
pub use calls::{Calls, Failed};
pub use dsl::{App, Everywhere, Found, Join, OnUnreadable, Regrouped, Stream, Table, Windowing};
pub use error::{BoxError, Error};
pub use highwater_client::{Client, Compression, Credentials, Header, Tls};
pub use highwater_streams_plan::{Hold, HoldReason, TaskStatus};
pub use late::{Late, LateReason};
pub use metadata::{Metadata, Place};
pub use runtime::{Backend, Delivery, Running, Status, StepStatus, Summary, TableReader};
pub use state::Stored;
pub use steps::join::Within;
pub use steps::pattern::{Match, Pattern};
pub use steps::process::{Context, Process};
pub use steps::window::{Calendar, Session, Sliding, Tumbling, Windowed, Windows};
pub use testing::{SetAside, TestDriver, TestInput, TestOutput, at};
pub use time::Time;
pub use topic::{Codec, Fetch, Key, Start, Topic, Value};

#[cfg(doctest)]
#[doc = include_str!("../../docs/build/streams.md")]
mod guide {}

#[cfg(doctest)]
#[doc = include_str!("../../docs/build/streams-steps.md")]
mod steps_guide {}

#[cfg(doctest)]
#[doc = include_str!("../../docs/build/streams-time.md")]
mod time_guide {}

#[cfg(doctest)]
#[doc = include_str!("../../docs/run/streams-upgrades.md")]
mod upgrades_guide {}
