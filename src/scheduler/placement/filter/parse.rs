//! A recursive descent parser for expressions. It accepts the operators of C and their names in words.

use std::str::FromStr;

use super::literal::Literal;
use super::values::magnitude;
use super::{Comparison, Expression, Filter, Name};
use crate::facts::{Field, GpuWish};

/// Limits that bound the time and the stack that parsing needs.
const LENGTH_MAX: usize = 512;
const DEPTH_MAX: usize = 32;

/// Reserved words.
const KEYWORDS: [&str; 4] = ["and", "or", "not", "in"];

/// What is wrong with an expression, and where.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{what}\n    {text}\n    {caret:>width$}", caret = '^', width = .place + 1)]
pub struct FilterError {
    what: String,
    text: String,
    /// The position, in characters.
    place: usize,
}

impl FilterError {
    /// Creates an error at `place` in `text`.
    #[must_use]
    pub fn at(text: &str, place: usize, what: impl Into<String>) -> Self {
        // Escapes are longer than what they replace, so the marker has to move with them.
        let shown =
            |char: char| if "\"'\\".contains(char) { char.to_string() } else { char.escape_debug().to_string() };
        let place = text.chars().take(place).map(|char| shown(char).chars().count()).sum();
        Self { what: what.into(), text: text.chars().map(shown).collect(), place }
    }

    /// The message without the quoted expression.
    #[must_use]
    pub fn message(&self) -> &str {
        &self.what
    }
}

#[derive(Clone, Debug, PartialEq)]
enum Token {
    Word(String),
    /// Quoted text, which is always a value.
    Quoted(String),
    Sign(&'static str),
}

/// Longer operators come first.
const SIGNS: [&str; 16] = ["&&", "||", "==", "!=", "<=", ">=", "=~", "!~", "<", ">", "=", "!", "&", "|", "(", ")"];
const COMMA: &str = ",";

/// Whether an unquoted word may contain this character.
pub(super) fn is_in_word(char: char) -> bool {
    char.is_alphanumeric() || "_.-+*?%:/@".contains(char)
}

pub(super) fn is_keyword(word: &str) -> bool {
    KEYWORDS.iter().any(|keyword| keyword.eq_ignore_ascii_case(word))
}

impl FromStr for Filter {
    type Err = FilterError;

    fn from_str(text: &str) -> Result<Self, FilterError> {
        let (filter, invalid) = Self::parse_lenient(text)?;
        invalid.map_or(Ok(filter), Err)
    }
}

impl Filter {
    /// Parses `text`, failing only on syntax errors. The first invalid value is returned alongside the filter, so that a
    /// settings file with one bad pool still loads.
    pub fn parse_lenient(text: &str) -> Result<(Self, Option<FilterError>), FilterError> {
        if text.chars().count() > LENGTH_MAX {
            let short: String = text.chars().take(20).collect();
            return Err(FilterError::at(
                &(short + "…"),
                0,
                format!("the expression is longer than {LENGTH_MAX} characters"),
            ));
        }
        let mut parser = Parser { text, tokens: tokens(text)?, place: 0, invalid: None };
        let expression = parser.any(0)?;
        match parser.tokens.get(parser.place) {
            None => Ok((Self { expression, text: text.to_owned() }, parser.invalid)),
            Some(_) => Err(parser.wrong("expected && or ||")),
        }
    }
}

fn tokens(text: &str) -> Result<Vec<(usize, Token)>, FilterError> {
    let letters: Vec<char> = text.chars().collect();
    let (mut tokens, mut at) = (Vec::new(), 0);
    while at < letters.len() {
        let begin = at;
        match letters[at] {
            char if char.is_whitespace() => at += 1,
            quote @ ('"' | '\'') => {
                let mut word = String::new();
                at += 1;
                while letters.get(at).is_some_and(|char| *char != quote) {
                    at += usize::from(letters[at] == '\\' && at + 1 < letters.len());
                    word.push(letters[at]);
                    at += 1;
                }
                if at == letters.len() {
                    return Err(FilterError::at(text, begin, "unclosed quote"));
                }
                at += 1;
                tokens.push((begin, Token::Quoted(word)));
            }
            char if is_in_word(char) || char == '[' => {
                while letters.get(at).is_some_and(|char| is_in_word(*char) || *char == '[') {
                    if letters[at] == '[' {
                        let inside =
                            letters[at..].iter().take_while(|char| !char.is_control()).position(|char| *char == ']');
                        at += inside.ok_or_else(|| FilterError::at(text, at, "unclosed '['"))?;
                    }
                    at += 1;
                }
                tokens.push((begin, Token::Word(letters[begin..at].iter().collect())));
            }
            _ => {
                let is_here =
                    |sign: &&&str| sign.chars().zip(&letters[begin..]).filter(|(a, b)| a == *b).count() == sign.len();
                let Some(sign) = SIGNS.iter().chain([&COMMA]).find(is_here) else {
                    return Err(FilterError::at(text, begin, "unexpected character"));
                };
                at += sign.len();
                tokens.push((begin, Token::Sign(sign)));
            }
        }
    }
    Ok(tokens)
}

struct Parser<'a> {
    text: &'a str,
    tokens: Vec<(usize, Token)>,
    place: usize,
    /// The first value that does not suit its field.
    invalid: Option<FilterError>,
}

