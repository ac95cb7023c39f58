//! Checks a record in one pass. It allocates only for messages that have required fields.

use super::file::Label;
use super::scalar::Scalar;
use super::types::{Kind, Member, MessageType, Types};
use super::wire::{self, Raw};
use crate::InvalidData;
use crate::limits::MAX_DEPTH;

pub(super) struct Validator<'a> {
    pub types: &'a Types,
    /// Numbers that a message leaves to extensions are allowed in any case.
    pub allows_unknown_fields: bool,
}

impl Validator<'_> {
    pub(super) fn message(
        &self,
        message: &MessageType,
        data: &[u8],
        depth: usize,
    ) -> Result<(), InvalidData> {
        check_depth(depth)?;
        let mut required = Vec::new();
        for field in wire::fields(data) {
            let (number, raw) = field?;
            let Some(index) = message.index_of(number) else {
                if self.allows_unknown_fields || message.is_extension_number(number) {
                    continue;
                }
                let problem = format!("{} has no field with the number {number}", message.name);
                return Err(InvalidData::new(problem));
            };
            let member = &message.members[index];
            if member.label == Label::Required {
                required.push(index);
            }
            self.value(member, raw, depth)
                .map_err(|error| match member.label {
                    Label::Repeated if !member.kind.is_number() => error
                        .in_item(position(data, number, raw))
                        .in_field(&member.name),
                    _ => error.in_field(&member.name),
                })?;
        }
        check_required(message, required)
    }

    fn value(&self, member: &Member, raw: Raw<'_>, depth: usize) -> Result<(), InvalidData> {
        if !member.takes(raw.wire_type) {
            let name = self.types.name_of(member.kind);
            return Err(InvalidData::new(format!(
                "the data has another type than {name}"
            )));
        }
        match member.kind {
            Kind::Message(index) | Kind::Group(index) => {
                self.message(&self.types.messages[index], raw.bytes, depth + 1)
            }
            Kind::Scalar(Scalar::String) => text(raw).map(drop),
            kind => Ok(wire::unpack(raw, kind.wire_type()).try_for_each(|item| item.map(drop))?),
        }
    }
}

/// How many fields with that `number` come before `raw` in `data`.
fn position(data: &[u8], number: i32, raw: Raw<'_>) -> usize {
    let items = wire::fields(data)
        .flatten()
        .filter(|field| field.0 == number);
    items
        .take_while(|field| !std::ptr::eq(field.1.bytes, raw.bytes))
        .count()
}

pub(super) fn text(raw: Raw<'_>) -> Result<&str, InvalidData> {
    str::from_utf8(raw.bytes).map_err(|_| InvalidData::new("the string is not UTF-8"))
}

pub(super) fn check_depth(depth: usize) -> Result<(), InvalidData> {
    match depth < MAX_DEPTH {
        true => Ok(()),
        false => Err(InvalidData::new(format!(
            "it is nested more than {MAX_DEPTH} levels deep"
        ))),
    }
}

/// `present` has indexes of members, in any order.
pub(super) fn check_required(
    message: &MessageType,
    mut present: Vec<usize>,
) -> Result<(), InvalidData> {
    present.sort_unstable();
    let mut required = message.required.iter();
    match required.find(|index| present.binary_search(index).is_err()) {
        Some(index) => {
            Err(InvalidData::new("it is required").in_field(&message.members[*index].name))
        }
        None => Ok(()),
    }
}
