//! Enums whose variants have a number for protocols and a name for people.

macro_rules! named_enum {
    (
        $(#[$doc:meta])* $kind:ident as $what:literal {
            $($(#[$variant_doc:meta])* $variant:ident = $code:literal $name:literal,)+
        }
    ) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $kind {
            $($(#[$variant_doc])* $variant = $code,)+
        }

        impl $kind {
            /// Every variant.
            pub const ALL: &[Self] = &[$(Self::$variant),+];

            /// Its name for people.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)+
                }
            }

            /// Its number, which is Kafka's where Kafka has one.
            pub fn code(self) -> i8 {
                self as i8
            }

            /// The variant with this number.
            ///
            /// # Errors No variant has this number.
            pub fn from_code(code: impl Into<i32>) -> Result<Self, $crate::Error> {
                match code.into() {
                    $($code => Ok(Self::$variant),)+
                    other => Err(Self::unknown(other)),
                }
            }

            fn unknown(input: impl std::fmt::Display) -> $crate::Error {
                let (what, names) = ($what, [$($name),+].join(", "));
                $crate::Error::Invalid(format!("unsupported {what} `{input}`: use one of {names}"))
            }
        }

        impl std::fmt::Display for $kind {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(self.name())
            }
        }

        impl std::str::FromStr for $kind {
            type Err = $crate::Error;

            fn from_str(name: &str) -> Result<Self, $crate::Error> {
                match name {
                    $($name => Ok(Self::$variant),)+
                    other => Err(Self::unknown($crate::error::shown(other))),
                }
            }
        }
    };
}

pub(crate) use named_enum;
