//! The expression language of `--where` and pools.
//!
//! ```text
//! gpus_free >= 2 && !console && (room == "B12" || memory_total > 256G)
//! ```
//!
//! The logic has three values, as in SQL: a comparison with a value that the host does not report is unknown, and so is its negation.
//! A host matches only if the whole expression is true.

mod literal;
mod parse;
mod sort;
#[cfg(test)]
mod tests;
mod values;

use std::fmt;

use self::literal::Literal;
use self::values::HostValue;
use crate::facts::{Field, GpuRequest, Gpus, Unit, gpu_inventory, memory_available, memory_total, processor};
use crate::model::HostView;

pub use parse::FilterError;
pub use sort::SortKey;

/// Fields that do not change while a host runs.
const STATIC_HOST_FIELDS: [&str; 10] = [
    "name",
    "address",
    "addresses",
    "port",
    "cores",
    memory_total::FIELD_NAME,
    "labels",
    processor::MODEL_FIELD_NAME,
    processor::ARCH_FIELD_NAME,
    processor::MAX_MHZ_FIELD_NAME,
];

/// A parsed expression.
#[derive(Clone, Debug, PartialEq)]
pub struct Filter {
    expression: Expression,
    /// The source text.
    text: String,
}

/// A node of the syntax tree.
#[derive(Clone, Debug, PartialEq)]
enum Expression {
    /// A conjunction.
    All(Vec<Expression>),
    /// A disjunction.
    Any(Vec<Expression>),
    Not(Box<Expression>),
    /// A name on its own; see [`HostValue::is_truthy`].
    Truthy(Identifier),
    /// The value is known.
    Has(Identifier),
    Compare(Identifier, Comparison, Literal),
    In(Identifier, Vec<Literal>),
    /// The host has free GPUs for this request.
    Gpus(GpuRequest),
}

