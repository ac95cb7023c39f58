//! The language of the tables in [`messages`](crate::messages): what a field is called, in which
//! versions it is there, and the macros that make structs of tables.
//!
//! ```text
//! MetadataResponseTopic {
//!     error_code: ErrorCode,                          in all versions
//!     name: Option<String> [null 12..],               null is allowed from version 12 on,
//!                                                     the name is always there
//!     topic_id: Uuid [10.., ignorable],               from version 10 on; left out silently
//!                                                     for older clients
//!     topic_authorized_operations: i32 [8..=10] = -1, the default, if not 0, empty or null
//!     0 => leader: Leader [12..],                     a tagged field with tag 0; these stand last
//! }
//! ```
//!
//! A field that is set, not `ignorable` and unknown to the client's version makes the response
//! fail: the client would take it for something else. A nullable field without a range of its own
//! may be null wherever it is.

/// What Kafka's schema says about a field, beside its type and its default.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Field {
    /// The struct's name and its own.
    pub(crate) name: &'static str,
    versions: Versions,
    null: Versions,
    pub(crate) is_ignorable: bool,
}

/// From the first to the last.
type Versions = (i16, i16);

const ALL: Versions = (0, i16::MAX);

impl Field {
    pub(crate) const fn new(name: &'static str) -> Self {
        Self {
            name,
            versions: ALL,
            null: ALL,
            is_ignorable: false,
        }
    }

    pub(crate) const fn versions(self, first: i16, last: i16) -> Self {
        Self {
            versions: (first, last),
            ..self
        }
    }

    pub(crate) const fn null(self, first: i16, last: i16) -> Self {
        Self {
            null: (first, last),
            ..self
        }
    }

    pub(crate) const fn ignorable(self) -> Self {
        Self {
            is_ignorable: true,
            ..self
        }
    }

    /// What the field takes on the wire at least, when a value of its type takes `smallest`.
    pub(crate) const fn smallest(self, smallest: usize) -> usize {
        let is_always_there = self.versions.0 == ALL.0 && self.versions.1 == ALL.1;
        if is_always_there { smallest } else { 0 }
    }

    pub(crate) fn is_in(&self, version: i16) -> bool {
        (self.versions.0..=self.versions.1).contains(&version)
    }

    pub(crate) fn may_be_null_in(&self, version: i16) -> bool {
        (self.null.0..=self.null.1).contains(&version)
    }
}

/// A [`Field`] from its name and from what stands in brackets behind it.
macro_rules! field {
    ($struct:ident.$field:ident [$($rules:tt)*]) => {
        field!(@ $crate::schema::Field::new(
            concat!(stringify!($struct), ".", stringify!($field))
        ); $($rules)*)
    };
    (@ $made:expr;) => { $made };
    (@ $made:expr; ignorable $(, $($rest:tt)*)?) => {
        field!(@ $made.ignorable(); $($($rest)*)?)
    };
    (@ $made:expr; null $first:literal ..= $last:literal $(, $($rest:tt)*)?) => {
        field!(@ $made.null($first, $last); $($($rest)*)?)
    };
    (@ $made:expr; null $first:literal .. $(, $($rest:tt)*)?) => {
        field!(@ $made.null($first, i16::MAX); $($($rest)*)?)
    };
    (@ $made:expr; $first:literal ..= $last:literal $(, $($rest:tt)*)?) => {
        field!(@ $made.versions($first, $last); $($($rest)*)?)
    };
    (@ $made:expr; $first:literal .. $(, $($rest:tt)*)?) => {
        field!(@ $made.versions($first, i16::MAX); $($($rest)*)?)
    };
}

macro_rules! default {
    () => {
        Default::default()
    };
    ($default:expr) => {
        $default
    };
}

/// The method of [`Throttled`](crate::Throttled) for a field of that name, and nothing for others.
macro_rules! throttle_setter {
    ($struct:ident.throttle_time_ms $rules:tt) => {
        fn set_throttle_time(&mut self, version: i16, ms: i32) {
            if field!($struct.throttle_time_ms $rules).is_in(version) {
                self.throttle_time_ms = ms;
            }
        }
    };
    ($struct:ident.$other:ident $rules:tt) => {};
}

