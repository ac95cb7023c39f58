//! A parsed schema. Types refer to each other by position, so that cycles and long chains cost no
//! recursion when a schema is dropped.

use std::collections::HashMap;
use std::ops::Index;

use serde_json::{Map, Value};

use super::logical::Logical;
use super::name::Name;
use super::wording::quote;

/// A position in [`Model::types`].
pub(super) type TypeId = usize;

/// Attributes to which Avro's encoding gives no meaning, in the order in which they were written.
pub(super) type Properties = Map<String, Value>;

#[derive(Debug, Default)]
pub(super) struct Model {
    pub(super) types: Vec<Type>,
    /// The types before this one come from imports.
    pub(super) first_own: TypeId,
    pub(super) root: TypeId,
}

impl Index<TypeId> for Model {
    type Output = Type;

    fn index(&self, id: TypeId) -> &Type {
        &self.types[id]
    }
}

#[derive(Debug, Default)]
pub(super) struct Type {
    pub(super) kind: Kind,
    /// Records, enums and fixed types have it, and no others.
    pub(super) naming: Option<Box<Naming>>,
    pub(super) properties: Properties,
    /// What the properties say about the meaning of values.
    pub(super) logical: Option<Logical>,
}

impl Type {
    pub(super) fn name(&self) -> Option<&Name> {
        self.naming.as_ref().map(|naming| &naming.name)
    }

    /// What tells it from the other branches of a union.
    pub(super) fn label(&self) -> &str {
        self.name().map_or(self.kind.keyword(), Name::full)
    }

    /// What a message calls it.
    pub(super) fn describe(&self) -> String {
        match self.name() {
            Some(name) => format!("{} {}", self.kind.keyword(), quote(name.full())),
            None => self.kind.keyword().to_owned(),
        }
    }
}

#[derive(Debug)]
pub(super) struct Naming {
    pub(super) name: Name,
    pub(super) doc: Option<String>,
    /// As they are written within the namespace of `name`.
    pub(super) aliases: Vec<String>,
}

#[derive(Debug, Default)]
pub(super) enum Kind {
    #[default]
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Array(TypeId),
    Map(TypeId),
    Union(Members<TypeId>),
    Record {
        fields: Members<Field>,
        is_error: bool,
    },
    Enum {
        symbols: Members<String>,
        default: Option<String>,
    },
    Fixed(usize),
}

impl Kind {
    pub(super) fn primitive(keyword: &str) -> Option<Self> {
        Some(match keyword {
            "null" => Self::Null,
            "boolean" => Self::Boolean,
            "int" => Self::Int,
            "long" => Self::Long,
            "float" => Self::Float,
            "double" => Self::Double,
            "bytes" => Self::Bytes,
            "string" => Self::String,
            _ => return None,
        })
    }

    pub(super) fn keyword(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Boolean => "boolean",
            Self::Int => "int",
            Self::Long => "long",
            Self::Float => "float",
            Self::Double => "double",
            Self::Bytes => "bytes",
            Self::String => "string",
            Self::Array(_) => "array",
            Self::Map(_) => "map",
            Self::Union(_) => "union",
            Self::Record { .. } => "record",
            Self::Enum { .. } => "enum",
            Self::Fixed(_) => "fixed",
        }
    }
}

#[derive(Debug)]
pub(super) struct Field {
    pub(super) name: String,
    pub(super) type_id: TypeId,
    pub(super) doc: Option<String>,
    /// It need not fit the type: registries are full of defaults that do not.
    pub(super) default: Option<Value>,
    /// `descending` or `ignore`. None is ascending.
    pub(super) order: Option<&'static str>,
    pub(super) aliases: Vec<String>,
    pub(super) properties: Properties,
}

/// Fields, symbols or branches: in order, each with a name of its own.
#[derive(Debug)]
pub(super) struct Members<T> {
    all: Vec<T>,
    positions: HashMap<String, usize>,
}

impl<T> Members<T> {
    pub(super) fn new() -> Self {
        let (all, positions) = (Vec::new(), HashMap::new());
        Self { all, positions }
    }

    /// Fails if the name is taken. `what` says what a member is.
    pub(super) fn push(&mut self, what: &str, name: &str, member: T) -> Result<(), String> {
        if self.positions.contains_key(name) {
            return Err(format!("the {what} {} appears twice", quote(name)));
        }
        self.positions.insert(name.to_owned(), self.all.len());
        self.all.push(member);
        Ok(())
    }

    pub(super) fn all(&self) -> &[T] {
        &self.all
    }

    pub(super) fn position(&self, name: &str) -> Option<usize> {
        self.positions.get(name).copied()
    }

    pub(super) fn get(&self, name: &str) -> Option<&T> {
        self.position(name).map(|position| &self.all[position])
    }
}