/// The left side of a comparison.
#[derive(Clone, Debug)]
enum Identifier {
    Field(Field),
    /// A field name typed with capitals. A label with exactly that key takes precedence.
    CapitalisedField(String, Field),
    /// A custom fact from `facts.d`.
    Fact(String),
    /// The free space in a directory of `[sense] paths`.
    FreeSpace(String),
    Label(String),
    /// A word that is not a field and may be a label, with its position in the text.
    BareWord(String, usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Comparison {
    Equal,
    NotEqual,
    Less,
    AtMost,
    Greater,
    AtLeast,
    MatchesPattern,
    DoesNotMatchPattern,
}

impl PartialEq for Identifier {
    /// Ignores the position in the text.
    fn eq(&self, other: &Self) -> bool {
        self.to_string() == other.to_string()
    }
}

impl Filter {
    /// The filter for `--gpu`.
    #[must_use]
    pub fn for_gpus(request: GpuRequest) -> Self {
        Self { text: format!("gpu({request})"), expression: Expression::Gpus(request) }
    }

    /// Returns the source text.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Whether `host` matches; `None` if that depends on an unknown value.
    #[must_use]
    pub fn evaluate(&self, host: &HostView) -> Option<bool> {
        self.expression.evaluate(host)
    }

    /// Whether `host` could match once it is idle. Only its name, labels, CPUs and total memory can rule that out.
    #[must_use]
    pub fn could_match_when_idle(&self, host: &HostView) -> bool {
        self.expression.could_evaluate_to(true, host)
    }

    /// Whether only unavailable hosts can match, as with `state == drained`.
    #[must_use]
    pub fn matches_only_unavailable_hosts(&self) -> bool {
        self.expression.matches_only_unavailable_hosts()
    }

    /// The first condition that `host` fails, with the host's value. Empty if the host matches.
    #[must_use]
    pub fn explain_mismatch(&self, host: &HostView) -> String {
        self.expression.failing_condition(host).map_or_default(|part| {
            match (part.actual_value(host), part.evaluate(host)) {
                (Some(value), _) => format!("{} (actual: {value})", part.to_display_string()),
                (None, None) => format!("{} (not reported)", part.to_display_string()),
                (None, Some(_)) => part.to_display_string(),
            }
        })
    }

    /// One sentence for each required condition that some of the available `hosts` fail.
    #[must_use]
    pub fn mismatch_summaries(&self, hosts: &[&HostView]) -> Vec<String> {
        let parts = if let Expression::All(parts) = &self.expression {
            &parts[..]
        } else {
            std::slice::from_ref(&self.expression)
        };
        parts.iter().filter_map(|part| part.mismatch_summary(hosts)).collect()
    }

    /// Whether the expression reads the field with this full name.
    #[must_use]
    pub fn uses_field(&self, field: &str) -> bool {
        let mut is_field_used = false;
        self.expression.visit_names(&mut |name| is_field_used |= name.is_field(field));
        is_field_used
    }

    /// Whether the expression asks for a size, a label or another lasting property of a host, apart from its name.
    #[must_use]
    pub fn needs_host_properties(&self) -> bool {
        let mut is_needed = self.uses_field(memory_available::FIELD_NAME);
        self.expression.visit_names(&mut |name| is_needed |= name.is_static_field() && !name.is_field("name"));
        is_needed
    }

    /// The first name that is neither a field nor a label of any of `hosts`, and its position.
    #[must_use]
    pub fn first_unknown_name(&self, hosts: &[HostView]) -> Option<(&str, usize)> {
        let mut unknown_names = Vec::new();
        self.expression.visit_names(&mut |name| {
            if let Identifier::BareWord(word, position) = name
                && !hosts.iter().any(|host| host.labels.iter().any(|label| label.key().eq_ignore_ascii_case(word)))
            {
                unknown_names.push((word.as_str(), *position));
            }
        });
        unknown_names.into_iter().next()
    }
}

impl Expression {
    /// A sentence about how many of the available `hosts` meet this condition, or `None` if all do.
    fn mismatch_summary(&self, hosts: &[&HostView]) -> Option<String> {
        if hosts.is_empty() {
            return None;
        }

        let (singular, plural, requirement_text) = match self {
            Self::Gpus(request) => {
                let installed_gpus = gpu_inventory(hosts.iter().copied());
                if installed_gpus.is_empty() {
                    return Some("no available host reports a GPU".to_owned());
                }
                let same_host_note = if request.count > 1 { " (all must be on one host)" } else { "" };
                let text =
                    format!("free GPUs for the request '{request}'{same_host_note}; installed: {installed_gpus}");
                ("has", "have", text)
            }
            _ => ("matches", "match", self.to_display_string()),
        };

        let count = |result: Option<bool>| hosts.iter().filter(|host| self.evaluate(host) == result).count();
        let subject = match (count(Some(true)), hosts.len()) {
            (matching, total) if matching == total => return None,
            (_, 1) => format!("the only available host does not {plural}"),
            (0, total) => format!("none of the {total} available hosts {singular}"),
            (1, total) => format!("1 of the {total} available hosts {singular}"),
            (matching, total) => format!("{matching} of the {total} available hosts {plural}"),
        };

        Some(match count(None) {
            0 => format!("{subject} {requirement_text}"),
            unknown => format!("{subject} {requirement_text} (not reported by {unknown})"),
        })
    }

    /// Whether this could ever evaluate to `wanted_result` on `host`. Returns true if that is uncertain.
    fn could_evaluate_to(&self, wanted_result: bool, host: &HostView) -> bool {
        match self {
            // A true `&&` and a false `||` need every part to have that result. In the other two cases, one part is
            // enough.
            Self::All(parts) | Self::Any(parts) if matches!(self, Self::All(_)) == wanted_result => {
                parts.iter().all(|part| part.could_evaluate_to(wanted_result, host))
            }
            Self::All(parts) | Self::Any(parts) => parts.iter().any(|part| part.could_evaluate_to(wanted_result, host)),
            Self::Not(part) => part.could_evaluate_to(!wanted_result, host),
            // The available memory can rise at most to the host's total.
            Self::Compare(name, comparison @ (Comparison::Greater | Comparison::AtLeast), literal)
                if wanted_result && name.is_field(memory_available::FIELD_NAME) =>
            {
                let total = |mib: u32| HostValue::Number((u64::from(mib) << 20) as f64, Unit::Bytes);
                host.memory_total_mib.is_none_or(|mib| total(mib).compare(*comparison, literal) == Some(true))
            }
            // Only a known value that never changes can rule the result out.
            Self::Truthy(name) | Self::Has(name) | Self::Compare(name, ..) | Self::In(name, _) => {
                !name.is_static_field()
                    || name.resolve(host) == HostValue::Unknown
                    || self.evaluate(host) == Some(wanted_result)
            }
            Self::Gpus(_) => true,
        }
    }

    fn matches_only_unavailable_hosts(&self) -> bool {
        match self {
            Self::All(parts) => parts.iter().any(Self::matches_only_unavailable_hosts),
            Self::Any(parts) => parts.iter().all(Self::matches_only_unavailable_hosts),
            Self::Compare(name, Comparison::Equal, literal) => name.is_field("state") && literal.is_unavailable_state(),
            Self::In(name, literals) => name.is_field("state") && literals.iter().all(Literal::is_unavailable_state),
            Self::Truthy(name) => name.is_field("drained") || name.is_field("collector"),
            Self::Not(_) | Self::Has(_) | Self::Compare(..) | Self::Gpus(_) => false,
        }
    }

    /// The expression without its outer parentheses.
    fn to_display_string(&self) -> String {
        let text = self.to_string();
        text.strip_circumfix('(', ')').unwrap_or(&text).to_owned()
    }

    fn evaluate(&self, host: &HostView) -> Option<bool> {
        match self {
            Self::All(parts) => all_true(parts.iter().map(|part| part.evaluate(host))),
            Self::Any(parts) => any_true(parts.iter().map(|part| part.evaluate(host))),
            Self::Not(part) => part.evaluate(host).map(|is_true| !is_true),
            Self::Truthy(name) => name.resolve(host).is_truthy(),
            Self::Has(name) => Some(name.resolve(host).is_known()),
            Self::Compare(name, comparison, literal) => name.resolve(host).compare(*comparison, literal),
            Self::In(name, literals) => {
                let host_value = name.resolve(host);
                any_true(literals.iter().map(|literal| host_value.compare(Comparison::Equal, literal)))
            }
            Self::Gpus(request) => request.is_satisfiable_on(host),
        }
    }

    /// The innermost condition that alone prevents a match.
    fn failing_condition(&self, host: &HostView) -> Option<&Self> {
        if self.evaluate(host) == Some(true) {
            return None;
        }
        match self {
            Self::All(parts) => parts.iter().find_map(|part| part.failing_condition(host)),
            _ => Some(self),
        }
    }

    /// The host's value, if this condition tests a single one.
    fn actual_value(&self, host: &HostView) -> Option<String> {
        match self {
            Self::Compare(name, ..) | Self::In(name, _) | Self::Truthy(name) => name.resolve(host).to_display_string(),
            Self::Not(part) => part.actual_value(host),
            Self::Gpus(_) => Gpus::from_host(host).map(|gpus| match gpu_inventory([host]) {
                _ if gpus.list.is_empty() && gpus.trouble.is_none() => "no GPUs".to_owned(),
                models if models.is_empty() => gpus.summary(),
                models => format!("{models}; {}", gpus.summary()),
            }),
            Self::All(_) | Self::Any(_) | Self::Has(_) => None,
        }
    }

    fn visit_names<'a>(&'a self, visit: &mut impl FnMut(&'a Identifier)) {
        match self {
            Self::All(parts) | Self::Any(parts) => parts.iter().for_each(|part| part.visit_names(visit)),
            Self::Not(part) => part.visit_names(visit),
            Self::Truthy(name) | Self::Has(name) | Self::Compare(name, ..) | Self::In(name, _) => visit(name),
            Self::Gpus(_) => {}
        }
    }
}

/// Three-valued OR: true if a part is true, and otherwise unknown if a part is unknown.
fn any_true(parts: impl Iterator<Item = Option<bool>>) -> Option<bool> {
    let mut result = Some(false);
    for part in parts {
        match part {
            Some(true) => return part,
            Some(false) => {}
            None => result = None,
        }
    }
    result
}

/// Three-valued AND: false if a part is false, and otherwise unknown if a part is unknown.
fn all_true(parts: impl Iterator<Item = Option<bool>>) -> Option<bool> {
    let is_any_false = any_true(parts.map(|part| part.map(|is_true| !is_true)))?;
    Some(!is_any_false)
}

impl Identifier {
    fn field(&self) -> Option<&Field> {
        match self {
            Self::Field(field) | Self::CapitalisedField(_, field) => Some(field),
            Self::Fact(_) | Self::FreeSpace(_) | Self::Label(_) | Self::BareWord(..) => None,
        }
    }

    fn is_field(&self, name: &str) -> bool {
        self.field().is_some_and(|field| field.name == name)
    }

    fn is_static_field(&self) -> bool {
        matches!(self, Self::Label(_) | Self::BareWord(..)) || STATIC_HOST_FIELDS.iter().any(|name| self.is_field(name))
    }

    fn resolve(&self, host: &HostView) -> HostValue {
        match self {
            Self::CapitalisedField(key, _) if host.labels.iter().any(|label| label.key() == key) => {
                HostValue::from_label(key, host)
            }
            Self::Field(field) | Self::CapitalisedField(_, field) => HostValue::from_field(field, host),
            Self::Label(key) | Self::BareWord(key, _) => HostValue::from_label(key, host),
            Self::Fact(key) => HostValue::from_fact(key, host),
            Self::FreeSpace(name) => HostValue::from_free_space(name, host),
        }
    }
}

impl fmt::Display for Identifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Field(field) => f.write_str(field.name),
            Self::Label(key) => write!(f, "label.{key}"),
            Self::Fact(key) => write!(f, "fact.{key}"),
            Self::FreeSpace(name) => write!(f, "free.{name}"),
            Self::BareWord(word, _) | Self::CapitalisedField(word, _) => f.write_str(word),
        }
    }
}

