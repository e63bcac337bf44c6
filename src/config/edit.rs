//! Edits one key of `peermon.toml`, preserving comments, order and white space.

use std::fmt;
use std::path::Path;
use std::str::FromStr;

use toml_edit::{Array, DocumentMut, Item, Table, Value};

use super::closest_match;
use super::file::FileSettings;
use super::lines::{FileWarning, toml_error};

/// The name of an existing setting, such as `gossip.interval`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SettingName {
    /// Empty for a top-level key.
    table: &'static str,
    key: &'static str,
}

impl SettingName {
    /// All settings.
    pub fn all() -> impl Iterator<Item = Self> {
        FileSettings::keys().map(|(table, key)| Self { table, key })
    }
}

impl fmt::Display for SettingName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.table {
            "" => f.write_str(self.key),
            table => write!(f, "{table}.{}", self.key),
        }
    }
}

/// No setting has that name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unknown setting '{input}'{note}")]
pub struct NoSuchSetting {
    input: String,
    /// A suggestion, in parentheses.
    note: String,
}

/// Tables whose keys the user chooses.
const USER_KEYED_TABLES: [&str; 3] = ["pool", "sense.checks", "sense.paths"];

impl FromStr for SettingName {
    type Err = NoSuchSetting;

    fn from_str(input: &str) -> Result<Self, NoSuchSetting> {
        if let Some(found) = Self::all().find(|name| name.to_string().eq_ignore_ascii_case(input)) {
            return Ok(found);
        }
        let names: Vec<String> = Self::all().map(|name| name.to_string()).collect();
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        // If the table is omitted, suggest a key of that name.
        let without_table = || Self::all().find(|name| name.key == input).map(|name| name.to_string());
        let suggestion = closest_match(input, &names).map(str::to_owned).or_else(without_table);
        let is_in_table = |table: &&&str| input.strip_prefix(**table).is_some_and(|rest| rest.starts_with('.'));
        let note = match (USER_KEYED_TABLES.iter().find(is_in_table), suggestion) {
            (Some(table), _) => {
                format!(": entries of [{table}] can only be changed by editing the file")
            }
            (None, Some(name)) => format!(" (did you mean '{name}'?)"),
            (None, None) => String::new(),
        };
        Err(NoSuchSetting { input: input.escape_debug().to_string(), note })
    }
}

/// The values of setting `name` in `text`, the contents of the file at `path`: the elements of a list, a single value,
/// or nothing.
pub fn get(path: &Path, text: &str, name: SettingName) -> Result<Vec<String>, FileWarning> {
    let document = parse(path, text)?;
    let table = match name.table {
        "" => Some(document.as_table() as &dyn toml_edit::TableLike),
        table => document.get(table).and_then(Item::as_table_like),
    };
    let value = table.and_then(|table| table.get(name.key)).and_then(Item::as_value);
    Ok(match value {
        None => Vec::new(),
        Some(Value::Array(list)) => list.iter().map(format_plain).collect(),
        Some(value) => vec![format_plain(value)],
    })
}

/// Returns `text` with setting `name` replaced or added to its table. Fails if a daemon would reject the result.
pub fn set(path: &Path, text: &str, name: SettingName, values: &[String]) -> Result<String, FileWarning> {
    let document = parse(path, text)?;
    let mut first_error = None;
    for value in candidate_values(values) {
        let text = render_with_value(document.clone(), name, value);
        match FileSettings::parse(path, &text) {
            Ok((settings, unknown_keys)) => {
                // A doubtful value is tolerated in an existing file, but is never written to one.
                let value_warnings =
                    settings.warnings.into_iter().filter(|warning| warning.message.starts_with(&format!("{name}:")));
                return unknown_keys.into_iter().chain(value_warnings).next().map_or(Ok(text), Err);
            }
            Err(warning) => first_error = first_error.or(Some(warning)),
        }
    }
    Err(first_error.expect("there is at least one candidate value"))
}

fn parse(path: &Path, text: &str) -> Result<DocumentMut, FileWarning> {
    text.parse().map_err(|error: toml_edit::TomlError| toml_error(path, text, error.span(), error.message()))
}

/// Formats a value as a user would type it, without quotes.
fn format_plain(value: &Value) -> String {
    value.as_str().map_or_else(|| value.clone().decorated("", "").to_string(), str::to_owned)
}

