//! The rules of the language that neither the grammar nor linking enforces. Records cannot be read
//! by a file that fails [`check`]. The other rules have no bearing on records: `protoc` refuses
//! their [`violations`], but some registries have accepted them.

use std::collections::HashSet;
use std::ops::RangeInclusive;

use highwater_proto::SortIndirect as _;

use super::file::{
    ALLOW_ALIAS, Enum, Field, File, Label, MAP_ENTRY, MAX_FIELD_NUMBER, Message, PACKED, Scope,
    TypeName, qualified,
};
use super::types::covers;
use super::wire::WireType;

type Result<T> = std::result::Result<T, String>;

/// Field numbers that Protobuf keeps for itself.
const INTERNAL_NUMBERS: RangeInclusive<i32> = 19_000..=19_999;

/// `file` is linked.
pub(super) fn check(file: &File) -> Result<()> {
    check_scope(&file.scope, &file.package)
}

fn check_scope(scope: &Scope, parent: &str) -> Result<()> {
    for message in &scope.messages {
        let name = qualified(parent, &message.name);
        check_names(&name, message.fields.iter().map(|field| &field.name))?;
        if message.options.flag(MAP_ENTRY) == Some(true) && message.as_map_entry().is_none() {
            return Err(format!(
                "message {name}: it is no entry of a map: write map<key, value> instead"
            ));
        }
        check_fields(&message.fields, &name)?;
        check_scope(&message.scope, &name)?;
    }
    for one in &scope.enums {
        check_names(parent, one.values.iter().map(|value| &value.name))?;
    }
    check_fields(&scope.extensions, parent)
}

fn check_fields(fields: &[Field], parent: &str) -> Result<()> {
    for field in fields {
        let problem = if !(1..=MAX_FIELD_NUMBER).contains(&field.number) {
            &format!("its number must lie between 1 and {MAX_FIELD_NUMBER}")
        } else if !field.extendee.is_empty() && field.label == Label::Required {
            "an extension cannot be required"
        } else {
            continue;
        };
        return Err(in_field(parent, field, problem));
    }
    Ok(())
}

fn in_field(parent: &str, field: &Field, problem: &str) -> String {
    format!("field {}: {problem}", qualified(parent, &field.name))
}

/// The first violation of each declaration in `file`, which is linked.
pub(super) fn violations(file: &File) -> Vec<String> {
    let mut found = Vec::new();
    for service in &file.services {
        let methods = service.methods.iter().map(|method| &method.name);
        found.extend(check_names(&service.name, methods).err());
    }
    let services = file.services.iter().map(|service| &service.name);
    found.extend(check_names(&file.package, names_in(&file.scope).chain(services)).err());
    add_violations(&file.scope, &file.package, file.is_proto3, &mut found);
    found
}

fn add_violations(scope: &Scope, parent: &str, is_proto3: bool, found: &mut Vec<String>) {
    for message in &scope.messages {
        let name = qualified(parent, &message.name);
        let fields = message.fields.iter().map(|field| &field.name);
        let oneofs = message.oneofs.iter().map(|oneof| &oneof.name);
        let names = names_in(&message.scope).chain(fields).chain(oneofs);
        found.extend(check_names(&name, names).err());
        if let Err(problem) = check_message(message, is_proto3) {
            found.push(format!("message {name}: {problem}"));
        }
        found.extend(field_violations(&message.fields, &name, is_proto3));
        add_violations(&message.scope, &name, is_proto3, found);
    }
    for one in &scope.enums {
        if let Err(problem) = check_enum(one, is_proto3) {
            found.push(format!("enum {}: {problem}", qualified(parent, &one.name)));
        }
    }
    found.extend(field_violations(&scope.extensions, parent, is_proto3));
}

/// The values of an enum are its siblings, not its children.
fn names_in(scope: &Scope) -> impl Iterator<Item = &String> {
    let values = scope.enums.iter().flat_map(|one| &one.values);
    (scope.messages.iter().map(|message| &message.name))
        .chain(scope.enums.iter().map(|one| &one.name))
        .chain(values.map(|value| &value.name))
        .chain(scope.extensions.iter().map(|field| &field.name))
}

