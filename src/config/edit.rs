//! Edits one key of `peermon.toml`, preserving comments, order and white space.

use std::fmt;
use std::path::Path;
use std::str::FromStr;

use toml_edit::{Array, DocumentMut, Item, Table, TableLike, Value};

use super::closest_match;
use super::file::FileSettings;
use super::lines::{FileWarning, toml_error};
use crate::model::parse::excerpt;
use crate::sensors::checks::BuiltInCheck;

/// The name of a valid setting, such as `gossip.interval` or `sense.paths.scratch`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SettingName {
    /// The tables that contain it, outermost first.
    table_path: Vec<String>,
    key: String,
}

impl SettingName {
    fn new(table_path: &[&str], key: &str) -> Self {
        let table_path = table_path.iter().filter(|table| !table.is_empty()).map(|table| (*table).to_owned());
        Self { table_path: table_path.collect(), key: key.to_owned() }
    }

    /// All settings whose names are fixed.
    pub fn all() -> impl Iterator<Item = Self> {
        let checks = BuiltInCheck::ALL.map(|check| Self::new(&["sense", "checks"], check.as_str()));
        FileSettings::keys().map(|(table, key)| Self::new(&[table], key)).chain(checks)
    }

    /// Parses `sense.paths.NAME` or `pool.NAME.where`. The name is validated with the file.
    fn parse_user_defined(input: &str) -> Option<Self> {
        let path = input.strip_prefix("sense.paths.").map(|name| Self::new(&["sense", "paths"], name));
        let pool = input.strip_circumfix("pool.", ".where");
        path.or(pool.filter(|name| !name.is_empty()).map(|name| Self::new(&["pool", name], "where")))
    }
}

impl fmt::Display for SettingName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.table_path.iter().try_for_each(|table| write!(f, "{table}."))?;
        f.write_str(&self.key)
    }
}

/// No setting has that name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unknown setting '{input}'{suggestion_suffix}")]
pub struct NoSuchSetting {
    input: String,
    /// A suggestion, in parentheses.
    suggestion_suffix: String,
}

impl FromStr for SettingName {
    type Err = NoSuchSetting;

    fn from_str(input: &str) -> Result<Self, NoSuchSetting> {
        let built_in_setting = Self::all().find(|name| name.to_string().eq_ignore_ascii_case(input));
        if let Some(found) = built_in_setting.or_else(|| Self::parse_user_defined(input)) {
            return Ok(found);
        }

        let names: Vec<String> = Self::all().map(|name| name.to_string()).collect();
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        // If the table is omitted, suggest a key of that name.
        let find_by_bare_key = || Self::all().find(|name| name.key == input).map(|name| name.to_string());
        let suggestion = closest_match(input, &names).map(str::to_owned).or_else(find_by_bare_key);
        let suggestion_suffix = match suggestion {
            _ if input.starts_with("pool.") => " (a pool is set as pool.NAME.where)".to_owned(),
            Some(name) => format!(" (did you mean '{name}'?)"),
            None => String::new(),
        };
        Err(NoSuchSetting { input: input.escape_debug().to_string(), suggestion_suffix })
    }
}

/// The values of setting `name` in `text`, the contents of the file at `path`: the elements of a list, a single value,
/// or nothing.
pub fn get(path: &Path, text: &str, name: &SettingName) -> Result<Vec<String>, FileWarning> {
    let document = parse(path, text)?;
    let value = find_table(&document, &name.table_path).and_then(|table| table.get(&name.key)).and_then(Item::as_value);
    Ok(match value {
        None => Vec::new(),
        Some(Value::Array(list)) => list.iter().map(format_unquoted).collect(),
        Some(value) => vec![format_unquoted(value)],
    })
}

/// The names of all settings that hold values, including the directories and pools that `text` defines.
pub fn names(path: &Path, text: &str) -> Result<Vec<SettingName>, FileWarning> {
    let document = parse(path, text)?;
    let [paths, pools] = [&["sense", "paths"][..], &["pool"]].map(|table_path| find_table(&document, table_path));

    let is_nested_table =
        |name: &SettingName| name.table_path == ["sense"] && matches!(name.key.as_str(), "paths" | "checks");
    let mut names: Vec<SettingName> = SettingName::all().filter(|name| !is_nested_table(name)).collect();
    names.extend(
        paths.into_iter().flat_map(|table| table.iter()).map(|(key, _)| SettingName::new(&["sense", "paths"], key)),
    );
    names.extend(
        pools.into_iter().flat_map(|table| table.iter()).map(|(pool, _)| SettingName::new(&["pool", pool], "where")),
    );

    names.sort_by_key(ToString::to_string);
    Ok(names)
}

