//! The grammar of conditions.

use regex::{Regex, RegexBuilder};

use super::{Parser, SyntaxError};
use crate::tree::{Comparison, Condition, Operand, Test};
use crate::value::Value;

/// IN and BETWEEN count as one.
const MAX_TESTS: usize = 64;
/// Of all LIKE patterns together. At worst, a match takes a step for each of these characters at
/// each byte of the text.
const MAX_PATTERN_CHARACTERS: usize = 512;
/// The memory that one pattern may use to speed up its matches.
const PATTERN_CACHE_BYTES: usize = 128 << 10;

const COMPARISONS: [(&str, Comparison); 8] = [
    ("=", Comparison::Equal),
    ("==", Comparison::Equal),
    ("<>", Comparison::NotEqual),
    ("!=", Comparison::NotEqual),
    ("<", Comparison::Less),
    ("<=", Comparison::LessOrEqual),
    (">", Comparison::Greater),
    (">=", Comparison::GreaterOrEqual),
];

impl Parser<'_> {
    pub(super) fn condition(&mut self) -> Result<Condition, SyntaxError> {
        self.chain("OR", Self::conjunction, Condition::Or)
    }

    fn conjunction(&mut self) -> Result<Condition, SyntaxError> {
        self.chain("AND", Self::negation, Condition::And)
    }

    /// Parses conditions with `keyword` between them.
    fn chain(
        &mut self,
        keyword: &str,
        parse: fn(&mut Self) -> Result<Condition, SyntaxError>,
        combine: fn(Vec<Condition>) -> Condition,
    ) -> Result<Condition, SyntaxError> {
        let first = parse(self)?;
        if !self.is_at(keyword) {
            return Ok(first);
        }
        let mut all = vec![first];
        while self.take(keyword) {
            all.push(parse(self)?);
        }
        Ok(combine(all))
    }

    fn negation(&mut self) -> Result<Condition, SyntaxError> {
        if self.take("NOT") {
            let inner = self.nested(Self::negation)?;
            return Ok(Condition::Not(Box::new(inner)));
        }
        if self.take("(") {
            let inner = self.nested(Self::condition)?;
            self.expect(")")?;
            return Ok(inner);
        }
        self.test()
    }

    fn test(&mut self) -> Result<Condition, SyntaxError> {
        let start = self.start();
        self.tests += 1;
        if self.tests > MAX_TESTS {
            let problem = format!(
                "a condition may have at most {MAX_TESTS} comparisons; a list after IN counts as \
                 one"
            );
            return Err(self.error(start, problem));
        }
        let operand = self.operand()?;
        let is_null_test = self.take("IS");
        let is_negated = self.take("NOT");
        let test = if is_null_test {
            self.expect("NULL")?;
            Test::IsNull
        } else if let Some(test) = self.named_test()? {
            test
        } else if is_negated {
            return Err(self.unexpected("IN, BETWEEN or LIKE"));
        } else {
            self.comparison()?
        };
        let condition = Condition::Test {
            operand,
            test,
            source: self.source_from(start).to_owned(),
        };
        if is_negated {
            return Ok(Condition::Not(Box::new(condition)));
        }
        Ok(condition)
    }

    /// Parses IN, BETWEEN or LIKE, if one of them comes next.
    fn named_test(&mut self) -> Result<Option<Test>, SyntaxError> {
        if self.take("IN") {
            return Ok(Some(Test::In(self.arguments()?)));
        }
        if self.take("BETWEEN") {
            let low = self.operand()?;
            self.expect("AND")?;
            return Ok(Some(Test::Between(low, self.operand()?)));
        }
        if self.take("LIKE") {
            return Ok(Some(Test::Like(self.pattern()?)));
        }
        Ok(None)
    }

    fn comparison(&mut self) -> Result<Test, SyntaxError> {
        let start = self.start();
        let Some((_, comparison)) = COMPARISONS.iter().find(|(symbol, _)| self.is_at(symbol))
        else {
            if ["AND", "OR", ")", ""].iter().any(|next| self.is_at(next)) {
                return Ok(Test::IsTrue);
            }
            return Err(self.unexpected("a comparison such as =, IN, LIKE or IS NULL"));
        };
        self.next += 1;
        let other = self.operand()?;
        if matches!(other, Operand::Constant(Value::Null)) {
            let problem = "a comparison with NULL is never true; write IS NULL or IS NOT NULL";
            return Err(self.error(start, problem));
        }
        Ok(Test::Compare(*comparison, other))
    }

    fn pattern(&mut self) -> Result<Regex, SyntaxError> {
        let start = self.start();
        let pattern = self.expect_text("a pattern in single quotes")?;
        self.pattern_characters += pattern.chars().count();
        if self.pattern_characters > MAX_PATTERN_CHARACTERS {
            let problem = format!(
                "the patterns of a condition may have at most {MAX_PATTERN_CHARACTERS} characters \
                 together"
            );
            return Err(self.error(start, problem));
        }
        let escape = self.escape_character()?;
        let Some(regex) = like_to_regex(&pattern, escape) else {
            return Err(self.error(start, "the pattern ends with its escape character"));
        };
        let mut builder = RegexBuilder::new(&regex);
        builder.dot_matches_new_line(true);
        builder.dfa_size_limit(PATTERN_CACHE_BYTES);
        let built = builder.build();
        built.map_err(|error| self.error(start, format!("the pattern cannot be used: {error}")))
    }

    fn escape_character(&mut self) -> Result<Option<char>, SyntaxError> {
        if !self.take("ESCAPE") {
            return Ok(None);
        }
        let start = self.start();
        let text = self.expect_text("one character in single quotes")?;
        match text.parse::<char>() {
            Ok(escape) => Ok(Some(escape)),
            Err(_) => Err(self.error(start, "ESCAPE takes exactly one character")),
        }
    }
}

/// `None` if the pattern ends with its escape character.
fn like_to_regex(pattern: &str, escape: Option<char>) -> Option<String> {
    let literal = |character: char| regex::escape(character.encode_utf8(&mut [0; 4]));
    let mut regex = String::from("^");
    let mut characters = pattern.chars();
    while let Some(character) = characters.next() {
        match character {
            _ if Some(character) == escape => regex.push_str(&literal(characters.next()?)),
            '%' => regex.push_str(".*"),
            '_' => regex.push('.'),
            _ => regex.push_str(&literal(character)),
        }
    }
    regex.push('$');
    Some(regex)
}
