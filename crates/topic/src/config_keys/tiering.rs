//! The topic configs of object storage.

use super::value::{Kind, Value};
use super::{Effect, Key};

/// The name of the config that turns object storage on or off.
pub const REMOTE_STORAGE_ENABLE: &str = "remote.storage.enable";

/// Descriptions list them only if they are set.
pub(super) static TIERING: &[Key] = &[
    Key {
        name: "local.retention.bytes",
        broker_name: Some("log.local.retention.bytes"),
        documentation: "The oldest segments that are in object storage leave a broker's disk \
                        while the rest holds at least this many bytes; -1 or -2: only when the \
                        disk runs short.",
        kind: Kind::Long(-2),
        effect: Effect::Honoured {
            get: |config| Value::Integer(config.tiering.local_bytes),
            set: |config, value| config.tiering.local_bytes = integer(value),
        },
    },
    Key {
        name: "local.retention.ms",
        broker_name: Some("log.local.retention.ms"),
        documentation: "Segments that are in object storage leave a broker's disk when their \
                        records were all appended more than this many milliseconds ago; -1 or \
                        -2: only when the disk runs short.",
        kind: Kind::Long(-2),
        effect: Effect::Honoured {
            get: |config| Value::Integer(config.tiering.local_ms),
            set: |config, value| config.tiering.local_ms = integer(value),
        },
    },
    Key {
        name: "remote.log.copy.disable",
        broker_name: None,
        documentation: "Stops uploads and eviction. What is in object storage stays readable.",
        kind: Kind::Flag,
        effect: Effect::Honoured {
            get: |config| Value::Flag(config.tiering.is_copy_disabled),
            set: |config, value| config.tiering.is_copy_disabled = *value == Value::Flag(true),
        },
    },
    Key {
        name: "remote.log.delete.on.disable",
        broker_name: None,
        documentation: "With `remote.storage.enable=false`, uploaded records beyond the local \
                        limits are deleted. Otherwise they stay until they expire.",
        kind: Kind::Flag,
        effect: Effect::Honoured {
            get: |config| Value::Flag(config.tiering.deletes_on_disable),
            set: |config, value| config.tiering.deletes_on_disable = *value == Value::Flag(true),
        },
    },
    Key {
        name: REMOTE_STORAGE_ENABLE,
        broker_name: None,
        documentation: "Whether records are uploaded to object storage, if the brokers have a \
                        `remote.url`. Those of compacted topics are not.",
        kind: Kind::Flag,
        effect: Effect::Honoured {
            get: |config| Value::Flag(config.tiering.is_enabled == Some(true)),
            set: |config, value| config.tiering.is_enabled = Some(*value == Value::Flag(true)),
        },
    },
];

fn integer(value: &Value) -> i64 {
    match value {
        Value::Integer(number) => *number,
        _ => unreachable!("the table takes only whole numbers for it"),
    }
}
