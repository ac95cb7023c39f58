//! How settings are declared: [`settings!`] makes a section of the configuration from one list that
//! gives each key its type, its default and what it is for.
//!
//! The same list is what `docs/reference/configuration.md` is generated from, so that a key cannot
//! come without its reason.

use std::ops::RangeInclusive;
use std::path::PathBuf;

use toml::Value;

/// Declares a section of the configuration. The documentation of a field goes to
/// `docs/reference/configuration.md`, and so do the bounds of a number, which are checked.
macro_rules! settings {
    (
        $(#[doc = $about:literal])+
        pub struct $name:ident {
            $(
                $(#[doc = $documentation:literal])+
                pub $field:ident: $type:ty = $default:expr $(, in $bounds:expr)?;
            )+
        }
    ) => {
        $(#[doc = $about])+
        #[derive(Clone, Debug, PartialEq, Eq, serde::Deserialize, serde::Serialize)]
        #[serde(default, deny_unknown_fields)]
        pub struct $name {
            $(
                $(#[doc = $documentation])+
                pub $field: $type,
            )+
        }

        impl Default for $name {
            fn default() -> Self {
                Self { $($field: $default,)+ }
            }
        }

        impl $crate::setting::Setting for $name {
            fn declare(
                place: $crate::setting::KeyPath,
                found: &mut Vec<$crate::setting::Declared>,
            ) {
                found.push($crate::setting::Declared {
                    place: place.clone(),
                    kind: None,
                    bounds: None,
                });
                $(
                    <$type as $crate::setting::Setting>::declare(
                        place.inner(stringify!($field), concat!($($documentation),+)),
                        found,
                    );
                    $($crate::setting::bound(found, $bounds);)?
                )+
            }
        }
    };
}

pub(super) use settings;

/// A type that a key, or a whole section, may have.
pub(super) trait Setting {
    /// Adds what it declares, itself first.
    fn declare(place: KeyPath, found: &mut Vec<Declared>);
}

/// A section or key as declared.
#[derive(Clone, Debug)]
pub(super) struct Declared {
    pub(super) place: KeyPath,
    /// What values it takes; `None` for a section.
    pub(super) kind: Option<Kind>,
    /// The minimum and maximum. Also `None` if they depend on other keys: then the section checks
    /// the value.
    pub(super) bounds: Option<(u64, u64)>,
}

/// Bounds the key that was declared last.
pub(super) fn bound(found: &mut [Declared], bounds: RangeInclusive<u64>) {
    if let Some(last) = found.last_mut() {
        last.bounds = Some(bounds.into_inner());
    }
}

/// The path and documentation of a section or key.
#[derive(Clone, Debug, Default)]
pub(super) struct KeyPath {
    /// The dotted key; empty for the whole.
    pub(super) key: String,
    /// The documentation of its field.
    pub(super) documentation: &'static str,
}

impl KeyPath {
    /// A field in it.
    pub(super) fn inner(&self, field: &str, documentation: &'static str) -> Self {
        let key = if self.key.is_empty() {
            field.to_owned()
        } else {
            format!("{}.{field}", self.key)
        };
        Self {
            key,
            documentation: documentation.trim(),
        }
    }
}

/// What values a key takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// A whole number, not negative.
    Number {
        /// The largest that its type holds.
        most: u64,
    },
    /// `true` or `false`.
    Switch,
    /// Any text.
    Text,
    /// One of some words.
    Choice(&'static [&'static str]),
}

impl Kind {
    /// Whether the value is of this kind.
    pub(super) fn fits(self, value: &Value) -> bool {
        match (self, value) {
            (Self::Number { most }, Value::Integer(number)) => {
                u64::try_from(*number).is_ok_and(|number| number <= most)
            }
            (Self::Switch, Value::Boolean(_)) | (Self::Text, Value::String(_)) => true,
            (Self::Choice(words), Value::String(text)) => words.contains(&text.as_str()),
            _ => false,
        }
    }

    /// Parses the text of an environment variable or a flag.
    pub(super) fn parse(self, text: &str) -> Option<Value> {
        match self {
            Self::Number { .. } => text.replace('_', "").parse().map(Value::Integer).ok(),
            Self::Switch => text.parse().map(Value::Boolean).ok(),
            Self::Text | Self::Choice(_) => Some(Value::String(text.to_owned())),
        }
    }
}

/// Says what values a type of a key takes.
macro_rules! key_types {
    ($($type:ty => $kind:expr;)+) => {
        $(
            impl Setting for $type {
                fn declare(place: KeyPath, found: &mut Vec<Declared>) {
                    found.push(Declared { place, kind: Some($kind), bounds: None });
                }
            }
        )+
    };
}

key_types! {
    u32 => Kind::Number { most: u64::from(u32::MAX) };
    u64 => Kind::Number { most: LARGEST_NUMBER };
    usize => Kind::Number { most: LARGEST_NUMBER };
    bool => Kind::Switch;
    String => Kind::Text;
    PathBuf => Kind::Text;
    super::Balancing => Kind::Choice(&["auto", "on", "off"]);
    super::LogFormat => Kind::Choice(&["text", "json"]);
}

/// The largest number of TOML.
const LARGEST_NUMBER: u64 = i64::MAX.unsigned_abs();