fn check_names<'a>(parent: &str, mut names: impl Iterator<Item = &'a String>) -> Result<()> {
    let mut seen = HashSet::new();
    match names.find(|name| !seen.insert(*name)) {
        Some(name) => Err(format!("{} is declared twice", qualified(parent, name))),
        None => Ok(()),
    }
}

fn check_message(message: &Message, is_proto3: bool) -> Result<()> {
    if is_proto3 && !message.extension_ranges.is_empty() {
        return Err("proto3 has no extension ranges".to_owned());
    }
    let ranges = [&message.reserved.ranges[..], &message.extension_ranges].concat();
    if ranges
        .iter()
        .any(|range| *range.start() < 1 || *range.end() > MAX_FIELD_NUMBER)
    {
        return Err(format!(
            "its ranges must lie between 1 and {MAX_FIELD_NUMBER}"
        ));
    }
    let fields = message
        .fields
        .iter()
        .map(|field| (&field.name, field.number));
    check_reserved(ranges, &message.reserved.names, fields)?;
    let mut json_names = HashSet::new();
    let clash = message
        .fields
        .iter()
        .find(|field| !json_names.insert(field.json_name()));
    match clash.filter(|_| is_proto3) {
        Some(field) => Err(format!(
            "{} has the same JSON name as another field",
            field.name
        )),
        None => Ok(()),
    }
}

fn field_violations(fields: &[Field], parent: &str, is_proto3: bool) -> Vec<String> {
    let mut found = Vec::new();
    for field in fields {
        let is_number = match field.kind {
            TypeName::Scalar(scalar) => scalar.wire_type() != WireType::Delimited,
            TypeName::Enum(_) => true,
            TypeName::Message(_) | TypeName::Group(_) => false,
        };
        let is_repeated = field.label == Label::Repeated;
        let problem = if INTERNAL_NUMBERS.contains(&field.number) {
            "Protobuf keeps the numbers 19000 to 19999 for itself"
        } else if field.default.is_some() && (is_proto3 || is_repeated) {
            "only singular fields of proto2 have defaults"
        } else if field.options.flag(PACKED) == Some(true) && !(is_repeated && is_number) {
            "only repeated numbers can be packed"
        } else {
            continue;
        };
        found.push(in_field(parent, field, problem));
    }
    found
}

fn check_enum(one: &Enum, is_proto3: bool) -> Result<()> {
    let first = one.values.first().ok_or("it has no values")?;
    if is_proto3 && first.number != 0 {
        return Err("in proto3 its first value must be 0".to_owned());
    }
    let mut numbers = HashSet::new();
    let alias = one
        .values
        .iter()
        .find(|value| !numbers.insert(value.number));
    if let Some(alias) = alias.filter(|_| one.options.flag(ALLOW_ALIAS) != Some(true)) {
        let name = &alias.name;
        return Err(format!(
            "{name} repeats a number, which needs option allow_alias = true"
        ));
    }
    let values = one.values.iter().map(|value| (&value.name, value.number));
    check_reserved(one.reserved.ranges.clone(), &one.reserved.names, values)
}

fn check_reserved<'a>(
    mut ranges: Vec<RangeInclusive<i32>>,
    names: &[String],
    mut used: impl Iterator<Item = (&'a String, i32)>,
) -> Result<()> {
    ranges.sort_indirect_by_key(|range| *range.start());
    let mut pairs = ranges.array_windows();
    if ranges.iter().any(RangeInclusive::is_empty) || pairs.any(|[a, b]| a.end() >= b.start()) {
        return Err("its ranges overlap, or one ends before it starts".to_owned());
    }
    let names: HashSet<_> = names.iter().collect();
    match used.find(|(name, number)| names.contains(name) || covers(&ranges, *number)) {
        Some((name, number)) => Err(format!("{name} = {number} has a reserved name or number")),
        None => Ok(()),
    }
}
