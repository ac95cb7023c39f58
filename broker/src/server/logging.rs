//! The log of the broker's process, whose level can change while it runs.

use std::io::IsTerminal as _;

use highwater_config::{LogConfig, LogFormat};
use highwater_net::recent_log::RecentLog;
use tracing::Subscriber;
use tracing_subscriber::fmt::writer::MakeWriterExt as _;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{Layer, reload};

/// Gives the log the level of a configuration.
pub(super) type SetLevel = Box<dyn Fn(&LogConfig) -> anyhow::Result<()>>;

pub(super) fn start(config: &LogConfig) -> anyhow::Result<SetLevel> {
    let (lines, set_level) = lines(config)?;
    // A process that runs several commands keeps the log of the first.
    drop(tracing_subscriber::registry().with(lines).try_init());
    Ok(set_level)
}

/// What writes the log.
pub(super) fn lines<S>(config: &LogConfig) -> anyhow::Result<(impl Layer<S> + use<S>, SetLevel)>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
{
    let (filter, handle) = reload::Layer::<_, S>::new(config.filter()?);
    let lines = tracing_subscriber::fmt::layer()
        .with_ansi(std::io::stderr().is_terminal())
        .with_writer(std::io::stderr.and(|| RecentLog));
    let lines = match config.format {
        LogFormat::Text => lines.boxed(),
        LogFormat::Json => lines.json().flatten_event(true).boxed(),
    };
    let set_level = move |config: &LogConfig| Ok(handle.reload(config.filter()?)?);
    Ok((lines.with_filter(filter), Box::new(set_level)))
}
