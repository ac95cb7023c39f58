//! Makes the options of a file the same whether they came as text or encoded in a descriptor.
//!
//! Settings are encoded, and all is decoded again. That sorts options by number, merges those that
//! set parts of one message, and spells each value in one way. An encoded option that no visible
//! file declares has no name to be printed by, and is dropped.
//!
//! Options have no bearing on records, so a setting that cannot be encoded is kept as it was
//! written. Confluent's registry does so for custom options whose file is not imported. Any other
//! such setting, such as a misspelled one, is a violation.

use std::collections::BTreeSet;

use highwater_proto::SortIndirect as _;

use super::file::{Field, File, Label, Literal, Options, Scope, Setting, qualified, quoted};
use super::scalar::{Scalar, low_bits};
use super::symbols::{Meaning, ROOT, Symbols};
use super::types::{Form, Kind, Member, MessageType, Types};
use super::well_known;
use super::wire::Raw;
use crate::limits::{MAX_DEPTH, MAX_SCHEMA_BYTES};

type Result<T> = std::result::Result<T, String>;

/// Bounds the memory of the violations, each of which repeats a full name.
pub(super) const MAX_VIOLATIONS: usize = 1_000;
/// Options that older versions of `protoc` had built in.
const RETIRED_OPTIONS: [&str; 2] = ["javanano_use_deprecated_package", "php_generic_services"];

pub(super) struct Interpreter<'a> {
    types: &'a Types,
    symbols: &'a Symbols,
    visible: &'a BTreeSet<usize>,
    /// Of the names and words decoded so far. One encoded byte can stand for a long name.
    decoded_bytes: usize,
    violations: Vec<String>,
}

impl<'a> Interpreter<'a> {
    pub(super) fn new(
        types: &'a Types,
        symbols: &'a Symbols,
        visible: &'a BTreeSet<usize>,
    ) -> Self {
        Self {
            types,
            symbols,
            visible,
            decoded_bytes: 0,
            violations: Vec::new(),
        }
    }

    /// Returns the violations.
    pub(super) fn file(mut self, file: &mut File, at: usize) -> Result<Vec<String>> {
        self.options(&mut file.options, "File", at, "")?;
        for service in &mut file.services {
            self.options(&mut service.options, "Service", at, &service.name)?;
            let inner = self.symbols.inner(at, &service.name);
            for method in &mut service.methods {
                self.options(&mut method.options, "Method", inner, &method.name)?;
            }
        }
        self.scope(&mut file.scope, at)?;
        Ok(self.violations)
    }

    fn scope(&mut self, scope: &mut Scope, at: usize) -> Result<()> {
        for message in &mut scope.messages {
            self.options(&mut message.options, "Message", at, &message.name)?;
            let inner = self.symbols.inner(at, &message.name);
            self.fields(&mut message.fields, inner)?;
            for oneof in &mut message.oneofs {
                self.options(&mut oneof.options, "Oneof", inner, &oneof.name)?;
            }
            self.scope(&mut message.scope, inner)?;
        }
        for one in &mut scope.enums {
            self.options(&mut one.options, "Enum", at, &one.name)?;
            for value in &mut one.values {
                self.options(&mut value.options, "EnumValue", at, &value.name)?;
            }
        }
        self.fields(&mut scope.extensions, at)
    }

    fn fields(&mut self, fields: &mut [Field], at: usize) -> Result<()> {
        let mut fields = fields.iter_mut();
        fields.try_for_each(|field| self.options(&mut field.options, "Field", at, &field.name))
    }

    /// The options of the `sort` of thing that is called `name` in the scope `at`.
    fn options(&mut self, options: &mut Options, sort: &str, at: usize, name: &str) -> Result<()> {
        if options.is_empty() {
            return Ok(());
        }
        let symbols = self.symbols;
        let blame = |problem: String| match name {
            "" => format!("the options of the file: {problem}"),
            _ => format!(
                "the options of {}: {problem}",
                qualified(&symbols.get(at).name, name)
            ),
        };
        for problem in self.interpret(options, sort, at).map_err(blame)? {
            if self.violations.len() == MAX_VIOLATIONS {
                return Err(blame(problem));
            }
            self.violations.push(blame(problem));
        }
        Ok(())
    }

