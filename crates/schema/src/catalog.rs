//! What a registry holds: schemas, versions of subjects, and settings.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::limits::MAX_IMPORTS;
use crate::{Import, InvalidSchema};

/// The metadata key of an error that holds its code in the registry's REST API.
pub const ERROR_CODE: &str = "error_code";

/// A schema as it is written.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Definition {
    /// Its language.
    pub format: Format,
    /// Its text.
    pub text: String,
    /// The schemas that it names.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub references: Vec<Reference>,
    /// A JSON object that is stored with it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metadata: Option<String>,
}

impl Definition {
    /// One without references.
    pub fn new(format: Format, text: impl Into<String>) -> Self {
        Self {
            format,
            text: text.into(),
            ..Self::default()
        }
    }

    /// Adds a schema that it names.
    #[must_use]
    pub fn reference(mut self, name: &str, subject: &str, version: u32) -> Self {
        self.references.push(Reference {
            name: name.to_owned(),
            subject: subject.to_owned(),
            version,
        });
        self
    }

    /// The schemas that it refers to, also through others, each behind those that it needs. Of
    /// several references with one name, the first counts.
    pub fn imports<'a>(&'a self, find: &Finder<'a, '_>) -> Result<Vec<Import<'a>>, InvalidSchema> {
        let mut imports = Vec::new();
        self.add_imports(find, &mut BTreeSet::new(), &mut imports)?;
        Ok(imports)
    }

    fn add_imports<'a>(
        &'a self,
        find: &Finder<'a, '_>,
        names: &mut BTreeSet<&'a str>,
        imports: &mut Vec<Import<'a>>,
    ) -> Result<(), InvalidSchema> {
        for reference in &self.references {
            let name = &*reference.name;
            if !names.insert(name) {
                continue;
            }
            if names.len() > MAX_IMPORTS {
                let problem = format!("it refers to more than {MAX_IMPORTS} schemas in all");
                return Err(InvalidSchema(problem));
            }
            let missing = || InvalidSchema(format!("it refers to {name:?}, which is missing"));
            let needed = find(reference).ok_or_else(missing)?;
            needed.add_imports(find, names, imports)?;
            let text = &needed.text;
            imports.push(Import { name, text });
        }
        Ok(())
    }
}

type Finder<'a, 'f> = dyn Fn(&Reference) -> Option<&'a Definition> + 'f;

/// A schema that another one names.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Reference {
    /// An Avro type's full name, the path of a Protobuf import, or the URL of a `$ref`.
    pub name: String,
    /// The subject that has it.
    pub subject: String,
    /// Its version there. A registration replaces [`LATEST`] by the number.
    pub version: u32,
}

/// Stands for the highest version of a subject.
pub const LATEST: u32 = 0;

/// A schema in a registry.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Registered {
    /// What records name it by. It never names another schema.
    pub id: u32,
    /// What record headers name it by.
    pub guid: Uuid,
    /// The schema.
    pub definition: Definition,
}

impl Registered {
    /// Puts the three together.
    pub fn new(id: u32, guid: Uuid, definition: Definition) -> Self {
        Self {
            id,
            guid,
            definition,
        }
    }
}

/// A version of a subject.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Version {
    /// The subject.
    pub subject: String,
    /// From 1.
    pub version: u32,
    /// The id of its schema.
    pub id: u32,
    /// The language of its schema.
    pub format: Format,
    /// Whether it is soft-deleted: hidden, while its schema stays readable by its id.
    pub is_deleted: bool,
}

/// Settings of a subject or of a registry; `None` where it sets nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    /// What a new version must be compatible with.
    pub compatibility: Option<Compatibility>,
    /// Whether registrations ignore orders that mean nothing.
    pub normalize: Option<bool>,
    /// What may change.
    pub mode: Option<Mode>,
}

impl Settings {
    /// These, and where they set nothing those of `others`.
    #[must_use]
    pub fn or(self, others: Self) -> Self {
        Self {
            compatibility: self.compatibility.or(others.compatibility),
            normalize: self.normalize.or(others.normalize),
            mode: self.mode.or(others.mode),
        }
    }
}

/// A word that is none of those that it may be.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{word:?} is none of {}", .known.join(", "))]
pub struct UnknownName {
    word: String,
    known: &'static [&'static str],
}

/// Gives an enum the names that the registry's REST API has for its variants.
macro_rules! named {
    ($(#[$doc:meta])* pub enum $type:ident {
        $($(#[$attribute:meta])* $variant:ident = $name:literal,)*
    }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
        pub enum $type {
            $($(#[$attribute])* #[serde(rename = $name)] $variant,)*
        }

        impl $type {
            /// All of them.
            pub const ALL: &[Self] = &[$(Self::$variant),*];

            /// Its name in the registry's REST API.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }
        }

        impl FromStr for $type {
            type Err = UnknownName;

            /// In any case, and with `-` for `_`.
            fn from_str(word: &str) -> Result<Self, UnknownName> {
                let is_it = |it: &Self| it.name().eq_ignore_ascii_case(&word.replace('-', "_"));
                Self::ALL.iter().copied().find(is_it).ok_or_else(|| UnknownName {
                    word: word.chars().take(40).collect(),
                    known: &[$($name),*],
                })
            }
        }

        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.name())
            }
        }
    };
}

named! {
    /// The language of a schema.
    pub enum Format {
        /// Apache Avro.
        #[default]
        Avro = "AVRO",
        /// JSON Schema, draft 7 unless the schema names another.
        Json = "JSON",
        /// Protocol Buffers.
        Protobuf = "PROTOBUF",
    }
}

named! {
    /// What a new version of a subject must be compatible with.
    pub enum Compatibility {
        /// Nothing.
        None = "NONE",
        /// It reads what the latest version wrote, so consumers can be upgraded first.
        #[default]
        Backward = "BACKWARD",
        /// It reads what any version wrote.
        BackwardTransitive = "BACKWARD_TRANSITIVE",
        /// The latest version reads what it writes, so producers can be upgraded first.
        Forward = "FORWARD",
        /// Every version reads what it writes.
        ForwardTransitive = "FORWARD_TRANSITIVE",
        /// Both, with the latest version.
        Full = "FULL",
        /// Both, with every version.
        FullTransitive = "FULL_TRANSITIVE",
    }
}

named! {
    /// What may change in a subject or a registry.
    pub enum Mode {
        /// Everything.
        #[default]
        ReadWrite = "READWRITE",
        /// Only the mode.
        ReadOnly = "READONLY",
        /// The same, also for subjects with a mode of their own.
        ReadOnlyOverride = "READONLY_OVERRIDE",
        /// New versions bring their ids, and are not checked. On a registry, it also holds for
        /// subjects that are set to [`ReadWrite`](Self::ReadWrite).
        Import = "IMPORT",
    }
}

named! {
    /// One of the [`Settings`].
    pub enum Setting {
        /// [`Settings::compatibility`].
        #[default]
        Compatibility = "compatibility",
        /// [`Settings::normalize`].
        Normalize = "normalize",
        /// [`Settings::mode`].
        Mode = "mode",
    }
}