impl Parser<'_> {
    fn wrong(&self, what: impl Into<String>) -> FilterError {
        let end = self.text.chars().count();
        FilterError::at(self.text, self.tokens.get(self.place).map_or(end, |(place, _)| *place), what)
    }

    /// Consumes the next token if it is one of `wanted`.
    fn takes(&mut self, wanted: &[&str]) -> bool {
        let is_it = match self.tokens.get(self.place) {
            Some((_, Token::Sign(sign))) => wanted.contains(sign),
            Some((_, Token::Word(word))) => is_keyword(word) && wanted.contains(&word.to_ascii_lowercase().as_str()),
            Some((_, Token::Quoted(_))) | None => false,
        };
        self.place += usize::from(is_it);
        is_it
    }

    fn any(&mut self, depth: usize) -> Result<Expression, FilterError> {
        let mut parts = vec![self.all(depth)?];
        while self.takes(&["||", "|", "or"]) {
            parts.push(self.all(depth)?);
        }
        Ok(one_or(parts, Expression::Any))
    }

    fn all(&mut self, depth: usize) -> Result<Expression, FilterError> {
        let mut parts = vec![self.part(depth)?];
        while self.takes(&["&&", "&", "and"]) {
            parts.push(self.part(depth)?);
        }
        Ok(one_or(parts, Expression::All))
    }

    fn part(&mut self, depth: usize) -> Result<Expression, FilterError> {
        if depth >= DEPTH_MAX {
            return Err(self.wrong(format!("the expression is nested more than {DEPTH_MAX} levels deep")));
        }
        if self.takes(&["!", "not"]) {
            return Ok(Expression::Not(Box::new(self.part(depth + 1)?)));
        }
        if self.takes(&["("]) {
            let inner = self.any(depth + 1)?;
            return if self.takes(&[")"]) { Ok(inner) } else { Err(self.wrong("expected ')'")) };
        }
        let Some((place, Token::Word(word))) = self.tokens.get(self.place).cloned() else {
            return Err(self.wrong("expected a field name (see 'peermon query --fields help')"));
        };
        if is_keyword(&word) {
            return Err(self.wrong(format!("expected a condition before '{word}'")));
        }
        self.place += 1;
        let function = word.to_ascii_lowercase();
        if ["has", "gpu"].contains(&function.as_str()) && self.takes(&["("]) {
            let (start, argument) = self.phrase(|_| function == "gpu")?;
            if !self.takes(&[")"]) {
                return Err(self.wrong("expected ')'"));
            }
            if function == "has" {
                return Ok(Expression::Has(name(&argument, start)));
            }
            return Ok(argument.parse::<GpuWish>().map(Expression::Gpus).unwrap_or_else(|error| {
                self.reject(start, &error);
                Expression::Any(Vec::new())
            }));
        }
        let name = name(&word, place);
        if self.takes(&["in"]) {
            let list = self.list(&name)?;
            return Ok(Expression::In(name, list));
        }
        let signs = Comparison::SIGNS.iter().chain([&(Comparison::Equal, "=")]);
        for (comparison, sign) in signs {
            if self.takes(&[sign]) {
                let value = self.value_for(&name, *comparison)?;
                return Ok(Expression::Compare(name, *comparison, value));
            }
        }
        Ok(Expression::Is(name))
    }

    fn list(&mut self, name: &Name) -> Result<Vec<Literal>, FilterError> {
        if !self.takes(&["("]) {
            return Err(self.wrong("expected a list such as (a, b)"));
        }
        let mut literals = vec![self.value_for(name, Comparison::Equal)?];
        while self.takes(&[COMMA]) {
            literals.push(self.value_for(name, Comparison::Equal)?);
        }
        if self.takes(&[")"]) { Ok(literals) } else { Err(self.wrong("expected ')'")) }
    }

    fn value_for(&mut self, name: &Name, comparison: Comparison) -> Result<Literal, FilterError> {
        let (start, text) = self.phrase(|words| magnitude(words).is_some())?;
        Ok(Literal::parse(name, comparison, &text).unwrap_or_else(|error| {
            self.reject(start, &error);
            Literal::unchecked(&text)
        }))
    }

    /// Consumes a quoted string, or the longest run of words that `belong_together`, as in `32 GiB`. Returns it with its position.
    fn phrase(&mut self, belong_together: impl Fn(&str) -> bool) -> Result<(usize, String), FilterError> {
        let Some((start, Token::Word(first) | Token::Quoted(first))) = self.tokens.get(self.place).cloned() else {
            return Err(self.wrong("expected a value, such as 24G or \"B12\""));
        };
        let words = self.tokens[self.place..].iter().map_while(|(_, token)| match token {
            Token::Word(word) => Some(word.as_str()),
            Token::Quoted(_) | Token::Sign(_) => None,
        });
        let words: Vec<&str> = words.collect();
        let mut runs = (2..=words.len()).rev().map(|count| (count, words[..count].join(" ")));
        let (count, text) = runs.find(|(_, text)| belong_together(text)).unwrap_or((1, first));
        self.place += count;
        Ok((start, text))
    }

    fn reject(&mut self, start: usize, error: &impl ToString) {
        self.invalid.get_or_insert_with(|| FilterError::at(self.text, start, error.to_string()));
    }
}

fn one_or(mut parts: Vec<Expression>, join: fn(Vec<Expression>) -> Expression) -> Expression {
    if parts.len() == 1 { parts.remove(0) } else { join(parts) }
}

pub(super) fn name(word: &str, place: usize) -> Name {
    for (prefix, make) in [("label.", Name::Label as fn(String) -> Name), ("fact.", Name::Fact), ("free.", Name::Free)]
    {
        if let Some((_, key)) =
            word.split_at_checked(prefix.len()).filter(|(start, _)| start.eq_ignore_ascii_case(prefix))
        {
            return make(key.to_owned());
        }
    }
    match word.to_ascii_lowercase().parse::<Field>() {
        Ok(field) if word.contains(char::is_uppercase) => Name::Capitalised(word.to_owned(), field),
        Ok(field) => Name::Field(field),
        Err(_) => Name::Bare(word.to_owned(), place),
    }
}