fn find_table<'a>(document: &'a DocumentMut, table_path: &[impl AsRef<str>]) -> Option<&'a dyn TableLike> {
    table_path
        .iter()
        .try_fold(document.as_table() as &dyn TableLike, |table, key| table.get(key.as_ref())?.as_table_like())
}

/// Returns `text` with setting `name` replaced or added to its table. Fails if a daemon would reject the result.
///
/// The setting's type is not known here, so the first of `candidate_values` with which the file parses is used.
pub fn set(path: &Path, text: &str, name: &SettingName, values: &[String]) -> Result<String, FileWarning> {
    let mut document = parse(path, text)?;

    // If the file has only comments, they are put first, because toml_edit would move them below the new setting.
    let mut leading_comments = String::new();
    if document.is_empty() && !text.trim().is_empty() {
        leading_comments = format!("{}\n\n", text.trim_end());
        document = DocumentMut::new();
    }

    let mut errors = Vec::new();
    for value in candidate_values(values) {
        let text = format!("{leading_comments}{}", render_with_value(document.clone(), name, value));
        match FileSettings::parse(path, &text) {
            Ok((settings, unknown_keys)) => {
                // This value has the right type. Return the text unless the file has an unknown key, or this value
                // causes a warning. Warnings start with their setting's name, and those of other settings are
                // tolerated.
                let prefix = match &name.table_path[..] {
                    [table, pool] if table == "pool" => format!("pool {}:", excerpt(pool)),
                    _ => format!("{name}:"),
                };
                let value_warnings =
                    settings.warnings.into_iter().filter(|warning| warning.message.starts_with(&prefix));
                return unknown_keys.into_iter().chain(value_warnings).next().map_or(Ok(text), Err);
            }
            Err(warning) => errors.push(warning),
        }
    }

    // Prefer any error to "expected a sequence". For a list setting, only the candidate that is a list shows what is
    // wrong with the value.
    let index = errors.iter().position(|error| !error.message.contains("expected a sequence")).unwrap_or(0);
    Err(errors.into_iter().nth(index).expect("there is at least one candidate value"))
}

/// Returns `text` without setting `name`.
pub fn remove(path: &Path, text: &str, name: &SettingName) -> Result<String, FileWarning> {
    let mut document = parse(path, text)?;
    let root: &mut dyn TableLike = document.as_table_mut();
    if let Some(table) = name.table_path.iter().try_fold(root, |table, key| table.get_mut(key)?.as_table_like_mut()) {
        table.remove(&name.key);
    }
    Ok(document.to_string())
}

fn parse(path: &Path, text: &str) -> Result<DocumentMut, FileWarning> {
    text.parse().map_err(|error: toml_edit::TomlError| toml_error(path, text, error.span(), error.message()))
}

