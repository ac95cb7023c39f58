//! JSON whose numbers keep their digits, which those of `serde_json::Value` do not.
//!
//! `serde_json` checks the syntax, so the text that is taken apart here is known to be JSON.

use std::borrow::Cow;
use std::cmp::Ordering;

use serde::de::IgnoredAny;

use super::decimal::Decimal;
use crate::InvalidData;
use crate::limits::MAX_DEPTH;

/// Characters of a user's text that a message repeats.
const MAX_SHOWN_CHARS: usize = 80;
/// Any number that a program prints from 64 bits is this short.
const SHORT_NUMBER_BYTES: usize = 32;

/// At most [`MAX_DEPTH`] levels deep. Values compare by meaning: `1.0` equals `1`, and the order of
/// keys does not count.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Value<'a> {
    Null,
    Bool(bool),
    Number(Number<'a>),
    String(Cow<'a, str>),
    Array(Vec<Value<'a>>),
    /// Sorted by name, and no name twice.
    Object(Vec<Member<'a>>),
}

/// A number as it was written.
#[derive(Debug)]
pub(super) struct Number<'a> {
    text: Cow<'a, str>,
    /// A long one is taken apart once, so that comparing costs only the length of the shorter.
    long: Option<Box<Decimal<'static>>>,
}

#[derive(Debug)]
pub(super) struct Member<'a> {
    pub(super) name: Cow<'a, str>,
    pub(super) value: Value<'a>,
    /// How many were written before it.
    position: usize,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Style {
    AsWritten,
    /// Keys sorted, and each number in one spelling.
    Normalized,
}

impl<'a> Value<'a> {
    pub(super) fn parse(text: &'a str) -> Result<Self, InvalidData> {
        let mut tokens = Tokens::new(text)?;
        let first = tokens.next()?;
        Self::read(first, &mut tokens)
    }

    fn read(token: &'a str, tokens: &mut Tokens<'a>) -> Result<Self, InvalidData> {
        Ok(match token {
            "null" => Self::Null,
            "true" | "false" => Self::Bool(token == "true"),
            "[" => {
                let mut items = Vec::new();
                while let Some(token) = tokens.next_inside()? {
                    let item = Self::read(token, tokens);
                    items.push(item.map_err(|error| error.in_item(items.len()))?);
                }
                Self::Array(items)
            }
            "{" => Self::Object(Self::read_members(tokens)?),
            _ if token.starts_with('"') => Self::String(unescape(token)?),
            _ => Self::Number(Number::new(token.into())),
        })
    }

    fn read_members(tokens: &mut Tokens<'a>) -> Result<Vec<Member<'a>>, InvalidData> {
        let mut members = Vec::new();
        while let Some(token) = tokens.next_inside()? {
            let (name, position) = (unescape(token)?, members.len());
            let _colon = tokens.next()?;
            let value = Self::read(tokens.next()?, tokens);
            let value = value.map_err(|error| error.in_field(&cut(&name)))?;
            members.push(Member {
                name,
                value,
                position,
            });
        }
        members.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        // Programs differ in which of the two they read.
        if let Some(twice) = members.windows(2).find(|pair| pair[0].name == pair[1].name) {
            let problem = format!("it has the key {} twice", quoted(&twice[0].name));
            return Err(InvalidData::new(problem));
        }
        Ok(members)
    }

    pub(super) fn get(&self, name: &str) -> Option<&Self> {
        let members = self.members();
        let index = members.binary_search_by(|member| (*member.name).cmp(name));
        Some(&members[index.ok()?].value)
    }

    pub(super) fn as_str(&self) -> Option<&str> {
        match self {
            Self::String(text) => Some(text),
            _ => None,
        }
    }

    /// Empty unless it is an object.
    pub(super) fn members(&self) -> &[Member<'a>] {
        match self {
            Self::Object(members) => members,
            _ => &[],
        }
    }

    /// Empty unless it is an array.
    pub(super) fn items(&self) -> &[Self] {
        match self {
            Self::Array(items) => items,
            _ => &[],
        }
    }

    /// About the bytes that it takes in memory, and so the work of copying or comparing it.
    pub(super) fn weight(&self) -> usize {
        let member = |member: &Member<'_>| member.name.len() + member.value.weight();
        let inner = match self {
            Self::Null | Self::Bool(_) => 0,
            Self::Number(Number { text, .. }) | Self::String(text) => text.len(),
            Self::Array(items) => items.iter().map(Self::weight).sum(),
            Self::Object(members) => members.iter().map(member).sum(),
        };
        size_of::<Self>() + inner
    }

    pub(super) fn to_static(&self) -> Value<'static> {
        let member = |member: &Member<'_>| Member {
            name: member.name.to_string().into(),
            value: member.value.to_static(),
            position: member.position,
        };
        match self {
            Self::Null => Value::Null,
            Self::Bool(value) => Value::Bool(*value),
            Self::Number(number) => Value::Number(Number::new(number.text.to_string().into())),
            Self::String(text) => Value::String(text.to_string().into()),
            Self::Array(items) => Value::Array(items.iter().map(Self::to_static).collect()),
            Self::Object(members) => Value::Object(members.iter().map(member).collect()),
        }
    }

    /// Without white space.
    pub(super) fn print(&self, style: Style) -> String {
        let string = |text: &str| serde_json::Value::from(text).to_string();
        match self {
            Self::Null => "null".to_owned(),
            Self::Bool(value) => value.to_string(),
            Self::Number(number) if style == Style::Normalized => number.decimal().to_string(),
            Self::Number(number) => number.text.to_string(),
            Self::String(text) => string(text),
            Self::Array(items) => {
                let items: Vec<_> = items.iter().map(|item| item.print(style)).collect();
                format!("[{}]", items.join(","))
            }
            Self::Object(members) => {
                let mut members: Vec<_> = members.iter().collect();
                if style == Style::AsWritten {
                    members.sort_by_key(|member| member.position);
                }
                let print =
                    |m: &Member<'_>| format!("{}:{}", string(&m.name), m.value.print(style));
                let members: Vec<_> = members.into_iter().map(print).collect();
                format!("{{{}}}", members.join(","))
            }
        }
    }

    /// For a message.
    pub(super) fn shown(&self) -> String {
        cut(&self.print(Style::AsWritten))
    }
}

impl<'a> Number<'a> {
    fn new(text: Cow<'a, str>) -> Self {
        let is_long = text.len() > SHORT_NUMBER_BYTES;
        let long = is_long.then(|| Box::new(Decimal::new(&text).into_owned()));
        Self { text, long }
    }

    pub(super) fn decimal(&self) -> Decimal<'_> {
        match &self.long {
            Some(long) => long.borrowed(),
            None => Decimal::new(&self.text),
        }
    }
}

