//! The table macros. `macro_export` puts a macro at the root of the crate, so they are hidden there
//! and [`wire`](super) exports them.

/// Implements [`Wire`](crate::wire::Wire) for structs. Each row is `Struct as Message { fields }`.
///
/// | field | meaning |
/// |---|---|
/// | `name` | The message has a field of the same name. |
/// | `id: member_id` | The message calls the field `member_id`. |
/// | `rack with adapter` | `adapter::encode` and `adapter::decode` convert the field. |
/// | `by else "text"` | A nested message that must be present, with the error if it is not. |
/// | `; (a, b): (x, y) with adapter` | An adapter between several fields on either side. |
/// | `; without a, b` | Fields of the struct that are not written. They decode as their default. |
/// | `; ignoring a, b` | Fields of the message that are written as their default and not read. |
///
/// Every field of both types must be listed, so a new field cannot be forgotten. The parts of a row
/// come in the order of this table. Decoding returns the first error.
///
/// An adapter for several fields takes each field as an argument, and returns the fields of the
/// other side as a tuple, or as a plain value if that side has a single field.
///
/// ```
/// use highwater_proto::BrokerId;
/// use highwater_proto::internal::v1 as wire;
/// use highwater_proto::wire::{Wire, records, zero_as_none};
///
/// #[derive(Debug, PartialEq)]
/// struct Replica {
///     id: u64,
///     broker: Option<BrokerId>,
/// }
///
/// records! {
///     Replica as wire::Replica { id: replica_id, broker: broker_id with zero_as_none }
/// }
///
/// let replica = Replica { id: 7, broker: None };
/// assert_eq!(replica.encode(), wire::Replica { replica_id: 7, broker_id: 0 });
/// assert_eq!(Replica::decode(replica.encode()), Ok(replica));
/// ```
#[doc(hidden)]
#[macro_export]
macro_rules! records {
    ($($record:ty as $message:path { $($fields:tt)* })+) => {$(
        impl $crate::wire::Wire<$message> for $record {
            fn encode(&self) -> $message {
                let $crate::__wire_row!(pattern [Self] { $($fields)* }) = self;
                $crate::__wire_row!(encode { $($fields)* } $message)
            }

            fn decode(message: $message) -> ::std::result::Result<Self, String> {
                Ok($crate::__wire_row!(decode message [Self] { $($fields)* } $message))
            }
        }
    )+};
}

/// Implements [`Wire`](crate::wire::Wire) for an enum with data, as the `Option` of a `oneof`. The
/// table is `Enum as Oneof { rows } else "error for an absent or unknown case"`.
///
/// | row | meaning |
/// |---|---|
/// | `Variant { fields } as Message;` | The fields are listed as in [`records!`](super::records). |
/// | `Variant(a, b) as Message;` | The values are the fields `a` and `b` of the message. |
/// | `Variant(key, value);` | The case is a [`Pair`](crate::wire::Pair) of these values. |
/// | `Variant(value);` | The value is the whole case. `value with adapter` also works. |
/// | `Variant(= true);` | The variant has no data, and the case has this constant. |
/// | `Variant(value) => Case;` | The `oneof` has another name for the case. Any row may end so. |
/// | `!Variant;` | The variant is never written, and encodes as `None`. These rows come next. |
/// | `_ => "text";` | As the last row: the error for the cases that belong to other types. |
#[doc(hidden)]
#[macro_export]
macro_rules! variants {
    ($kind:ty as $oneof:ident {
        $($variant:ident $data:tt $(as $message:path)? $(=> $case:ident)?;)+
        $(!$unwritten:ident;)*
        $(_ => $foreign:literal;)?
    } else $unknown:literal) => {
        impl $crate::wire::Wire<Option<$oneof>> for $kind {
            fn encode(&self) -> Option<$oneof> {
                match self {
                    $($crate::__wire_row!(pattern [Self::$variant] $data) => {
                        let data = $crate::__wire_row!(encode $data $($message)?);
                        Some($crate::__wire_row!(case $oneof [$($case)? $variant] (data)))
                    })+
                    $(Self::$unwritten { .. } => None,)*
                }
            }

            fn decode(case: Option<$oneof>) -> ::std::result::Result<Self, String> {
                Ok(match case.ok_or($unknown)? {
                    $($crate::__wire_row!(case $oneof [$($case)? $variant] (data)) => {
                        $crate::__wire_row!(decode data [Self::$variant] $data $($message)?)
                    })+
                    $(_ => return Err($foreign.into()),)?
                })
            }
        }
    };
}

/// Implements [`Wire<i32>`](crate::wire::Wire) for enums without data. Each row is
/// `Enum as ProtobufEnum { Same, Ours: Theirs } else |number| result;`. The closure decodes every
/// number that is not listed, to an error or to a fallback.
#[doc(hidden)]
#[macro_export]
macro_rules! enumerations {
    ($($kind:ty as $protobuf:ty {
        $($variant:ident $(: $name:ident)?),+ $(,)?
    } else $unknown:expr;)+) => {$(
        impl $crate::wire::Wire<i32> for $kind {
            fn encode(&self) -> i32 {
                match self {
                    $(Self::$variant => $crate::__wire_row!(number $protobuf, $($name)? $variant),)+
                }
            }

            fn decode(number: i32) -> ::std::result::Result<Self, String> {
                $(if number == $crate::__wire_row!(number $protobuf, $($name)? $variant) {
                    return Ok(Self::$variant);
                })+
                let unknown: fn(i32) -> ::std::result::Result<Self, String> = $unknown;
                unknown(number)
            }
        }
    )+};
}

