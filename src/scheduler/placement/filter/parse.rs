//! A recursive descent parser for expressions. It accepts the operators of C and their names in words.

use std::str::FromStr;

use super::literal::Literal;
use super::values::parse_number_with_any_unit;
use super::{Comparison, Expression, Filter, Identifier};
use crate::facts::{Field, GpuRequest};

/// Limits that bound the time and the stack that parsing needs.
const EXPRESSION_LENGTH_MAX: usize = 512;
const NESTING_DEPTH_MAX: usize = 32;

/// Reserved words.
const KEYWORDS: [&str; 4] = ["and", "or", "not", "in"];

/// What is wrong with an expression, and where.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}\n    {text}\n    {caret:>width$}", caret = '^', width = .position + 1)]
pub struct FilterError {
    message: String,
    text: String,
    /// The position, in characters.
    position: usize,
}

impl FilterError {
    /// Creates an error at `position` in `text`.
    #[must_use]
    pub fn new(text: &str, position: usize, message: impl Into<String>) -> Self {
        // Escapes are longer than what they replace, so the marker has to move with them.
        let escape =
            |char: char| if "\"'\\".contains(char) { char.to_string() } else { char.escape_debug().to_string() };
        let position = text.chars().take(position).map(|char| escape(char).chars().count()).sum();
        Self { message: message.into(), text: text.chars().map(escape).collect(), position }
    }

    /// The message without the quoted expression.
    #[must_use]
    pub fn message(&self) -> &str {
        &self.message
    }
}

#[derive(Clone, Debug, PartialEq)]
enum Token {
    Word(String),
    /// Quoted text, which is always a value.
    Quoted(String),
    Operator(&'static str),
}

/// Longer operators come first.
const OPERATORS: [&str; 16] = ["&&", "||", "==", "!=", "<=", ">=", "=~", "!~", "<", ">", "=", "!", "&", "|", "(", ")"];
const COMMA: &str = ",";

/// Whether an unquoted word may contain this character.
pub(super) fn is_word_char(char: char) -> bool {
    char.is_alphanumeric() || "_.-+*?%:/@".contains(char)
}

pub(super) fn is_keyword(word: &str) -> bool {
    KEYWORDS.iter().any(|keyword| keyword.eq_ignore_ascii_case(word))
}

impl FromStr for Filter {
    type Err = FilterError;

    fn from_str(text: &str) -> Result<Self, FilterError> {
        let (filter, first_value_error) = Self::parse_lenient(text)?;
        first_value_error.map_or(Ok(filter), Err)
    }
}

impl Filter {
    /// Parses `text`, failing only on syntax errors. The first invalid value is returned alongside the filter, so that a
    /// settings file with one bad pool still loads.
    pub fn parse_lenient(text: &str) -> Result<(Self, Option<FilterError>), FilterError> {
        if text.chars().count() > EXPRESSION_LENGTH_MAX {
            let prefix: String = text.chars().take(20).collect();
            return Err(FilterError::new(
                &(prefix + "…"),
                0,
                format!("the expression is longer than {EXPRESSION_LENGTH_MAX} characters"),
            ));
        }

        let mut parser = Parser { text, tokens: tokenize(text)?, position: 0, first_value_error: None };
        let expression = parser.parse_or(0)?;
        match parser.tokens.get(parser.position) {
            None => Ok((Self { expression, text: text.to_owned() }, parser.first_value_error)),
            Some(_) => Err(parser.error_at_current_token("expected && or ||")),
        }
    }
}

fn tokenize(text: &str) -> Result<Vec<(usize, Token)>, FilterError> {
    let chars: Vec<char> = text.chars().collect();
    let mut tokens = Vec::new();
    let mut index = 0;
    while index < chars.len() {
        let start = index;
        match chars[index] {
            char if char.is_whitespace() => index += 1,
            quote @ ('"' | '\'') => {
                let mut word = String::new();
                index += 1;
                while chars.get(index).is_some_and(|char| *char != quote) {
                    if chars[index] == '\\' && index + 1 < chars.len() {
                        index += 1;
                    }
                    word.push(chars[index]);
                    index += 1;
                }
                if index == chars.len() {
                    return Err(FilterError::new(text, start, "unclosed quote"));
                }

                index += 1;
                tokens.push((start, Token::Quoted(word)));
            }
            // Brackets belong to the word with all that they contain, such as the comma in `node[1,3]`.
            char if is_word_char(char) || char == '[' => {
                while chars.get(index).is_some_and(|char| is_word_char(*char) || *char == '[') {
                    if chars[index] == '[' {
                        let closing_bracket_offset =
                            chars[index..].iter().take_while(|char| !char.is_control()).position(|char| *char == ']');
                        index += closing_bracket_offset.ok_or_else(|| FilterError::new(text, index, "unclosed '['"))?;
                    }
                    index += 1;
                }
                tokens.push((start, Token::Word(chars[start..index].iter().collect())));
            }
            _ => {
                let matches_at_start = |operator: &&&str| {
                    operator.chars().zip(&chars[start..]).filter(|(a, b)| a == *b).count() == operator.len()
                };
                let Some(operator) = OPERATORS.iter().chain([&COMMA]).find(matches_at_start) else {
                    return Err(FilterError::new(text, start, "unexpected character"));
                };
                index += operator.len();
                tokens.push((start, Token::Operator(operator)));
            }
        }
    }
    Ok(tokens)
}

struct Parser<'a> {
    text: &'a str,
    tokens: Vec<(usize, Token)>,
    position: usize,
    /// The first value that does not suit its field.
    first_value_error: Option<FilterError>,
}