    /// Returns what is wrong with the settings that stay uninterpreted.
    fn interpret(&mut self, options: &mut Options, sort: &str, at: usize) -> Result<Vec<String>> {
        let types = self.types;
        let index = types.by_name.get(&format!("google.protobuf.{sort}Options"));
        let message = &types.messages[*index.ok_or("descriptor.proto does not define them")?];
        let mut problems = Vec::new();
        for setting in std::mem::take(&mut options.settings) {
            match self.encode(message, std::slice::from_ref(&setting), at) {
                Ok(encoded) => options.encoded.extend(encoded),
                Err(problem) => {
                    if !self.is_declared_elsewhere(&setting, at) && problems.len() <= MAX_VIOLATIONS
                    {
                        problems.push(problem);
                    }
                    options.uninterpreted.push(setting);
                }
            }
        }
        let parts = [Raw {
            bytes: &options.encoded,
            ..Raw::default()
        }];
        options.settings = self.decode(message, &parts, at, 0)?;
        options.encoded = self.encode(message, &options.settings, at)?;
        Ok(problems)
    }

    /// Whether a setting may be right by a declaration that is not available here.
    fn is_declared_elsewhere(&self, setting: &Setting, at: usize) -> bool {
        if setting.is_extension {
            self.extension(&setting.name, at).is_none()
        } else {
            RETIRED_OPTIONS.contains(&setting.name.as_str())
        }
    }

    fn encode(&self, message: &MessageType, settings: &[Setting], at: usize) -> Result<Vec<u8>> {
        let mut out = Vec::new();
        for setting in settings {
            if message.form == Form::Any && setting.name.contains('/') {
                self.encode_any(message, setting, at, &mut out)?;
                continue;
            }
            let member = self.member(message, setting, at).ok_or_else(|| {
                let name = quoted(&setting.name);
                match setting.is_extension {
                    true => format!("{name} is not known here: import the file that declares it"),
                    false => format!("{} has no field {name}", message.name),
                }
            })?;
            let items = match &setting.value {
                Literal::List(items) if member.label == Label::Repeated => items,
                value => std::slice::from_ref(value),
            };
            for item in items {
                self.encode_value(member, item, at, &mut out)?;
            }
        }
        Ok(out)
    }

    /// Encodes `[type URL] { ... }` as the two fields of an `Any`.
    fn encode_any(
        &self,
        any: &MessageType,
        setting: &Setting,
        at: usize,
        out: &mut Vec<u8>,
    ) -> Result<()> {
        let url = &setting.name;
        let packed = well_known::packed_type(self.types, url)
            .ok_or_else(|| format!("{} is not a known message", quoted(url)))?;
        let Literal::Message(settings) = &setting.value else {
            return Err(format!("{} takes a value in braces", quoted(url)));
        };
        any.members[0].put(out, 0, url.as_bytes());
        any.members[1].put(out, 0, &self.encode(packed, settings, at)?);
        Ok(())
    }

