//! From a linked file to the descriptor that `protoc` makes of it.

use std::collections::HashSet;
use std::ops::RangeInclusive;

use super::{LABEL_OPTIONAL, LABEL_REPEATED, LABEL_REQUIRED, TYPE_ENUM, TYPE_GROUP, TYPE_MESSAGE};
use crate::protobuf::file::{
    Enum, Field, File, Label, Literal, Message, Options, Scope, Service, TypeName,
};
use crate::protobuf::scalar::Scalar;
use crate::protobuf::scanner::escape;
use crate::protobuf::wire::{put_bytes, put_int};

/// A schema has no file name, but clients need one that no import has. Confluent uses the same.
const FILE_NAME: &str = "default";

pub(in crate::protobuf) fn write(file: &File) -> Vec<u8> {
    let mut out = named(FILE_NAME, 8, &file.options);
    if !file.package.is_empty() {
        put_bytes(&mut out, 2, &file.package);
    }
    for (index, import) in (0..).zip(&file.imports) {
        put_bytes(&mut out, 3, &import.path);
        if import.is_public || import.is_weak {
            put_int(&mut out, if import.is_public { 10 } else { 11 }, index);
        }
    }
    put_scope(&mut out, [4, 5, 7], &file.scope, file.is_proto3);
    for one in &file.services {
        put_bytes(&mut out, 6, service(one));
    }
    if file.is_proto3 {
        put_bytes(&mut out, 12, "proto3");
    }
    out
}

/// Begins a part of the descriptor, whose options have the field `number`.
fn named(name: &str, number: i32, options: &Options) -> Vec<u8> {
    let mut out = Vec::new();
    put_bytes(&mut out, 1, name);
    if !options.encoded.is_empty() {
        put_bytes(&mut out, number, &options.encoded);
    }
    out
}

fn put_scope(out: &mut Vec<u8>, numbers: [i32; 3], scope: &Scope, is_proto3: bool) {
    let [messages, enums, extensions] = numbers;
    for one in &scope.messages {
        put_bytes(out, messages, message(one, is_proto3));
    }
    for one in &scope.enums {
        put_bytes(out, enums, enumeration(one));
    }
    for one in &scope.extensions {
        put_bytes(out, extensions, field(one, None, is_proto3));
    }
}

fn message(message: &Message, is_proto3: bool) -> Vec<u8> {
    let mut out = named(&message.name, 7, &message.options);
    let mut taken: HashSet<String> = message.fields.iter().map(|one| one.name.clone()).collect();
    for oneof in &message.oneofs {
        put_bytes(&mut out, 8, named(&oneof.name, 2, &oneof.options));
        taken.insert(oneof.name.clone());
    }
    let mut spare_oneofs = message.oneofs.len()..;
    for one in &message.fields {
        let mut oneof = one.oneof;
        // An optional field of proto3 is alone in a oneof that the text does not show.
        if is_proto3 && one.label == Label::Optional {
            let mut name = format!("_{}", one.name.strip_prefix('_').unwrap_or(&one.name));
            while !taken.insert(name.clone()) {
                name.insert(0, 'X');
            }
            put_bytes(&mut out, 8, named(&name, 2, &Options::default()));
            oneof = spare_oneofs.next();
        }
        put_bytes(&mut out, 2, field(one, oneof, is_proto3));
    }
    put_scope(&mut out, [3, 4, 6], &message.scope, is_proto3);
    put_ranges(&mut out, 5, &message.extension_ranges, 1);
    put_ranges(&mut out, 9, &message.reserved.ranges, 1);
    for name in &message.reserved.names {
        put_bytes(&mut out, 10, name);
    }
    out
}

fn field(field: &Field, oneof: Option<usize>, is_proto3: bool) -> Vec<u8> {
    let mut out = named(&field.name, 8, &field.options);
    if !field.extendee.is_empty() {
        put_bytes(&mut out, 2, &field.extendee);
    }
    put_int(&mut out, 3, field.number);
    let label = match field.label {
        Label::None | Label::Optional => LABEL_OPTIONAL,
        Label::Required => LABEL_REQUIRED,
        Label::Repeated => LABEL_REPEATED,
    };
    put_int(&mut out, 4, label);
    let (kind, name) = match &field.kind {
        TypeName::Scalar(scalar) => (*scalar as i32, None),
        TypeName::Group(name) => (TYPE_GROUP, Some(name)),
        TypeName::Message(name) => (TYPE_MESSAGE, Some(name)),
        TypeName::Enum(name) => (TYPE_ENUM, Some(name)),
    };
    put_int(&mut out, 5, kind);
    if let Some(name) = name {
        put_bytes(&mut out, 6, name);
    }
    match &field.default {
        Some(Literal::Text(bytes)) if kind == Scalar::Bytes as i32 => {
            // Byte by byte, so that all but ASCII is escaped.
            put_bytes(&mut out, 7, bytes.chunks(1).map(escape).collect::<String>());
        }
        Some(Literal::Text(text)) => put_bytes(&mut out, 7, text),
        Some(Literal::Word(word)) => put_bytes(&mut out, 7, word),
        _ => {}
    }
    if let Some(oneof) = oneof {
        put_int(&mut out, 9, (oneof as u64).cast_signed());
    }
    put_bytes(&mut out, 10, field.json_name());
    if is_proto3 && field.label == Label::Optional {
        put_int(&mut out, 17, true);
    }
    out
}

fn enumeration(enumeration: &Enum) -> Vec<u8> {
    let mut out = named(&enumeration.name, 3, &enumeration.options);
    for value in &enumeration.values {
        let mut part = named(&value.name, 3, &value.options);
        put_int(&mut part, 2, value.number);
        put_bytes(&mut out, 2, part);
    }
    put_ranges(&mut out, 4, &enumeration.reserved.ranges, 0);
    for name in &enumeration.reserved.names {
        put_bytes(&mut out, 5, name);
    }
    out
}

fn service(service: &Service) -> Vec<u8> {
    let mut out = named(&service.name, 3, &service.options);
    for method in &service.methods {
        let mut part = named(&method.name, 4, &method.options);
        for (argument, name, stream) in [(&method.input, 2, 5), (&method.output, 3, 6)] {
            put_bytes(&mut part, name, &argument.message);
            if argument.is_stream {
                put_int(&mut part, stream, true);
            }
        }
        put_bytes(&mut out, 2, part);
    }
    out
}

fn put_ranges(out: &mut Vec<u8>, number: i32, ranges: &[RangeInclusive<i32>], excess: i32) {
    for range in ranges {
        let mut part = Vec::new();
        put_int(&mut part, 1, *range.start());
        put_int(&mut part, 2, range.end().saturating_add(excess));
        put_bytes(out, number, part);
    }
}