/// Implements [`Wire`](crate::wire::Wire) for newtypes over an integer, such as `BrokerId(u32)`.
#[doc(hidden)]
#[macro_export]
macro_rules! integers {
    ($($id:ident($integer:ty)),+) => {$(
        impl $crate::wire::Wire<$integer> for $id {
            #[inline]
            fn encode(&self) -> $integer {
                self.0
            }

            #[inline]
            fn decode(field: $integer) -> ::std::result::Result<Self, String> {
                Ok(Self(field))
            }
        }
    )+};
}

/// Expands the parts of one row. `pattern` binds a variable to each field of the Rust value,
/// `encode` builds the message from those variables, and `decode` builds the value from a message.
#[doc(hidden)]
#[macro_export]
macro_rules! __wire_row {
    // Named fields.
    (pattern [$($path:tt)+] {
        $($field:ident $(: $name:ident)? $(with $adapter:ident)? $(else $missing:literal)?),* $(,)?
        $(; ($($part:ident),+): ($($wire:ident),+) with $converter:ident)*
        $(; without $($unwritten:ident),+)?
        $(; ignoring $($ignored:ident),+)?
    }) => {
        $($path)+ { $($field,)* $($($part,)+)* .. }
    };
    (encode {
        $($field:ident $(: $name:ident)? $(with $adapter:ident)? $(else $missing:literal)?),* $(,)?
        $(; ($($part:ident),+): ($($wire:ident),+) with $converter:ident)*
        $(; without $($unwritten:ident),+)?
        $(; ignoring $($ignored:ident),+)?
    } $message:path) => {{
        $(let $field = $crate::__wire_row!(write $field $(with $adapter)? $(else $missing)?);)*
        $(
            #[allow(unused_parens)]
            let ($($wire),+) = $converter::encode($($part),+);
        )*
        $message {
            $($($name:)? $field,)*
            $($($wire,)+)*
            $($($ignored: Default::default(),)+)?
        }
    }};
    (decode $input:ident [$($path:tt)+] {
        $($field:ident $(: $name:ident)? $(with $adapter:ident)? $(else $missing:literal)?),* $(,)?
        $(; ($($part:ident),+): ($($wire:ident),+) with $converter:ident)*
        $(; without $($unwritten:ident),+)?
        $(; ignoring $($ignored:ident),+)?
    } $message:path) => {{
        let $message { $($($name:)? $field,)* $($($wire,)+)* $($($ignored: _,)+)? } = $input;
        $(
            #[allow(unused_parens)]
            let ($($part),+) = $converter::decode($($wire),+)?;
        )*
        $($path)+ {
            $($field: $crate::__wire_row!(read $field $(with $adapter)? $(else $missing)?),)*
            $($($part,)+)*
            $($($unwritten: Default::default(),)+)?
        }
    }};

    // A variant without data.
    (pattern [$($path:tt)+] (= $constant:expr)) => { $($path)+ };
    (encode (= $constant:expr)) => { $constant };
    (decode $input:ident [$($path:tt)+] (= $constant:expr)) => {{
        let _ = $input;
        $($path)+
    }};

    // A tuple variant.
    (pattern [$($path:tt)+] ($($value:ident $(with $adapter:ident)?),+)) => {
        $($path)+($($value),+)
    };
    (encode ($value:ident $(with $adapter:ident)?)) => {
        $crate::__wire_row!(write $value $(with $adapter)?)
    };
    (decode $input:ident [$($path:tt)+] ($value:ident $(with $adapter:ident)?)) => {
        $($path)+($crate::__wire_row!(read $input $(with $adapter)?))
    };
    (encode ($key:ident, $value:ident)) => {
        $crate::wire::Pair::join($crate::__wire_row!(write $key), $crate::__wire_row!(write $value))
    };
    (decode $input:ident [$($path:tt)+] ($key:ident, $value:ident)) => {{
        let ($key, $value) = $crate::wire::Pair::split($input);
        $($path)+($crate::__wire_row!(read $key), $crate::__wire_row!(read $value))
    }};
    (encode ($($fields:tt)+) $message:path) => {
        $crate::__wire_row!(encode { $($fields)+ } $message)
    };
    (decode $input:ident [$($path:tt)+] ($($value:ident $(with $adapter:ident)?),+)
        $message:path
    ) => {{
        let $message { $($value),+ } = $input;
        $($path)+($($crate::__wire_row!(read $value $(with $adapter)?)),+)
    }};

    // One field.
    (write $value:ident) => { $crate::wire::Wire::encode($value) };
    (write $value:ident with $adapter:ident) => { $adapter::encode($value) };
    (write $value:ident else $missing:literal) => { Some($crate::wire::Wire::encode($value)) };
    (read $field:ident) => { $crate::wire::Wire::decode($field)? };
    (read $field:ident with $adapter:ident) => { $adapter::decode($field)? };
    (read $field:ident else $missing:literal) => {
        $crate::wire::Wire::decode($field.ok_or($missing)?)?
    };

    // The protobuf name of a variant is the first of the names given.
    (case $oneof:ident [$name:ident $($ours:ident)?] $data:tt) => { $oneof::$name $data };
    (number $protobuf:ty, $name:ident $($ours:ident)?) => { <$protobuf>::$name as i32 };
}
