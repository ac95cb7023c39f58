//! Parses conditions and select lists, by recursive descent.
//!
//! The limits bound the stack of the parser and of the evaluation, and the work for each record.

mod condition;
mod operand;
mod select;
mod tokens;

use std::fmt;

use self::tokens::{Lexeme, Token};
use crate::fields::Fields;
use crate::tree::{Condition, SelectList};

const MAX_BYTES: usize = 4096;
/// Of parentheses, NOT and function calls together.
const MAX_DEPTH: usize = 32;

/// Why an expression is refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyntaxError {
    /// The number of the character at which the problem begins, from 1.
    pub position: usize,
    problem: String,
}

impl SyntaxError {
    fn at(text: &str, byte: usize, problem: impl Into<String>) -> Self {
        Self {
            position: text[..byte].chars().count() + 1,
            problem: problem.into(),
        }
    }
}

impl fmt::Display for SyntaxError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "at character {}: {}",
            self.position, self.problem
        )
    }
}

impl std::error::Error for SyntaxError {}

/// Parses a condition, and adds the fields that it names to `fields`.
pub(crate) fn condition(text: &str, fields: &mut Fields) -> Result<Condition, SyntaxError> {
    let mut parser = Parser::new(text, fields)?;
    let condition = parser.condition()?;
    parser.expect_end("AND, OR or the end of the condition")?;
    Ok(condition)
}

/// Parses a select list, and adds the fields that it names to `fields`.
pub(crate) fn select_list(text: &str, fields: &mut Fields) -> Result<SelectList, SyntaxError> {
    let mut parser = Parser::new(text, fields)?;
    parser.allows_hmac = true;
    parser.select_list()
}

struct Parser<'a> {
    text: &'a str,
    /// The last one is [`Token::End`].
    lexemes: Vec<Lexeme>,
    next: usize,
    fields: &'a mut Fields,
    depth: usize,
    tests: usize,
    pattern_characters: usize,
    allows_hmac: bool,
    has_hmac: bool,
}

impl<'a> Parser<'a> {
    fn new(text: &'a str, fields: &'a mut Fields) -> Result<Self, SyntaxError> {
        if text.len() > MAX_BYTES {
            let problem = format!("an expression may have at most {MAX_BYTES} bytes");
            let limit = text.floor_char_boundary(MAX_BYTES);
            return Err(SyntaxError::at(text, limit, problem));
        }
        Ok(Self {
            text,
            lexemes: tokens::split(text)?,
            next: 0,
            fields,
            depth: 0,
            tests: 0,
            pattern_characters: 0,
            allows_hmac: false,
            has_hmac: false,
        })
    }

    fn peek(&self) -> &Token {
        &self.lexemes[self.next].token
    }

    fn peek_second(&self) -> &Token {
        let second = self.lexemes.get(self.next + 1);
        second.map_or(&Token::End, |lexeme| &lexeme.token)
    }

    /// The next token as it is written.
    fn spelling(&self) -> &'a str {
        &self.text[self.lexemes[self.next].bytes.clone()]
    }

    /// The byte at which the next token begins.
    fn start(&self) -> usize {
        self.lexemes[self.next].bytes.start
    }

    /// The text from `start` to the end of the last token that was taken.
    fn source_from(&self, start: usize) -> &'a str {
        &self.text[start..self.lexemes[self.next - 1].bytes.end]
    }

    /// Whether the next token is this keyword or symbol. Keywords may have any case.
    fn is_at(&self, word: &str) -> bool {
        self.spelling().eq_ignore_ascii_case(word)
    }

    /// Takes the next token if it is this keyword or symbol.
    fn take(&mut self, word: &str) -> bool {
        let is_there = self.is_at(word);
        if is_there {
            self.next += 1;
        }
        is_there
    }

    fn expect(&mut self, word: &str) -> Result<(), SyntaxError> {
        if self.take(word) {
            return Ok(());
        }
        Err(self.unexpected(&format!("`{word}`")))
    }

    fn expect_end(&self, expected: &str) -> Result<(), SyntaxError> {
        if *self.peek() == Token::End {
            return Ok(());
        }
        Err(self.unexpected(expected))
    }

    /// Takes text in single quotes.
    fn expect_text(&mut self, expected: &str) -> Result<String, SyntaxError> {
        let Token::Text(text) = self.peek().clone() else {
            return Err(self.unexpected(expected));
        };
        self.next += 1;
        Ok(text)
    }

    /// Parses a part that is one level deeper.
    fn nested<T>(
        &mut self,
        parse: impl FnOnce(&mut Self) -> Result<T, SyntaxError>,
    ) -> Result<T, SyntaxError> {
        if self.depth == MAX_DEPTH {
            let problem = format!("an expression may be nested at most {MAX_DEPTH} levels deep");
            return Err(self.error(self.start(), problem));
        }
        self.depth += 1;
        let parsed = parse(self);
        self.depth -= 1;
        parsed
    }

    fn error(&self, byte: usize, problem: impl Into<String>) -> SyntaxError {
        SyntaxError::at(self.text, byte, problem)
    }

    fn unexpected(&self, expected: &str) -> SyntaxError {
        let spelling = self.spelling();
        let mut problem = match self.peek() {
            Token::End => format!("expected {expected}, but the text ends"),
            _ => format!("expected {expected}, found `{spelling:.40}`"),
        };
        if let Some(advice) = advice(spelling) {
            problem.push_str("; ");
            problem.push_str(advice);
        }
        self.error(self.start(), problem)
    }
}

/// What to write instead of a token from another language, or from a larger part of SQL.
fn advice(spelling: &str) -> Option<&'static str> {
    let advice = match spelling.to_ascii_lowercase().as_str() {
        "&" | "|" | "!" => "write AND, OR and NOT as words",
        "+" | "*" | "/" | "%" => "there is no arithmetic",
        "[" => "name an element of an array as in items.0",
        "~" => "there are no regular expressions, but there is LIKE",
        "`" => "write a name in double quotes",
        "‘" | "’" | "“" | "”" => "use straight quotes: 'text' and \"a name\"",
        "ilike" => "write lower(name) LIKE 'pattern'",
        "where" | "select" => "leave out that word",
        word if word.starts_with('-') => {
            "there is no arithmetic; write a name with a hyphen in double quotes, and a date as \
             TIMESTAMP '2026-01-01'"
        }
        _ => return None,
    };
    Some(advice)
}
