//! The grammar of operands: constants, fields and functions.

use super::tokens::Token;
use super::{Parser, SyntaxError};
use crate::fields::MAX_STEPS;
use crate::record::Part;
use crate::tree::Operand;
use crate::value::{Value, parse_time};

/// A field with one of these names is written in double quotes.
const RESERVED: [&str; 10] = [
    "AND", "AS", "BETWEEN", "IN", "IS", "LIKE", "NOT", "OR", "SELECT", "WHERE",
];

impl Parser<'_> {
    pub(super) fn operand(&mut self) -> Result<Operand, SyntaxError> {
        if let Some(constant) = self.constant()? {
            return Ok(Operand::Constant(constant));
        }
        let is_reserved = RESERVED.iter().any(|word| self.is_at(word));
        let steps = match self.peek() {
            Token::Name(steps) if !is_reserved => steps.clone(),
            _ => return Err(self.unexpected("a field, a number or text in single quotes")),
        };
        let start = self.start();
        self.next += 1;
        if self.is_at("(") {
            return self.function(start);
        }
        self.name(start, &steps)
    }

    /// Parses a list of operands in parentheses.
    pub(super) fn arguments(&mut self) -> Result<Vec<Operand>, SyntaxError> {
        self.expect("(")?;
        let mut arguments = vec![self.nested(Self::operand)?];
        while self.take(",") {
            arguments.push(self.nested(Self::operand)?);
        }
        self.expect(")")?;
        Ok(arguments)
    }

    fn constant(&mut self) -> Result<Option<Value<'static>>, SyntaxError> {
        // `timestamp` and `date` are also common names of fields.
        let is_time = self.is_at("TIMESTAMP") || self.is_at("DATE");
        let value = match self.peek() {
            Token::Text(text) => Value::Text(text.clone().into()),
            Token::Number => self.number()?,
            _ if is_time && matches!(self.peek_second(), Token::Text(_)) => {
                self.next += 1;
                return self.time().map(Some);
            }
            _ if self.is_at("NULL") => Value::Null,
            _ if self.is_at("TRUE") => Value::Boolean(true),
            _ if self.is_at("FALSE") => Value::Boolean(false),
            _ => return Ok(None),
        };
        self.next += 1;
        Ok(Some(value))
    }

    /// The next token in JSON's spelling, which has neither `007` nor `.5`.
    fn number(&self) -> Result<Value<'static>, SyntaxError> {
        let spelling = self.spelling();
        if let Ok(integer) = spelling.parse::<i128>() {
            return Ok(Value::Number(integer.to_string().into()));
        }
        let float = spelling.parse().ok().and_then(serde_json::Number::from_f64);
        let Some(float) = float else {
            let problem = format!(
                "`{spelling:.40}` is not a number; write text in single quotes, and a name that \
                 begins with a digit in double quotes"
            );
            return Err(self.error(self.start(), problem));
        };
        Ok(Value::Number(float.to_string().into()))
    }

    fn time(&mut self) -> Result<Value<'static>, SyntaxError> {
        let start = self.start();
        let text = self.expect_text("a time in single quotes")?;
        let Some(time) = parse_time(&text) else {
            let problem = format!(
                "'{text:.40}' is not a time; write '2026-01-01', '2026-01-01 10:00:00' (both in \
                 UTC) or '2026-01-01 10:00:00+01:00'"
            );
            return Err(self.error(start, problem));
        };
        Ok(Value::Time(time))
    }

    /// Parses the arguments of the function whose name begins at `start`.
    fn function(&mut self, start: usize) -> Result<Operand, SyntaxError> {
        let name = self.source_from(start);
        match name.to_ascii_lowercase().as_str() {
            "coalesce" => Ok(Operand::Coalesce(self.arguments()?)),
            "lower" => Ok(Operand::Lower(self.only_argument()?)),
            "header" => {
                self.expect("(")?;
                let name = self.expect_text("the header's name in single quotes")?;
                self.expect(")")?;
                Ok(Operand::Header(name))
            }
            "hmac" if self.allows_hmac => {
                self.has_hmac = true;
                Ok(Operand::Hmac(self.only_argument()?))
            }
            _ => {
                let problem = format!(
                    "`{name:.40}` cannot be called here; the functions are lower, coalesce, header \
                     and, in a select list, hmac"
                );
                Err(self.error(start, problem))
            }
        }
    }

    fn only_argument(&mut self) -> Result<Box<Operand>, SyntaxError> {
        self.expect("(")?;
        let argument = self.nested(Self::operand)?;
        self.expect(")")?;
        Ok(Box::new(argument))
    }

    /// Resolves the name that begins at `start`. In quotes, `"_key"` is a field of the value.
    fn name(&mut self, start: usize, steps: &[String]) -> Result<Operand, SyntaxError> {
        let source = self.source_from(start);
        let unquoted_first_step = source.split('.').next().unwrap_or_default();
        let (part, path) = match unquoted_first_step {
            "_timestamp" if steps.len() == 1 => return Ok(Operand::Timestamp),
            "_offset" if steps.len() == 1 => return Ok(Operand::Offset),
            "_partition_id" if steps.len() == 1 => return Ok(Operand::PartitionId),
            "_headers" => return Err(self.error(start, "read a header with header('name')")),
            "_key" => (Part::Key, &steps[1..]),
            "_value" => (Part::Value, &steps[1..]),
            _ => (Part::Value, steps),
        };
        if path.len() > MAX_STEPS {
            return Err(self.error(start, format!("a path may have at most {MAX_STEPS} steps")));
        }
        if path.is_empty() {
            self.fields.mark_as_read(part);
            return Ok(Operand::Whole(part));
        }
        Ok(Operand::Field(part, self.fields.add(part, path, source)))
    }
}
