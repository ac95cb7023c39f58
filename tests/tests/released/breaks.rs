//! Which differences between two sets of protos are breaking: for a program made with the older
//! ones, in binary or JSON, a broker that still runs with them while its cluster is upgraded, or a
//! message that was stored with them.
//!
//! The rules are those of `buf breaking` for `WIRE_JSON`, and what generated code needs besides:
//! everything keeps its name, in the file that it is imported from.

use std::collections::BTreeMap;

use prost_types::descriptor_proto::ReservedRange;
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{
    DescriptorProto, EnumDescriptorProto, EnumValueDescriptorProto, FieldDescriptorProto,
    FileDescriptorProto, FileDescriptorSet, MethodDescriptorProto, OneofDescriptorProto,
    ServiceDescriptorProto,
};

/// A sentence for each break.
pub(crate) fn breaks(released: &FileDescriptorSet, today: &FileDescriptorSet) -> Vec<String> {
    let (released, today) = (Definitions::of(released), Definitions::of(today));
    let mut found = Vec::new();
    compare(&released.messages, &today.messages, &mut found, message);
    compare(&released.enums, &today.enums, &mut found, enumeration);
    compare(&released.services, &today.services, &mut found, service);
    found
}

/// All that has a full name, with the file where it stands.
#[derive(Default)]
struct Definitions<'a> {
    messages: ByName<'a, DescriptorProto>,
    enums: ByName<'a, EnumDescriptorProto>,
    services: ByName<'a, ServiceDescriptorProto>,
}

type ByName<'a, T> = BTreeMap<String, (&'a str, &'a T)>;

impl<'a> Definitions<'a> {
    fn of(set: &'a FileDescriptorSet) -> Self {
        let mut all = Self::default();
        for file in &set.file {
            let (name, package) = (file.name(), file.package());
            all.add(name, package, &file.message_type, &file.enum_type);
            for one in &file.service {
                let full = format!("{package}.{}", one.name());
                all.services.insert(full, (name, one));
            }
        }
        all
    }

    fn add(
        &mut self,
        file: &'a str,
        scope: &str,
        messages: &'a [DescriptorProto],
        enums: &'a [EnumDescriptorProto],
    ) {
        for one in enums {
            let full = format!("{scope}.{}", one.name());
            self.enums.insert(full, (file, one));
        }
        for one in messages {
            let full = format!("{scope}.{}", one.name());
            self.add(file, &full, &one.nested_type, &one.enum_type);
            self.messages.insert(full, (file, one));
        }
    }
}

/// What every definition keeps, and then what `rules` say of those that are there.
fn compare<T>(
    released: &ByName<'_, T>,
    today: &ByName<'_, T>,
    found: &mut Vec<String>,
    rules: impl Fn(&str, &T, &T, &mut Vec<String>),
) {
    for (name, (released_file, released)) in released {
        let Some((file, today)) = today.get(name) else {
            found.push(format!("{name} is gone."));
            continue;
        };
        // In Python and others, programs name the file. They do not use the peer protos.
        if file != released_file && !name.contains(".internal.") {
            found.push(format!(
                "{name} has moved from {released_file} to {file}: programs import it from the \
                 first."
            ));
        }
        rules(name, released, today, found);
    }
}

fn message(
    name: &str,
    released: &DescriptorProto,
    today: &DescriptorProto,
    found: &mut Vec<String>,
) {
    for old in &released.field {
        let Some(new) = today.field.iter().find(|new| new.number == old.number) else {
            found.push(gone(name, old, today));
            continue;
        };
        let traits = traits(released, old).into_iter().zip(traits(today, new));
        for ((what, old_one), (_, new_one)) in traits.filter(|(old, new)| old != new) {
            let field = format!("{name}.{} = {}", old.name(), old.number());
            found.push(format!(
                "{field} has another {what}: {new_one} instead of {old_one}."
            ));
        }
    }
    let ranges = |one: &DescriptorProto| one.reserved_range.iter().map(range).collect::<Vec<_>>();
    reserved(name, &ranges(released), &ranges(today), found);
    reserved_names(name, &released.reserved_name, &today.reserved_name, found);
}