/// Formats a value as a user would type it, without quotes.
fn format_unquoted(value: &Value) -> String {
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

fn render_with_value(mut document: DocumentMut, name: &SettingName, mut value: Value) -> String {
    let mut table: &mut dyn TableLike = document.as_table_mut();
    for key in &name.table_path {
        if !table.contains_key(key) {
            // An implicit table gets a header only if it has values of its own.
            let mut new = Table::new();
            new.set_implicit(true);
            table.insert(key, Item::Table(new));
        }
        match table.get_mut(key).and_then(Item::as_table_like_mut) {
            Some(inner) => table = inner,
            // The name is taken by a value that is not a table. Validation reports that with its line.
            None => return document.to_string(),
        }
    }

    match table.get_mut(&name.key) {
        Some(old) => {
            if let Some(old) = old.as_value() {
                *value.decor_mut() = old.decor().clone();
            }
            *old = Item::Value(value);
        }
        None => {
            table.insert(&name.key, Item::Value(value));
        }
    }
    document.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assert_set_result(before: &str, name: &str, values: &[&str], after: &str) {
        let values: Vec<String> = values.iter().map(|value| (*value).to_owned()).collect();
        let path = Path::new("peermon.toml");
        let text = set(path, before, &name.parse().unwrap(), &values).map_err(|warning| warning.to_string());
        assert_eq!(text.as_deref().unwrap_or_else(|message| message), after, "{before:?} with {name} {values:?}");
        if text.is_ok() {
            assert_eq!(get(path, after, &name.parse().unwrap()).unwrap(), values);
        }
    }

    #[test]
    fn editing_a_setting_preserves_comments_and_layout() {
        let text = "# ours\nlog = 'warn'\n\n[ gossip ] # all\n# port = 1288\ninterval=5 # slow\n\n[host]\n";
        assert_set_result(text, "gossip.interval", &["7"], &text.replace("=5 #", "=7 #"));
        assert_set_result(text, "log", &["info"], &text.replace("'warn'", "\"info\""));
        assert_set_result(text, "gossip.port", &["2288"], &text.replace("slow\n", "slow\nport = 2288\n"));
        assert_set_result(
            text,
            "host.labels",
            &["rack=7", "gpu=a"],
            &format!("{text}labels = [\"rack=7\", \"gpu=a\"]\n"),
        );
        assert_set_result("", "host.collector", &["true"], "[host]\ncollector = true\n");
        assert_set_result(
            "gossip.port = 4000\n",
            "gossip.interval",
            &["0.5"],
            "gossip.port = 4000\ngossip.interval = 0.5\n",
        );
        assert_set_result("gossip = { port = 4000 }\n", "gossip.port", &["4001"], "gossip = { port = 4001 }\n");
    }

    #[test]
    fn keys_in_nested_tables_can_be_set() {
        assert_set_result("", "sense.checks.disk", &["warn"], "[sense.checks]\ndisk = \"warn\"\n");
        assert_set_result("", "pool.big.where", &["cores>8"], "[pool.big]\nwhere = \"cores>8\"\n");
        let dotted = "[sense]\npaths.data = \"/data\"\n";
        assert_set_result(dotted, "sense.paths.tmp2", &["/t"], &format!("{dotted}paths.tmp2 = \"/t\"\n"));
        assert_set_result("sense = {}\n", "sense.checks.gpu", &["drain"], "sense = { checks = { gpu = \"drain\" } }\n");
    }

    #[test]
    fn leading_comment_stays_first_after_edit() {
        assert_set_result("# ours\n", "gossip.port", &["1288"], "# ours\n\n[gossip]\nport = 1288\n");
        assert_set_result("# ours", "log", &["info"], "# ours\n\nlog = \"info\"\n");
    }

    #[test]
    fn edited_setting_is_written_with_its_toml_type() {
        assert_set_result("", "host.name", &["7"], "[host]\nname = 7\n");
        assert_set_result("", "host.interface", &["7"], "[host]\ninterface = \"7\"\n");
        assert_set_result("", "host.labels", &["rack=7"], "[host]\nlabels = [\"rack=7\"]\n");
        assert_set_result("", "choose.mem_delta", &["2G"], "[choose]\nmem_delta = \"2G\"\n");
    }

    #[test]
    fn invalid_edit_is_rejected_with_line_number() {
        assert_set_result(
            "\n[gossip]\n",
            "gossip.port",
            &["70000"],
            "peermon.toml:3: '70000' is not a port (1 to 65534)",
        );
        let sequence_error = "peermon.toml:2: invalid type: sequence, expected a number or a string";
        assert_set_result("[gossip]\n", "gossip.port", &["1", "2"], sequence_error);
        let unknown_key_error = "peermon.toml:2: unknown key 'prot' in [gossip] (did you mean 'port'?)";
        assert_set_result("[gossip]\nprot = 1\n", "gossip.port", &["1288"], unknown_key_error);
        assert_set_result(
            "gossip = 1\n",
            "gossip.port",
            &["1288"],
            "peermon.toml:1: invalid type: integer `1`, expected struct Gossip",
        );
        // An invalid value can be corrected.
        assert_set_result("[gossip]\nport = 'x'\n", "gossip.port", &["1288"], "[gossip]\nport = 1288\n");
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