    fn member<'m>(
        &self,
        message: &'m MessageType,
        setting: &Setting,
        at: usize,
    ) -> Option<&'m Member> {
        let index = match setting.is_extension {
            true => message
                .by_name
                .get(&format!("[{}]", self.extension(&setting.name, at)?)),
            // A group goes by the name of its message.
            false => (message.by_name.get(&setting.name))
                .or_else(|| message.by_name.get(&setting.name.to_ascii_lowercase())),
        };
        Some(&message.members[*index?])
    }

    /// Java's serializer prints full names without the leading dot, also where a package hides
    /// them, as `io.confluent.demo` hides `confluent.field_meta`. So those are tried too.
    fn extension(&self, name: &str, at: usize) -> Option<&'a str> {
        let is_extension = |meaning| meaning == Meaning::Extension;
        let resolve = |scope| {
            self.symbols
                .resolve(scope, name, self.visible, is_extension)
        };
        let symbol = resolve(at).or_else(|| resolve(ROOT))?;
        Some(&symbol.name)
    }

    fn encode_value(
        &self,
        member: &Member,
        value: &Literal,
        at: usize,
        out: &mut Vec<u8>,
    ) -> Result<()> {
        let wrong = || {
            format!(
                "{} takes a value of {}",
                member.name,
                self.types.name_of(member.kind)
            )
        };
        match (member.kind, value) {
            (Kind::Message(index) | Kind::Group(index), Literal::Message(settings)) => {
                member.put(
                    out,
                    0,
                    &self.encode(&self.types.messages[index], settings, at)?,
                );
            }
            (Kind::Message(index) | Kind::Group(index), Literal::Part(setting)) => {
                let settings = std::slice::from_ref(&**setting);
                let encoded = self.encode(&self.types.messages[index], settings, at)?;
                member.put(out, 0, &encoded);
            }
            (Kind::Scalar(Scalar::String | Scalar::Bytes), Literal::Text(bytes)) => {
                member.put(out, 0, bytes)
            }
            (Kind::Scalar(scalar), Literal::Word(word)) => {
                member.put(out, parse_scalar(scalar, word).ok_or_else(wrong)?, &[]);
            }
            (Kind::Enum(index), Literal::Word(word)) => {
                member.put(
                    out,
                    self.types.enums[index].parse(word).ok_or_else(wrong)?,
                    &[],
                );
            }
            _ => return Err(wrong()),
        }
        Ok(())
    }

    fn decode(
        &mut self,
        message: &MessageType,
        parts: &[Raw<'_>],
        at: usize,
        depth: usize,
    ) -> Result<Vec<Setting>> {
        if depth > MAX_DEPTH {
            return Err(format!("they are nested more than {MAX_DEPTH} levels deep"));
        }
        let mut settings = Vec::new();
        for (index, raws) in message.values(parts).map_err(|error| error.to_string())? {
            let member = &message.members[index];
            let is_implicit = member.label == Label::None || message.is_map_entry;
            let name = self.name(member, at, depth);
            let Some(name) = name.filter(|_| !(is_implicit && raws.iter().all(Raw::is_zero)))
            else {
                continue;
            };
            let value = if member.label == Label::Repeated {
                let mut items = Vec::new();
                for raw in member.items(&raws) {
                    let raw = raw.map_err(|error| error.to_string())?;
                    items.push(self.decode_value(member, &[raw], at, depth)?);
                }
                if self.types.map_entry(member).is_some() {
                    items.sort_indirect();
                }
                if items.is_empty() {
                    continue;
                }
                Literal::List(items)
            } else {
                self.decode_value(member, &raws, at, depth)?
            };
            settings.push(Setting {
                name,
                is_extension: member.name.starts_with('['),
                value,
            });
        }
        Ok(settings)
    }

    /// What a setting calls `member`, unless that is an extension from a file that is not imported.
    fn name(&self, member: &Member, at: usize, depth: usize) -> Option<String> {
        let Some(name) = member.name.strip_prefix('[') else {
            return match member.kind {
                Kind::Group(_) => self
                    .types
                    .name_of(member.kind)
                    .rsplit('.')
                    .next()
                    .map(String::from),
                _ => Some(member.name.clone()),
            };
        };
        let name = self.extension(name.trim_end_matches(']'), ROOT)?;
        let first = name.split('.').next()?;
        // A name without a package could also mean a field, which the symbols do not have.
        let needs_dot = self.symbols.is_shadowed(at, first) || (depth == 0 && first == name);
        Some(format!("{}{name}", if needs_dot { "." } else { "" }))
    }

    fn decode_value(
        &mut self,
        member: &Member,
        raws: &[Raw<'_>],
        at: usize,
        depth: usize,
    ) -> Result<Literal> {
        let (types, raw) = (self.types, raws.last().copied().unwrap_or_default());
        let value = match member.kind {
            Kind::Message(index) | Kind::Group(index) => {
                Literal::Message(self.decode(&types.messages[index], raws, at, depth + 1)?)
            }
            Kind::Scalar(Scalar::String | Scalar::Bytes) => Literal::Text(raw.bytes.to_vec()),
            Kind::Scalar(scalar) => Literal::Word(scalar.format(raw.bits)),
            Kind::Enum(index) => {
                let name = types.enums[index].names.get(&low_bits(raw.bits)).cloned();
                Literal::Word(name.unwrap_or_else(|| Scalar::Int32.format(raw.bits)))
            }
        };
        self.decoded_bytes += member.name.len();
        if let Literal::Word(word) = &value {
            self.decoded_bytes += word.len();
        }
        match self.decoded_bytes > MAX_SCHEMA_BYTES {
            true => Err(format!(
                "all options together have more than {MAX_SCHEMA_BYTES} bytes"
            )),
            false => Ok(value),
        }
    }
}

/// The text format has more words for a bool than JSON.
pub(super) fn parse_scalar(scalar: Scalar, word: &str) -> Option<u64> {
    match (scalar, word) {
        (Scalar::Bool, "True" | "t" | "1") => Some(1),
        (Scalar::Bool, "False" | "f" | "0") => Some(0),
        _ => scalar.parse(word),
    }
}