impl Parser<'_> {
    fn error_at_current_token(&self, message: impl Into<String>) -> FilterError {
        let end = self.text.chars().count();
        FilterError::new(self.text, self.tokens.get(self.position).map_or(end, |(position, _)| *position), message)
    }

    /// Consumes the next token if it is one of `expected`.
    fn consume_token_if(&mut self, expected: &[&str]) -> bool {
        let is_match = match self.tokens.get(self.position) {
            Some((_, Token::Operator(operator))) => expected.contains(operator),
            Some((_, Token::Word(word))) => is_keyword(word) && expected.contains(&word.to_ascii_lowercase().as_str()),
            Some((_, Token::Quoted(_))) | None => false,
        };
        if is_match {
            self.position += 1;
        }
        is_match
    }

    fn parse_or(&mut self, depth: usize) -> Result<Expression, FilterError> {
        let mut parts = vec![self.parse_and(depth)?];
        while self.consume_token_if(&["||", "|", "or"]) {
            parts.push(self.parse_and(depth)?);
        }
        Ok(join_if_multiple(parts, Expression::Any))
    }

    fn parse_and(&mut self, depth: usize) -> Result<Expression, FilterError> {
        let mut parts = vec![self.parse_condition(depth)?];
        while self.consume_token_if(&["&&", "&", "and"]) {
            parts.push(self.parse_condition(depth)?);
        }
        Ok(join_if_multiple(parts, Expression::All))
    }

    fn parse_condition(&mut self, depth: usize) -> Result<Expression, FilterError> {
        if depth >= NESTING_DEPTH_MAX {
            return Err(self.error_at_current_token(format!(
                "the expression is nested more than {NESTING_DEPTH_MAX} levels deep"
            )));
        }

        if self.consume_token_if(&["!", "not"]) {
            return Ok(Expression::Not(Box::new(self.parse_condition(depth + 1)?)));
        }
        if self.consume_token_if(&["("]) {
            let inner_expression = self.parse_or(depth + 1)?;
            return if self.consume_token_if(&[")"]) {
                Ok(inner_expression)
            } else {
                Err(self.error_at_current_token("expected ')'"))
            };
        }

        let Some((position, Token::Word(word))) = self.tokens.get(self.position).cloned() else {
            return Err(self.error_at_current_token("expected a field name (see 'peermon query --fields help')"));
        };
        if is_keyword(&word) {
            return Err(self.error_at_current_token(format!("expected a condition before '{word}'")));
        }
        self.position += 1;

        let function_name = word.to_ascii_lowercase();
        if ["has", "gpu"].contains(&function_name.as_str()) && self.consume_token_if(&["("]) {
            let (start, argument) = self.parse_multiword_value(|_| function_name == "gpu")?;
            if !self.consume_token_if(&[")"]) {
                return Err(self.error_at_current_token("expected ')'"));
            }
            if function_name == "has" {
                return Ok(Expression::Has(parse_name(&argument, start)));
            }
            // An invalid request is recorded as an error, and becomes an empty `||`, which matches no host.
            return Ok(argument.parse::<GpuRequest>().map(Expression::Gpus).unwrap_or_else(|error| {
                self.record_value_error(start, &error);
                Expression::Any(Vec::new())
            }));
        }

        let name = parse_name(&word, position);
        if self.consume_token_if(&["in"]) {
            let list = self.parse_list(&name)?;
            return Ok(Expression::In(name, list));
        }
        let operators = Comparison::OPERATORS.iter().chain([&(Comparison::Equal, "=")]);
        for (comparison, operator) in operators {
            if self.consume_token_if(&[operator]) {
                let value = self.parse_value(&name, *comparison)?;
                return Ok(Expression::Compare(name, *comparison, value));
            }
        }
        Ok(Expression::Truthy(name))
    }

    fn parse_list(&mut self, name: &Identifier) -> Result<Vec<Literal>, FilterError> {
        if !self.consume_token_if(&["("]) {
            return Err(self.error_at_current_token("expected a list such as (a, b)"));
        }
        let mut literals = vec![self.parse_value(name, Comparison::Equal)?];
        while self.consume_token_if(&[COMMA]) {
            literals.push(self.parse_value(name, Comparison::Equal)?);
        }
        if self.consume_token_if(&[")"]) { Ok(literals) } else { Err(self.error_at_current_token("expected ')'")) }
    }

    fn parse_value(&mut self, name: &Identifier, comparison: Comparison) -> Result<Literal, FilterError> {
        let (start, text) = self.parse_multiword_value(|words| parse_number_with_any_unit(words).is_some())?;
        Ok(Literal::parse(name, comparison, &text).unwrap_or_else(|error| {
            self.record_value_error(start, &error);
            Literal::from_unvalidated_text(&text)
        }))
    }

    /// Consumes a quoted string, or the longest run of words that forms one value, as in `32 GiB`. Returns it with its
    /// position.
    fn parse_multiword_value(&mut self, is_one_value: impl Fn(&str) -> bool) -> Result<(usize, String), FilterError> {
        let Some((start, Token::Word(first) | Token::Quoted(first))) = self.tokens.get(self.position).cloned() else {
            return Err(self.error_at_current_token("expected a value, such as 24G or \"B12\""));
        };

        let words = self.tokens[self.position..].iter().map_while(|(_, token)| match token {
            Token::Word(word) => Some(word.as_str()),
            Token::Quoted(_) | Token::Operator(_) => None,
        });
        let words: Vec<&str> = words.collect();

        let mut candidate_values = (2..=words.len()).rev().map(|count| (count, words[..count].join(" ")));
        let (count, text) = candidate_values.find(|(_, text)| is_one_value(text)).unwrap_or((1, first));
        self.position += count;
        Ok((start, text))
    }

    fn record_value_error(&mut self, start: usize, error: &impl ToString) {
        self.first_value_error.get_or_insert_with(|| FilterError::new(self.text, start, error.to_string()));
    }
}

fn join_if_multiple(mut parts: Vec<Expression>, join: fn(Vec<Expression>) -> Expression) -> Expression {
    if parts.len() == 1 { parts.remove(0) } else { join(parts) }
}

/// Decides what a name refers to, ignoring the case of prefixes and fields. A field that is typed with capitals keeps
/// its spelling, because a label with exactly that key takes precedence. An unknown word may be a label, which only the
/// host table can show, so it keeps its `position` for a later error message.
pub(super) fn parse_name(word: &str, position: usize) -> Identifier {
    for (prefix, constructor) in [
        ("label.", Identifier::Label as fn(String) -> Identifier),
        ("fact.", Identifier::Fact),
        ("free.", Identifier::FreeSpace),
    ] {
        if let Some((_, key)) =
            word.split_at_checked(prefix.len()).filter(|(start, _)| start.eq_ignore_ascii_case(prefix))
        {
            return constructor(key.to_owned());
        }
    }

    match word.to_ascii_lowercase().parse::<Field>() {
        Ok(field) if word.contains(char::is_uppercase) => Identifier::CapitalisedField(word.to_owned(), field),
        Ok(field) => Identifier::Field(field),
        Err(_) => Identifier::BareWord(word.to_owned(), position),
    }
}
