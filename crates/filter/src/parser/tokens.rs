//! Splits an expression into tokens.

use std::ops::Range;

use super::SyntaxError;

const LONG_SYMBOLS: [&str; 5] = ["<=", ">=", "<>", "!=", "=="];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Token {
    /// A keyword, a function or a path such as `items.0."unit price"`, by its steps.
    Name(Vec<String>),
    /// The content of single quotes.
    Text(String),
    Number,
    /// An operator, or any other character.
    Symbol,
    End,
}

/// A token and its place in the expression.
#[derive(Debug)]
pub(super) struct Lexeme {
    pub(super) token: Token,
    pub(super) bytes: Range<usize>,
}

pub(super) fn split(text: &str) -> Result<Vec<Lexeme>, SyntaxError> {
    let mut scanner = Scanner { text, at: 0 };
    let mut lexemes = Vec::new();
    loop {
        scanner.take_while(char::is_whitespace);
        let start = scanner.at;
        let token = scanner.token()?;
        let is_end = token == Token::End;
        let bytes = start..scanner.at;
        lexemes.push(Lexeme { token, bytes });
        if is_end {
            return Ok(lexemes);
        }
    }
}

struct Scanner<'a> {
    text: &'a str,
    /// The next byte.
    at: usize,
}

impl<'a> Scanner<'a> {
    fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    fn take(&mut self, wanted: char) -> bool {
        let is_there = self.rest().starts_with(wanted);
        if is_there {
            self.at += wanted.len_utf8();
        }
        is_there
    }

    fn take_while(&mut self, is_wanted: impl Fn(char) -> bool) -> &'a str {
        let rest = self.rest();
        let length = rest.len() - rest.trim_start_matches(is_wanted).len();
        self.at += length;
        &rest[..length]
    }

    fn token(&mut self) -> Result<Token, SyntaxError> {
        let rest = self.rest();
        let Some(first) = rest.chars().next() else {
            return Ok(Token::End);
        };
        if begins_number(rest) {
            self.number();
            return Ok(Token::Number);
        }
        if first == '\'' {
            return self.quoted('\'').map(Token::Text);
        }
        if first == '"' || is_part_of_word(first) {
            return self.path().map(Token::Name);
        }
        let long = LONG_SYMBOLS
            .iter()
            .find(|symbol| rest.starts_with(**symbol));
        self.at += long.map_or(first.len_utf8(), |symbol| symbol.len());
        Ok(Token::Symbol)
    }

    /// Also takes letters that follow, so that the parser refuses `12ab` as a whole.
    fn number(&mut self) {
        self.take('-');
        let digits = self.take_while(|character| character == '.' || is_part_of_word(character));
        if digits.ends_with(['e', 'E']) && (self.take('-') || self.take('+')) {
            self.take_while(is_part_of_word);
        }
    }

    fn path(&mut self) -> Result<Vec<String>, SyntaxError> {
        let mut steps = Vec::new();
        loop {
            if self.rest().starts_with('"') {
                steps.push(self.quoted('"')?);
            } else {
                let word = self.take_while(is_part_of_word);
                if word.is_empty() {
                    let problem = "expected the name of a field after the dot";
                    return Err(SyntaxError::at(self.text, self.at, problem));
                }
                steps.push(word.to_owned());
            }
            if !self.take('.') {
                return Ok(steps);
            }
        }
    }

    /// Takes quotes and their content, in which two quotes stand for one.
    fn quoted(&mut self, quote: char) -> Result<String, SyntaxError> {
        let start = self.at;
        self.take(quote);
        let mut content = String::new();
        loop {
            content.push_str(self.take_while(|character| character != quote));
            if !self.take(quote) {
                let problem =
                    format!("this {quote} is not closed; inside quotes, write {quote}{quote}");
                return Err(SyntaxError::at(self.text, start, problem));
            }
            if !self.take(quote) {
                return Ok(content);
            }
            content.push(quote);
        }
    }
}

fn begins_number(text: &str) -> bool {
    let text = text.strip_prefix('-').unwrap_or(text);
    let text = text.strip_prefix('.').unwrap_or(text);
    text.starts_with(|character: char| character.is_ascii_digit())
}

fn is_part_of_word(character: char) -> bool {
    character == '_' || character.is_alphanumeric()
}