/// Implements equality and order by a key.
macro_rules! ordered_by {
    ($type:ty, $this:ident => $key:expr) => {
        impl Ord for $type {
            fn cmp(&self, other: &Self) -> Ordering {
                let [own, other] = [self, other].map(|$this| $key);
                own.cmp(&other)
            }
        }
        impl PartialOrd for $type {
            fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
                Some(self.cmp(other))
            }
        }
        impl PartialEq for $type {
            fn eq(&self, other: &Self) -> bool {
                self.cmp(other).is_eq()
            }
        }
        impl Eq for $type {}
    };
}
ordered_by!(Number<'_>, number => number.decimal());
ordered_by!(Member<'_>, member => (&member.name, &member.value));

/// `text` without the white space between its tokens.
pub(super) fn compact(text: &str) -> Result<String, InvalidData> {
    let (mut tokens, mut line) = (Tokens::new(text)?, String::with_capacity(text.len()));
    while !tokens.rest.is_empty() {
        line.push_str(tokens.next()?);
    }
    Ok(line)
}

/// A user's text, short enough for a message.
pub(super) fn cut(text: &str) -> String {
    match text.char_indices().nth(MAX_SHOWN_CHARS) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.to_owned(),
    }
}

pub(super) fn quoted(text: &str) -> String {
    format!("{:?}", cut(text))
}

struct Tokens<'a> {
    rest: &'a str,
    depth: usize,
}

impl<'a> Tokens<'a> {
    fn new(text: &'a str) -> Result<Self, InvalidData> {
        match serde_json::from_str(text) {
            Ok(IgnoredAny) => Ok(Self {
                rest: text.trim_ascii(),
                depth: 0,
            }),
            Err(error) => Err(InvalidData::new(format!("it is not JSON: {error}"))),
        }
    }

    fn next(&mut self) -> Result<&'a str, InvalidData> {
        let bytes = self.rest.as_bytes();
        let mut end = 1;
        match bytes
            .first()
            .expect("valid JSON does not end within a value")
        {
            b'[' | b'{' if self.depth == MAX_DEPTH => {
                return Err(InvalidData::new(format!(
                    "it nests more than {MAX_DEPTH} levels"
                )));
            }
            b'[' | b'{' => self.depth += 1,
            b']' | b'}' => self.depth -= 1,
            b',' | b':' => {}
            b'"' => {
                while bytes[end] != b'"' {
                    end += if bytes[end] == b'\\' { 2 } else { 1 };
                }
                end += 1;
            }
            _ => {
                let is_after = |byte: &u8| matches!(byte, b',' | b']' | b'}' | ..=b' ');
                end = bytes.iter().position(is_after).unwrap_or(bytes.len());
            }
        }
        let (token, rest) = self.rest.split_at(end);
        self.rest = rest.trim_ascii_start();
        Ok(token)
    }

    /// The first token of the next item or member, if there is one.
    fn next_inside(&mut self) -> Result<Option<&'a str>, InvalidData> {
        match self.next()? {
            "]" | "}" => Ok(None),
            "," => self.next().map(Some),
            token => Ok(Some(token)),
        }
    }
}

fn unescape(token: &str) -> Result<Cow<'_, str>, InvalidData> {
    if !token.contains('\\') {
        return Ok(token[1..token.len() - 1].into());
    }
    let text = serde_json::from_str(token).map(Cow::Owned);
    text.map_err(|_| InvalidData::new("a string has half of a surrogate pair"))
}