/// What others see of a field, beside its number.
fn traits(message: &DescriptorProto, field: &FieldDescriptorProto) -> [(&'static str, String); 5] {
    let kind = match field.type_name() {
        "" => field.r#type().as_str_name(),
        of => of,
    };
    let label = match field.label() {
        Label::Repeated => "repeated",
        _ if field.proto3_optional() => "optional",
        _ => "singular",
    };
    // The compiler puts each optional field into a oneof of its own, whose name is never visible.
    let oneof = field.oneof_index.filter(|_| !field.proto3_optional());
    let oneof = oneof.and_then(|index| message.oneof_decl.get(usize::try_from(index).ok()?));
    [
        ("name", field.name().to_owned()),
        ("type", kind.to_owned()),
        ("label", label.to_owned()),
        ("oneof", oneof.map_or("none", |one| one.name()).to_owned()),
        ("name in JSON", field.json_name().to_owned()),
    ]
}

fn gone(message: &str, old: &FieldDescriptorProto, today: &DescriptorProto) -> String {
    let field = format!("{message}.{} = {}", old.name(), old.number());
    if let Some(new) = today.field.iter().find(|new| new.name == old.name) {
        return format!("{field} has another number: {}.", new.number());
    }
    let mut ranges = today.reserved_range.iter().map(range);
    if ranges.any(|(from, to)| (from..to).contains(&i64::from(old.number()))) {
        return format!("{field} is reserved: whoever sends or reads it is not understood.");
    }
    format!("{field} is gone.")
}

fn enumeration(
    name: &str,
    released: &EnumDescriptorProto,
    today: &EnumDescriptorProto,
    found: &mut Vec<String>,
) {
    for old in &released.value {
        let value = format!("{name}.{} = {}", old.name(), old.number());
        match today.value.iter().find(|new| new.name == old.name) {
            None => found.push(format!("{value} is gone.")),
            Some(new) if new.number != old.number => {
                found.push(format!("{value} has another number: {}.", new.number()));
            }
            Some(_) => {}
        }
    }
    // Unlike those of messages, these ranges hold their end.
    let ranges = |one: &EnumDescriptorProto| {
        let ranges = one.reserved_range.iter();
        let ranges = ranges.map(|range| (range.start().into(), i64::from(range.end()) + 1));
        ranges.collect::<Vec<_>>()
    };
    reserved(name, &ranges(released), &ranges(today), found);
    reserved_names(name, &released.reserved_name, &today.reserved_name, found);
}

fn service(
    name: &str,
    released: &ServiceDescriptorProto,
    today: &ServiceDescriptorProto,
    found: &mut Vec<String>,
) {
    for old in &released.method {
        let Some(new) = today.method.iter().find(|new| new.name == old.name) else {
            found.push(format!("{name}/{} is gone.", old.name()));
            continue;
        };
        let stream = |is_one| if is_one { "stream " } else { "" };
        let sides = [
            (
                "takes",
                [new, old].map(|one| stream(one.client_streaming()).to_owned() + one.input_type()),
            ),
            (
                "returns",
                [new, old].map(|one| stream(one.server_streaming()).to_owned() + one.output_type()),
            ),
        ];
        for (verb, [new, old_one]) in sides {
            if new != old_one {
                let method = old.name();
                found.push(format!(
                    "{name}/{method} {verb} {new} instead of {old_one}."
                ));
            }
        }
    }
}

/// First number, and the one behind the last.
type Range = (i64, i64);

fn range(range: &ReservedRange) -> Range {
    (range.start().into(), range.end().into())
}

/// Numbers that once meant something else never come back.
fn reserved(name: &str, released: &[Range], today: &[Range], found: &mut Vec<String>) {
    for (from, to) in released {
        let mut free = *from;
        // The same numbers may be written as other ranges.
        while let Some((_, end)) = today.iter().find(|(from, to)| (*from..*to).contains(&free)) {
            free = *end;
        }
        if free < *to {
            found.push(format!("{name} no longer reserves the number {free}."));
        }
    }
}

fn reserved_names(name: &str, released: &[String], today: &[String], found: &mut Vec<String>) {
    let free = released.iter().filter(|one| !today.contains(one));
    found.extend(free.map(|one| format!("{name} no longer reserves the name {one}.")));
}

/// A file with one of everything.
fn small() -> FileDescriptorSet {
    let field = |name: &str, number, kind: Type, oneof_index| FieldDescriptorProto {
        name: Some(name.to_owned()),
        json_name: Some(name.to_owned()),
        number: Some(number),
        r#type: Some(kind.into()),
        label: Some(Label::Optional.into()),
        oneof_index,
        ..Default::default()
    };
    let oneof = OneofDescriptorProto {
        name: Some("payment".to_owned()),
        ..Default::default()
    };
    let order = DescriptorProto {
        name: Some("Order".to_owned()),
        field: vec![
            field("buyer", 1, Type::String, None),
            field("card", 2, Type::Uint64, Some(0)),
        ],
        oneof_decl: vec![oneof],
        reserved_range: vec![ReservedRange {
            start: Some(5),
            end: Some(7),
        }],
        reserved_name: vec!["price".to_owned()],
        ..Default::default()
    };
    let value = |name: &str, number| EnumValueDescriptorProto {
        name: Some(name.to_owned()),
        number: Some(number),
        ..Default::default()
    };
    let state = EnumDescriptorProto {
        name: Some("State".to_owned()),
        value: vec![value("OPEN", 0), value("SENT", 1)],
        ..Default::default()
    };
    let buy = MethodDescriptorProto {
        name: Some("Buy".to_owned()),
        input_type: Some(".shop.Order".to_owned()),
        output_type: Some(".shop.Order".to_owned()),
        ..Default::default()
    };
    let service = ServiceDescriptorProto {
        name: Some("Shop".to_owned()),
        method: vec![buy],
        ..Default::default()
    };
    let file = FileDescriptorProto {
        name: Some("shop.proto".to_owned()),
        package: Some("shop".to_owned()),
        message_type: vec![order],
        enum_type: vec![state],
        service: vec![service],
        ..Default::default()
    };
    FileDescriptorSet { file: vec![file] }
}

/// Something that a person may do to a file, and the sentence that it leads to.
type Change = (fn(&mut FileDescriptorProto), &'static str);

#[test]
#[expect(clippy::too_many_lines, reason = "a table of cases")]
fn each_break_is_told_in_a_sentence() {
    let changes: [Change; 20] = [
        (|file| file.message_type.clear(), "shop.Order is gone."),
        (|file| file.enum_type.clear(), "shop.State is gone."),
        (|file| file.service.clear(), "shop.Shop is gone."),
        (
            |file| file.name = Some("orders.proto".to_owned()),
            "shop.Order has moved from shop.proto to orders.proto: programs import it from the \
             first.",
        ),
        (
            |file| drop(file.message_type[0].field.remove(0)),
            "shop.Order.buyer = 1 is gone.",
        ),
        (
            |file| {
                let order = &mut file.message_type[0];
                order.field.remove(0);
                order.reserved_range[0].start = Some(1);
            },
            "shop.Order.buyer = 1 is reserved: whoever sends or reads it is not understood.",
        ),
        (
            |file| buyer(file).number = Some(9),
            "shop.Order.buyer = 1 has another number: 9.",
        ),
        (
            |file| buyer(file).name = Some("customer".to_owned()),
            "shop.Order.buyer = 1 has another name: customer instead of buyer.",
        ),
        (
            |file| buyer(file).r#type = Some(Type::Bytes.into()),
            "shop.Order.buyer = 1 has another type: TYPE_BYTES instead of TYPE_STRING.",
        ),
        (
            |file| buyer(file).label = Some(Label::Repeated.into()),
            "shop.Order.buyer = 1 has another label: repeated instead of singular.",
        ),
        (
            |file| buyer(file).proto3_optional = Some(true),
            "shop.Order.buyer = 1 has another label: optional instead of singular.",
        ),
        (
            |file| buyer(file).oneof_index = Some(0),
            "shop.Order.buyer = 1 has another oneof: payment instead of none.",
        ),
        (
            |file| buyer(file).json_name = Some("Buyer".to_owned()),
            "shop.Order.buyer = 1 has another name in JSON: Buyer instead of buyer.",
        ),
        (
            |file| file.message_type[0].reserved_range[0].end = Some(6),
            "shop.Order no longer reserves the number 6.",
        ),
        (
            |file| file.message_type[0].reserved_name.clear(),
            "shop.Order no longer reserves the name price.",
        ),
        (
            |file| drop(file.enum_type[0].value.pop()),
            "shop.State.SENT = 1 is gone.",
        ),
        (
            |file| file.enum_type[0].value[1].number = Some(2),
            "shop.State.SENT = 1 has another number: 2.",
        ),
        (
            |file| file.service[0].method.clear(),
            "shop.Shop/Buy is gone.",
        ),
        (
            |file| file.service[0].method[0].input_type = Some(".shop.Cart".to_owned()),
            "shop.Shop/Buy takes .shop.Cart instead of .shop.Order.",
        ),
        (
            |file| file.service[0].method[0].server_streaming = Some(true),
            "shop.Shop/Buy returns stream .shop.Order instead of .shop.Order.",
        ),
    ];
    for (change, sentence) in changes {
        let mut today = small();
        change(&mut today.file[0]);
        assert_eq!(breaks(&small(), &today)[0], sentence);
    }
}

fn buyer(file: &mut FileDescriptorProto) -> &mut FieldDescriptorProto {
    &mut file.message_type[0].field[0]
}

#[test]
fn what_is_added_breaks_nothing() {
    let mut today = small();
    let file = &mut today.file[0];
    let order = &mut file.message_type[0];
    let mut note = order.field[0].clone();
    (note.name, note.number) = (Some("note".to_owned()), Some(3));
    order.field.push(note);
    // The same two numbers and one more, in other words.
    order.reserved_range = [6, 5, 8]
        .map(|start| ReservedRange {
            start: Some(start),
            end: Some(start + 1),
        })
        .to_vec();
    file.message_type.push(DescriptorProto {
        name: Some("Cart".to_owned()),
        ..Default::default()
    });
    assert_eq!(breaks(&small(), &today), Vec::<String>::new());
}