/// The possible readings of the input: a TOML number, boolean or list, then a string, then a one-element list. The
/// first that the setting accepts is used.
fn candidate_values(values: &[String]) -> Vec<Value> {
    let list = Value::Array(values.iter().collect::<Array>());
    match values {
        [value] => value.parse().ok().into_iter().chain([value.into(), list]).collect(),
        _ => vec![list],
    }
}

fn render_with_value(mut document: DocumentMut, name: SettingName, mut value: Value) -> String {
    let table: &mut dyn toml_edit::TableLike = match name.table {
        "" => document.as_table_mut(),
        table => {
            let item = document.entry(table).or_insert_with(|| Item::Table(Table::new()));
            if !item.is_table_like() {
                // The name is taken by a value that is not a table. Validation reports that with its line.
                return document.to_string();
            }
            item.as_table_like_mut().expect("checked above")
        }
    };
    match table.get_mut(name.key) {
        Some(old) => {
            if let Some(old) = old.as_value() {
                *value.decor_mut() = old.decor().clone();
            }
            *old = Item::Value(value);
        }
        None => drop(table.insert(name.key, Item::Value(value))),
    }
    document.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check_set(before: &str, name: &str, values: &[&str], after: &str) {
        let values: Vec<String> = values.iter().map(|value| (*value).to_owned()).collect();
        let path = Path::new("peermon.toml");
        let text = set(path, before, name.parse().unwrap(), &values).map_err(|warning| warning.to_string());
        assert_eq!(text.as_deref().unwrap_or_else(|message| message), after, "{before:?} with {name} {values:?}");
        if text.is_ok() {
            assert_eq!(get(path, after, name.parse().unwrap()).unwrap(), values);
        }
    }

    #[test]
    fn set_preserves_comments_and_layout() {
        let text = "# ours\nlog = 'warn'\n\n[ gossip ] # all\n# port = 1288\ninterval=5 # slow\n\n[host]\n";
        check_set(text, "gossip.interval", &["7"], &text.replace("=5 #", "=7 #"));
        check_set(text, "log", &["info"], &text.replace("'warn'", "\"info\""));
        check_set(text, "gossip.port", &["2288"], &text.replace("slow\n", "slow\nport = 2288\n"));
        check_set(text, "host.labels", &["rack=7", "gpu=a"], &format!("{text}labels = [\"rack=7\", \"gpu=a\"]\n"));
        check_set("", "host.collector", &["true"], "[host]\ncollector = true\n");
        check_set("gossip.port = 4000\n", "gossip.interval", &["0.5"], "gossip.port = 4000\ngossip.interval = 0.5\n");
        check_set("gossip = { port = 4000 }\n", "gossip.port", &["4001"], "gossip = { port = 4001 }\n");
    }

    #[test]
    fn set_uses_the_toml_type_of_the_setting() {
        check_set("", "host.name", &["7"], "[host]\nname = 7\n");
        check_set("", "host.interface", &["7"], "[host]\ninterface = \"7\"\n");
        check_set("", "host.labels", &["rack=7"], "[host]\nlabels = [\"rack=7\"]\n");
        check_set("", "choose.mem_delta", &["2G"], "[choose]\nmem_delta = \"2G\"\n");
    }

    #[test]
    fn set_rejects_invalid_result_with_line_number() {
        check_set("\n[gossip]\n", "gossip.port", &["70000"], "peermon.toml:3: '70000' is not a port (1 to 65534)");
        let sequence_error = "peermon.toml:2: invalid type: sequence, expected a number or a string";
        check_set("[gossip]\n", "gossip.port", &["1", "2"], sequence_error);
        let unknown_key_error = "peermon.toml:2: unknown key 'prot' in [gossip] (did you mean 'port'?)";
        check_set("[gossip]\nprot = 1\n", "gossip.port", &["1288"], unknown_key_error);
        check_set(
            "gossip = 1\n",
            "gossip.port",
            &["1288"],
            "peermon.toml:1: invalid type: integer `1`, expected struct Gossip",
        );
        // An invalid value can be corrected.
        check_set("[gossip]\nport = 'x'\n", "gossip.port", &["1288"], "[gossip]\nport = 1288\n");
    }

    #[test]
    fn unknown_setting_suggests_nearest_name() {
        for (input, expected) in [
            ("gossip.intervall", "unknown setting 'gossip.intervall' (did you mean 'gossip.interval'?)"),
            ("interval", "unknown setting 'interval' (did you mean 'gossip.interval'?)"),
            ("x", "unknown setting 'x'"),
        ] {
            assert_eq!(input.parse::<SettingName>().unwrap_err().to_string(), expected);
        }
    }
}