/// Structs that the broker decodes.
macro_rules! requests {
    ($($table:tt)*) => { structs! { [all()] [any(test, feature = "client")] $($table)* } };
}

/// Structs that the broker encodes.
macro_rules! responses {
    ($($table:tt)*) => { structs! { [any(test, feature = "client")] [all()] $($table)* } };
}

/// Structs with their defaults, a decoder and an encoder where the two conditions hold.
macro_rules! structs {
    (
        [$decoded:meta] [$encoded:meta]
        $(
            $(#[$attribute:meta])*
            $name:ident {
                $(
                    $(#[$field_attribute:meta])*
                    $field:ident: $type:ty $([$($rules:tt)*])? $(= $default:expr)?,
                )*
                $( $tag:literal => $tagged:ident: $tagged_type:ty [$($tagged_rules:tt)*]
                    $(= $tagged_default:expr)?, )*
            }
        )*
    ) => { $(
        $(#[$attribute])*
        #[derive(Clone, Debug, PartialEq)]
        pub struct $name {
            $( $(#[$field_attribute])* pub $field: $type, )*
            $( pub $tagged: $tagged_type, )*
        }

        impl Default for $name {
            fn default() -> Self {
                Self {
                    $( $field: default!($($default)?), )*
                    $( $tagged: default!($($tagged_default)?), )*
                }
            }
        }

        impl $crate::Throttled for $name {
            $( throttle_setter!($name.$field [$($($rules)*)?]); )*
        }

        #[cfg($decoded)]
        impl $crate::decode::Decode for $name {
            const SMALLEST: usize = $crate::decode::at_least_one(
                0 $( + field!($name.$field [$($($rules)*)?])
                    .smallest(<$type as $crate::decode::Decode>::SMALLEST) )*
            );

            #[allow(unused_mut, unused_variables)]
            fn decode(reader: &mut $crate::decode::Reader) -> Result<Self, $crate::DecodeError> {
                let mut decoded = Self::default();
                $( reader.field(
                    const { &field!($name.$field [$($($rules)*)?]) },
                    &mut decoded.$field
                )?; )*
                reader.tagged_fields(&mut |reader, tag| match tag {
                    $( $tag => reader.field(
                        const { &field!($name.$tagged [$($tagged_rules)*]) },
                        &mut decoded.$tagged
                    ), )*
                    _ => Ok(false),
                })?;
                Ok(decoded)
            }
        }

        #[cfg($decoded)]
        impl $crate::decode::Struct for $name {}

        #[cfg($encoded)]
        impl $crate::encode::Encode for $name {
            #[allow(unused_mut, unused_variables)]
            fn encode(&self, writer: &mut $crate::encode::Writer) {
                let default = Self::default();
                $( writer.field(
                    const { &field!($name.$field [$($($rules)*)?]) },
                    &self.$field,
                    &default.$field
                ); )*
                let mut tagged = $crate::encode::TaggedFields::default();
                $( writer.tagged_field(
                    &mut tagged,
                    $tag,
                    const { &field!($name.$tagged [$($tagged_rules)*]) },
                    &self.$tagged,
                    &default.$tagged,
                ); )*
                writer.end_of_struct(&tagged);
            }
        }

        #[cfg($encoded)]
        impl $crate::encode::Struct for $name {}

        #[cfg(any(test, feature = "testing"))]
        impl $crate::testing::MadeUp for $name {
            #[allow(unused_variables)]
            fn made_up(chance: &mut $crate::testing::Chance) -> Self {
                Self {
                    $( $field: chance.field(
                        &field!($name.$field [$($($rules)*)?]),
                        default!($($default)?)
                    ), )*
                    $( $tagged: chance.field(
                        &field!($name.$tagged [$($tagged_rules)*]),
                        default!($($tagged_default)?)
                    ), )*
                }
            }
        }
    )* };
}
