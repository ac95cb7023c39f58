//! From [`Model`] to text, as Java's `Schema.toString()` prints it: a named type is defined where
//! it is first used, unless an import defines it.

use std::collections::HashSet;
use std::io;

use highwater_proto::SortIndirect as _;
use serde::Serialize;
use serde_json::ser::{CharEscape, CompactFormatter, Formatter};
use serde_json::{Map, Serializer, Value};

use super::model::{Field, Kind, Model, Properties, Type, TypeId};
use super::name::Name;
use super::source;
use super::wording::quote;
use crate::limits::{MAX_DEPTH, MAX_SCHEMA_BYTES};

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Style {
    Java,
    /// Also sorts properties, aliases and the keys within values, and prints 1.0 as 1, because
    /// JavaScript cannot tell them apart.
    Normalized,
}

pub(super) fn print(model: &Model, style: Style) -> String {
    try_print(model, style).expect("a model is checked when it is parsed")
}

/// Whether the printed texts can be parsed again. They can be longer than the original, and deeper
/// where that used names before their definitions.
pub(super) fn check(model: &Model) -> Result<(), String> {
    for style in [Style::Java, Style::Normalized] {
        let text = try_print(model, style)?;
        if text.len() > MAX_SCHEMA_BYTES {
            return Err(format!(
                "it has more than {MAX_SCHEMA_BYTES} bytes when it is printed"
            ));
        }
        source::read(&text)?;
    }
    Ok(())
}

/// A text that needs no imports, because it defines the imported types too.
pub(super) fn print_resolved(model: &Model) -> Result<String, String> {
    print_knowing(model, Style::Java, HashSet::new())
}

fn try_print(model: &Model, style: Style) -> Result<String, String> {
    let imported = model.types[..model.first_own].iter();
    print_knowing(model, style, imported.filter_map(Type::name).collect())
}

/// The types that are `known` are named, and not defined.
fn print_knowing<'a>(
    model: &'a Model,
    style: Style,
    known: HashSet<&'a Name>,
) -> Result<String, String> {
    let json = Printer {
        model,
        style,
        known,
    }
    .any(model.root, "", 0)?;
    let mut text = Vec::new();
    let written = json.serialize(&mut Serializer::with_formatter(&mut text, style));
    written.map_err(|error| error.to_string())?;
    String::from_utf8(text).map_err(|error| error.to_string())
}

struct Printer<'a> {
    model: &'a Model,
    style: Style,
    /// What is defined by now.
    known: HashSet<&'a Name>,
}

impl Printer<'_> {
    fn any(&mut self, id: TypeId, outer: &str, depth: usize) -> Result<Value, String> {
        if depth > MAX_DEPTH {
            return Err(source::too_deep());
        }
        let printed = &self.model[id];
        let mut object = Object::default();
        object.set("type", printed.kind.keyword());
        if let Some(naming) = &printed.naming {
            let name = &naming.name;
            if !self.known.insert(name) {
                return self.reference(name, outer);
            }
            object.set("name", name.short());
            object.set_some(
                "namespace",
                Some(name.namespace()).filter(|own| *own != outer),
            );
            object.set_some("doc", naming.doc.as_deref());
        }
        let namespace = printed.name().map_or(outer, Name::namespace);
        let mut inner = |id: &TypeId| self.any(*id, namespace, depth + 1);
        match &printed.kind {
            Kind::Union(branches) => return branches.all().iter().map(inner).collect(),
            Kind::Array(items) => object.set("items", inner(items)?),
            Kind::Map(values) => object.set("values", inner(values)?),
            Kind::Record { fields, is_error } => {
                object.set_some("type", is_error.then_some("error"));
                let fields = fields.all().iter();
                let fields = fields.map(|field| self.field(field, namespace, depth + 1));
                object.set("fields", fields.collect::<Result<Value, _>>()?);
            }
            Kind::Enum { symbols, default } => {
                object.set("symbols", symbols.all());
                object.set_some("default", default.as_deref());
            }
            Kind::Fixed(size) => object.set("size", *size),
            primitive if printed.properties.is_empty() => return Ok(primitive.keyword().into()),
            _ => {}
        }
        object.0.extend(self.properties(&printed.properties));
        if let Some(naming) = &printed.naming {
            object.set_some("aliases", self.aliases(&naming.aliases));
        }
        Ok(object.0.into())
    }

    fn reference(&self, name: &Name, namespace: &str) -> Result<Value, String> {
        let text = name.within(namespace);
        if let Ok(meant) = Name::new(text, namespace)
            && meant != *name
            && self.known.contains(&meant)
        {
            let (name, meant) = (quote(name.full()), quote(meant.full()));
            return Err(format!(
                "the type {name} is hidden by {meant}: give it a namespace"
            ));
        }
        Ok(text.into())
    }

    fn field(&mut self, field: &Field, namespace: &str, depth: usize) -> Result<Value, String> {
        let mut object = Object::default();
        object.set("name", field.name.as_str());
        object.set("type", self.any(field.type_id, namespace, depth)?);
        object.set_some("doc", field.doc.as_deref());
        object.set_some(
            "default",
            field.default.as_ref().map(|value| self.value(value)),
        );
        object.set_some("order", field.order);
        object.set_some("aliases", self.aliases(&field.aliases));
        object.0.extend(self.properties(&field.properties));
        Ok(object.0.into())
    }

    fn aliases(&self, aliases: &[String]) -> Option<Vec<String>> {
        let mut aliases = aliases.to_vec();
        if self.style == Style::Normalized {
            aliases.sort_indirect();
        }
        (!aliases.is_empty()).then_some(aliases)
    }

    fn properties(&self, properties: &Properties) -> Properties {
        let copies = properties
            .iter()
            .map(|(key, value)| (key.clone(), self.value(value)));
        let mut properties: Properties = copies.collect();
        if self.style == Style::Normalized {
            properties.sort_keys();
        }
        properties
    }

    fn value(&self, value: &Value) -> Value {
        let mut value = value.clone();
        if self.style == Style::Normalized {
            value.sort_all_objects();
        }
        value
    }
}

#[derive(Default)]
struct Object(Map<String, Value>);

impl Object {
    fn set(&mut self, key: &str, value: impl Into<Value>) {
        self.0.insert(key.to_owned(), value.into());
    }

    fn set_some(&mut self, key: &str, value: Option<impl Into<Value>>) {
        if let Some(value) = value {
            self.set(key, value);
        }
    }
}

/// Numbers and escapes as Java spells them.
impl Formatter for Style {
    fn write_f64<W: ?Sized + io::Write>(&mut self, out: &mut W, number: f64) -> io::Result<()> {
        // JavaScript writes all digits of a whole number below 1e21.
        let is_whole = number.fract() == 0.0 && number.abs() < 1e21;
        if *self == Self::Normalized && is_whole {
            // The sum has no sign where the number is -0.0.
            write!(out, "{}", number + 0.0)
        } else if number == 0.0 || (1e-3..1e7).contains(&number.abs()) {
            write!(out, "{number:?}")
        } else {
            let text = format!("{number:E}");
            let exponent = if text.contains('.') { "E" } else { ".0E" };
            out.write_all(text.replace('E', exponent).as_bytes())
        }
    }

    fn write_char_escape<W: ?Sized + io::Write>(
        &mut self,
        out: &mut W,
        escape: CharEscape,
    ) -> io::Result<()> {
        match escape {
            CharEscape::AsciiControl(byte) => write!(out, "\\u{byte:04X}"),
            other => CompactFormatter.write_char_escape(out, other),
        }
    }
}
