//! The grammar of select lists.

use super::tokens::Token;
use super::{Parser, SyntaxError};
use crate::record::Part;
use crate::tree::{Operand, SelectList};
use crate::value::Value;

/// Where an item of the list goes.
#[derive(PartialEq, Eq)]
enum Target {
    Column(String),
    Key,
    /// `_value` alone, which keeps the value as it is.
    Value,
    Headers,
}

impl Parser<'_> {
    pub(super) fn select_list(&mut self) -> Result<SelectList, SyntaxError> {
        let mut list = SelectList::default();
        let mut targets = Vec::new();
        loop {
            let start = self.start();
            let (target, operand) = self.item()?;
            if targets.contains(&target) {
                let problem = "an earlier item has the same name; choose another with AS";
                return Err(self.error(start, problem));
            }
            match (&target, operand) {
                (Target::Column(name), operand) => list.columns.push((name.clone(), operand)),
                (Target::Key, Operand::Whole(Part::Key)) | (Target::Value, _) => {}
                (Target::Key, operand) => list.key = Some(operand),
                (Target::Headers, Operand::Constant(Value::Null)) => list.drops_headers = true,
                (Target::Headers, _) => {
                    let problem = "headers can only be dropped, with NULL AS _headers";
                    return Err(self.error(start, problem));
                }
            }
            targets.push(target);
            if targets.contains(&Target::Value) && !list.columns.is_empty() {
                let problem = "_value keeps the whole value, so the list cannot also name fields";
                return Err(self.error(start, problem));
            }
            if !self.take(",") {
                break;
            }
        }
        self.expect_end("AS, a comma or the end of the list")?;
        if list.columns.is_empty() && !targets.contains(&Target::Value) {
            let problem = "the list names no field of the value; to keep the value, add _value";
            return Err(self.error(self.start(), problem));
        }
        list.has_hmac = self.has_hmac;
        Ok(list)
    }

    fn item(&mut self) -> Result<(Target, Operand), SyntaxError> {
        let start = self.start();
        if self.is_at("*") {
            let problem = "there is no *, because it would also copy fields that are added later; \
                           name each field, or keep the whole value with _value";
            return Err(self.error(start, problem));
        }
        if self.spelling() == "_value" && self.is_whole_item() {
            // The value is not read, so it need not be decoded.
            self.next += 1;
            return Ok((Target::Value, Operand::Whole(Part::Value)));
        }
        let first = self.peek().clone();
        let operand = self.operand()?;
        if self.take("AS") {
            return Ok((self.alias()?, operand));
        }
        let is_name = matches!(
            operand,
            Operand::Field(..)
                | Operand::Whole(_)
                | Operand::Timestamp
                | Operand::Offset
                | Operand::PartitionId
        );
        if is_name
            && let Token::Name(mut steps) = first
            && let Some(last_step) = steps.pop()
        {
            return Ok((Target::Column(last_step), operand));
        }
        Err(self.unexpected("AS and a name for this item"))
    }

    /// Whether the next token is followed by a comma or by the end.
    fn is_whole_item(&self) -> bool {
        let after = self.text[self.lexemes[self.next].bytes.end..].trim_start();
        after.is_empty() || after.starts_with(',')
    }

    fn alias(&mut self) -> Result<Target, SyntaxError> {
        let target = match (self.spelling(), self.peek()) {
            ("_key", _) => Target::Key,
            ("_headers", _) => Target::Headers,
            ("_value" | "_timestamp" | "_offset" | "_partition_id", _) => {
                let problem = "only _key and _headers can be replaced; for a field with this name, \
                               write the name in double quotes";
                return Err(self.error(self.start(), problem));
            }
            (_, Token::Name(steps)) if steps.len() == 1 => Target::Column(steps[0].clone()),
            _ => return Err(self.unexpected("a name without dots")),
        };
        self.next += 1;
        Ok(target)
    }
}
