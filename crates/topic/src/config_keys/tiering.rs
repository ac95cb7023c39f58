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
        documentation: "How many bytes of each partition a broker keeps on its disk. Older \
                        segments are evicted from the disk once they are in object storage. With \
                        -1 or -2, segments are evicted only when disk space is low.",
        kind: Kind::Long(-2),
        effect: Effect::Honoured {
            get: |config| Value::Integer(config.tiering.local_bytes),
            set: |config, value| config.tiering.local_bytes = integer(value),
        },
    },
    Key {
        name: "local.retention.ms",
        broker_name: Some("log.local.retention.ms"),
        documentation: "How many milliseconds a broker keeps records on its disk, counted from \
                        when they were appended. Older segments are evicted from the disk once \
                        they are in object storage. With -1 or -2, segments are evicted only when \
                        disk space is low.",
        kind: Kind::Long(-2),
        effect: Effect::Honoured {
            get: |config| Value::Integer(config.tiering.local_ms),
            set: |config, value| config.tiering.local_ms = integer(value),
        },
    },
    Key {
        name: "remote.log.copy.disable",
        broker_name: None,
        documentation: "With `true`, no more records are uploaded to object storage or evicted \
                        from the brokers' disks. Records that are already uploaded stay readable.",
        kind: Kind::Flag,
        effect: Effect::Honoured {
            get: |config| Value::Flag(config.tiering.is_copy_disabled),
            set: |config, value| config.tiering.is_copy_disabled = *value == Value::Flag(true),
        },
    },
    Key {
        name: "remote.log.delete.on.disable",
        broker_name: None,
        documentation: "If this is `true` and `remote.storage.enable` is `false`, uploaded records \
                        beyond the local retention are deleted. Otherwise they are kept until \
                        retention deletes them.",
        kind: Kind::Flag,
        effect: Effect::Honoured {
            get: |config| Value::Flag(config.tiering.deletes_on_disable),
            set: |config, value| config.tiering.deletes_on_disable = *value == Value::Flag(true),
        },
    },
    Key {
        name: REMOTE_STORAGE_ENABLE,
        broker_name: None,
        documentation: "Whether records are uploaded to object storage, if the brokers set \
                        `remote.url`. The default is the broker setting \
                        `remote.enable_by_default`. Compacted topics are backed up, but their \
                        records are never evicted from the brokers' disks.",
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
