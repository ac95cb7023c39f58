//! The parsed form of conditions and select lists.

use std::cmp::Ordering;

use memchr::memmem::Finder;
use regex::Regex;

use crate::fields::FieldId;
use crate::record::Part;
use crate::value::Value;

/// An expression that is true, false or NULL for a record.
#[derive(Debug)]
pub(crate) enum Condition {
    And(Vec<Condition>),
    Or(Vec<Condition>),
    Not(Box<Condition>),
    /// A test of one operand. `source` is the test as the user has written it, for notes.
    Test {
        operand: Operand,
        test: Test,
        source: String,
    },
    /// The key has these bytes.
    HasKey(Vec<u8>),
    /// A header has this name and, if one is given, this value.
    HasHeader(String, Option<Vec<u8>>),
    /// The key, the value or a header contains this text.
    Contains(Box<Finder<'static>>),
    /// The field is this text, or the number or JSON word that the text spells.
    HasField(FieldId, String),
}

/// What a condition checks about an operand.
#[derive(Debug)]
pub(crate) enum Test {
    Compare(Comparison, Operand),
    Between(Operand, Operand),
    In(Vec<Operand>),
    Like(Regex),
    IsNull,
    /// The operand stands alone, as in `cancelled AND …`.
    IsTrue,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

impl Comparison {
    pub(crate) fn holds_for(self, ordering: Ordering) -> bool {
        match self {
            Self::Equal => ordering.is_eq(),
            Self::NotEqual => ordering.is_ne(),
            Self::Less => ordering.is_lt(),
            Self::LessOrEqual => ordering.is_le(),
            Self::Greater => ordering.is_gt(),
            Self::GreaterOrEqual => ordering.is_ge(),
        }
    }

    /// The comparison that means the same with its operands swapped.
    pub(crate) fn reversed(self) -> Self {
        match self {
            Self::Equal | Self::NotEqual => self,
            Self::Less => Self::Greater,
            Self::LessOrEqual => Self::GreaterOrEqual,
            Self::Greater => Self::Less,
            Self::GreaterOrEqual => Self::LessOrEqual,
        }
    }

    /// Whether the comparison asks which operand is larger.
    pub(crate) fn is_about_order(self) -> bool {
        !matches!(self, Self::Equal | Self::NotEqual)
    }
}

/// An expression that has a value for a record.
#[derive(Debug)]
pub(crate) enum Operand {
    Constant(Value<'static>),
    /// `_key` or `_value`.
    Whole(Part),
    Field(Part, FieldId),
    Timestamp,
    Offset,
    PartitionId,
    Header(String),
    Lower(Box<Operand>),
    Coalesce(Vec<Operand>),
    Hmac(Box<Operand>),
}

impl Operand {
    /// Whether records with equal keys always get equal results.
    pub(crate) fn depends_only_on_key(&self) -> bool {
        match self {
            Self::Constant(_) => true,
            Self::Whole(part) | Self::Field(part, _) => *part == Part::Key,
            Self::Timestamp | Self::Offset | Self::PartitionId | Self::Header(_) => false,
            Self::Lower(operand) | Self::Hmac(operand) => operand.depends_only_on_key(),
            Self::Coalesce(operands) => operands.iter().all(Self::depends_only_on_key),
        }
    }
}

/// A parsed select list.
#[derive(Debug, Default)]
pub(crate) struct SelectList {
    /// The fields of the new value, by name. Empty if the value is kept as it is.
    pub(crate) columns: Vec<(String, Operand)>,
    /// `None` if the key is kept as it is.
    pub(crate) key: Option<Operand>,
    pub(crate) drops_headers: bool,
    pub(crate) has_hmac: bool,
}