impl Comparison {
    /// The operators of C, plus `=~` for glob matching.
    const OPERATORS: [(Self, &str); 8] = [
        (Self::Equal, "=="),
        (Self::NotEqual, "!="),
        (Self::AtMost, "<="),
        (Self::AtLeast, ">="),
        (Self::Less, "<"),
        (Self::Greater, ">"),
        (Self::MatchesPattern, "=~"),
        (Self::DoesNotMatchPattern, "!~"),
    ];

    fn is_ordering(self) -> bool {
        matches!(self, Self::Less | Self::AtMost | Self::Greater | Self::AtLeast)
    }
}

impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let operator =
            Self::OPERATORS.iter().find(|(comparison, _)| comparison == self).map_or("", |(_, operator)| operator);
        f.write_str(operator)
    }
}

/// The fully parenthesised form.
impl fmt::Display for Filter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.expression.fmt(f)
    }
}

impl fmt::Display for Expression {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let write_joined = |f: &mut fmt::Formatter<'_>, parts: &[Self], operator: &str| {
            let parts: Vec<String> = parts.iter().map(ToString::to_string).collect();
            write!(f, "({})", parts.join(operator))
        };

        match self {
            Self::All(parts) => write_joined(f, parts, " && "),
            Self::Any(parts) => write_joined(f, parts, " || "),
            Self::Not(part) => write!(f, "!{part}"),
            Self::Truthy(name) => name.fmt(f),
            Self::Has(name) => write!(f, "has({name})"),
            Self::Compare(name, comparison, literal) => write!(f, "({name} {comparison} {literal})"),
            Self::In(name, literals) => {
                let literals: Vec<String> = literals.iter().map(ToString::to_string).collect();
                write!(f, "({name} in ({}))", literals.join(", "))
            }
            Self::Gpus(request) => write!(f, "gpu({request})"),
        }
    }
}
