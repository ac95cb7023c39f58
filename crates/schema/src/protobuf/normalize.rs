//! Sorts what a file may declare in any order.
//!
//! Messages are never moved, since records name them by index. Nor are the fields beside a group,
//! whose body is such a message, nor the first value of an enum, which is its default.

use super::file::{Field, File, Reserved, Scope, TypeName};

pub(super) fn normalize(file: &mut File) {
    file.imports.sort();
    sort_scope(&mut file.scope);
}

fn sort_scope(scope: &mut Scope) {
    for message in &mut scope.messages {
        sort_fields(&mut message.fields);
        sort_reserved(&mut message.reserved);
        message.extension_ranges.sort_by_key(|range| *range.start());
        sort_scope(&mut message.scope);
    }
    scope.enums.sort_by(|one, other| one.name.cmp(&other.name));
    for one in &mut scope.enums {
        if let Some((_, others)) = one.values.split_first_mut() {
            others.sort_by_key(|value| value.number);
        }
        sort_reserved(&mut one.reserved);
    }
    sort_fields(&mut scope.extensions);
}

fn sort_fields(fields: &mut [Field]) {
    if !fields
        .iter()
        .any(|field| matches!(field.kind, TypeName::Group(_)))
    {
        fields.sort_by(|a, b| (&a.extendee, a.number).cmp(&(&b.extendee, b.number)));
    }
}

fn sort_reserved(reserved: &mut Reserved) {
    reserved.ranges.sort_by_key(|range| *range.start());
    reserved.names.sort();
}
