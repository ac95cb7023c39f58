//! Sorts what a file may declare in any order.
//!
//! Messages are never moved, since records name them by index. Nor are the fields beside a group,
//! whose body is such a message, nor the first value of an enum, which is its default.

use highwater_proto::SortIndirect as _;

use super::file::{Field, File, Options, Reserved, Scope, TypeName};

pub(super) fn normalize(file: &mut File) {
    file.imports.sort_indirect();
    sort_scope(&mut file.scope);
    for_all_options(file, &|options| {
        // The sort is stable, so the values of a repeated option keep their order.
        let settings = &mut options.uninterpreted;
        settings.sort_indirect_by(|one, other| one.name.cmp(&other.name));
    });
}

/// Leaves the options that a descriptor can hold.
pub(super) fn drop_uninterpreted_options(file: &mut File) {
    for_all_options(file, &|options| options.uninterpreted.clear());
}

/// This changes message indexes, so the result is only fit for comparing.
pub(super) fn put_entries_last(scope: &mut Scope) {
    let messages = &mut scope.messages;
    messages.sort_indirect_by_key(|message| message.as_map_entry().is_some());
    for message in messages {
        put_entries_last(&mut message.scope);
    }
}

fn for_all_options(file: &mut File, change: &impl Fn(&mut Options)) {
    change(&mut file.options);
    for service in &mut file.services {
        change(&mut service.options);
        for method in &mut service.methods {
            change(&mut method.options);
        }
    }
    for_options_in(&mut file.scope, change);
}

fn for_options_in(scope: &mut Scope, change: &impl Fn(&mut Options)) {
    for message in &mut scope.messages {
        change(&mut message.options);
        for field in &mut message.fields {
            change(&mut field.options);
        }
        for oneof in &mut message.oneofs {
            change(&mut oneof.options);
        }
        for_options_in(&mut message.scope, change);
    }
    for one in &mut scope.enums {
        change(&mut one.options);
        for value in &mut one.values {
            change(&mut value.options);
        }
    }
    for field in &mut scope.extensions {
        change(&mut field.options);
    }
}

fn sort_scope(scope: &mut Scope) {
    for message in &mut scope.messages {
        sort_fields(&mut message.fields);
        sort_reserved(&mut message.reserved);
        message
            .extension_ranges
            .sort_indirect_by_key(|range| *range.start());
        sort_scope(&mut message.scope);
    }
    scope
        .enums
        .sort_indirect_by(|one, other| one.name.cmp(&other.name));
    for one in &mut scope.enums {
        if let Some((_, others)) = one.values.split_first_mut() {
            others.sort_indirect_by_key(|value| value.number);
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
        fields.sort_indirect_by(|a, b| (&a.extendee, a.number).cmp(&(&b.extendee, b.number)));
    }
}

fn sort_reserved(reserved: &mut Reserved) {
    reserved.ranges.sort_indirect_by_key(|range| *range.start());
    reserved.names.sort_indirect();
}
