//! The filter of the dashboard and `top`, which is the same for hosts, GPUs, jobs and events.
//!
//! A `--where` expression selects the rows of the hosts that it matches. Other text consists of words, and a row must
//! match all of them, except that host names form a list. A state, or the whole name of a user or host, finds only that,
//! and the notes that have it as a whole word. A word such as `share:8G` finds the GPUs that could take that share now,
//! and their hosts. Any other word finds the rows that contain it.

mod rows;
mod states;

use std::collections::BTreeSet;

use super::host_query::option_checks::check_filter_names;
use super::render::gpus::{self, GpuRow};
use crate::client::HostTable;
use crate::facts::{GpuRequest, GpuRequestError, UserPresence};
use crate::model::job::JobSummary;
use crate::model::parse::pattern::Pattern;
use crate::model::{HostName, LabEvent};
use crate::scheduler::placement::Filter;
use rows::RowWords;
use states::STATES;
pub(crate) use states::{Condition, availability, is_console_in_use, is_console_locked};

/// Bounds the work that one request can cause.
const FILTER_CHARS_MAX: usize = 500;

/// Text with one of these is an invalid expression, unless a row contains it.
const FILTER_OPERATORS: [char; 7] = ['<', '>', '=', '!', '&', '|', '('];

/// What the user has typed. Its methods return whether each row matches, or a one-line error.
pub(crate) struct Search<'a> {
    pub text: &'a str,
    /// Unless `show_users` is set, it must contain no names of users.
    pub table: &'a HostTable,
    pub show_users: bool,
}

impl Search<'_> {
    pub fn hosts(&self) -> Result<Vec<bool>, String> {
        if self.is_empty() {
            return Ok(vec![true; self.table.hosts.len()]);
        }

        let to_row = |host| RowWords::of_host(host, self.table, self.show_users);
        let rows: Vec<_> = self.table.hosts.iter().map(to_row).collect();
        let matches = self.select_hardware(&rows)?;

        let console_states = [Condition::Free.words(), Condition::InUse.words(), Condition::Locked.words()].concat();
        let needs_console = self.words().iter().any(|word| console_states.contains(&word.as_str()));
        if needs_console && !self.show_users && !matches.contains(&true) {
            return Err("console use is hidden on this server; try 'low load'".to_owned());
        }
        Ok(matches)
    }

    /// The matching GPUs of each host.
    pub fn gpus(&self) -> Result<Vec<Vec<GpuRow>>, String> {
        let mut gpus_by_host: Vec<_> = self.table.hosts.iter().map(gpus::rows).collect();
        if self.is_empty() {
            return Ok(gpus_by_host);
        }

        let mut rows = Vec::new();
        for (host, gpus) in self.table.hosts.iter().zip(&gpus_by_host) {
            rows.extend(gpus.iter().map(|gpu| RowWords::of_gpu(gpu, host, self.table)));
        }
        let mut matches = self.select_hardware(&rows)?.into_iter();
        for gpus in &mut gpus_by_host {
            gpus.retain(|_| matches.next() == Some(true));
        }
        Ok(gpus_by_host)
    }

    pub fn jobs(&self, jobs: &[JobSummary]) -> Result<Vec<bool>, String> {
        if self.is_empty() {
            return Ok(vec![true; jobs.len()]);
        }

        let hosts = rows::hosts_by_name(self.table);
        let rows: Vec<_> = jobs.iter().map(|job| RowWords::of_job(job, &hosts)).collect();
        self.select(&rows, &self.known_users(&rows))
    }

    /// An event has no user, so a name such as `postgres` is looked for in its reason.
    pub fn events(&self, events: &[LabEvent]) -> Result<Vec<bool>, String> {
        if self.is_empty() {
            return Ok(vec![true; events.len()]);
        }

        let hosts = rows::hosts_by_name(self.table);
        let rows: Vec<_> = events.iter().map(|event| RowWords::of_event(event, &hosts)).collect();
        self.select(&rows, &BTreeSet::new())
    }

    /// Whether each host matches by its name and labels alone, which also held in the past.
    pub fn named_hosts(&self) -> Vec<bool> {
        let rows: Vec<_> = self.table.hosts.iter().map(RowWords::of_name_and_labels).collect();
        self.match_words(&rows, &BTreeSet::new())
    }

    fn is_empty(&self) -> bool {
        self.text.trim().is_empty()
    }

    /// The users of `rows` and of all hosts.
    fn known_users(&self, rows: &[RowWords<'_>]) -> BTreeSet<String> {
        let mut users: BTreeSet<String> = self.table.hosts.iter().flat_map(rows::users_of).collect();
        users.extend(rows.iter().flat_map(|row| row.users.clone()));
        users
    }

    /// Like [`Self::select`], but a word that finds no host or GPU can also be a field, such as `reboot_required`.
    fn select_hardware(&self, rows: &[RowWords<'_>]) -> Result<Vec<bool>, String> {
        let matches = self.select(rows, &self.known_users(rows))?;
        let is_state = matches!(&self.words()[..], [word] if STATES.contains(&word.as_str()));
        match self.expression() {
            Ok(filter) if !is_state && !matches.contains(&true) => self.match_expression(&filter, rows),
            _ => Ok(matches),
        }
    }

    fn select(&self, rows: &[RowWords<'_>], users: &BTreeSet<String>) -> Result<Vec<bool>, String> {
        if self.text.trim().chars().count() > FILTER_CHARS_MAX {
            return Err(format!("the filter is longer than {FILTER_CHARS_MAX} characters"));
        }

        // `gpus and not drained` has no symbol, but is an expression. A single word such as `memory` is not.
        let has_operator = self.text.contains(FILTER_OPERATORS);
        let expression = self.expression();
        if let Ok(filter) = &expression
            && (has_operator || self.words().len() > 1)
        {
            return self.match_expression(filter, rows);
        }

        let matches = self.match_words(rows, users);
        if matches.contains(&true) {
            return Ok(matches);
        }

        if let Some(error) = self.words().iter().find_map(|word| parse_share(word)?.err()) {
            return Err(error.to_string());
        }
        match expression {
            Err(error) if has_operator => Err(error),
            _ => Ok(matches),
        }
    }

    fn expression(&self) -> Result<Filter, String> {
        let filter = self.text.trim().parse::<Filter>().map_err(|error| error.message().to_owned())?;
        if let Some((name, _)) = filter.first_unknown_name(&self.table.hosts)
            && let Err(failure) = check_filter_names(std::slice::from_ref(&filter), self.table)
        {
            return Err(format!("hosts have no field or label '{name}'; {}", failure.hint));
        }
        Ok(filter)
    }

    fn match_expression(&self, filter: &Filter, rows: &[RowWords<'_>]) -> Result<Vec<bool>, String> {
        // The result of a filter would reveal the hidden value.
        if !self.show_users
            && let Some(field) = UserPresence::FIELDS.iter().find(|field| filter.uses_field(field))
        {
            return Err(format!("'{field}' is hidden on this server"));
        }
        Ok(rows.iter().map(|row| row.hosts.iter().any(|host| filter.evaluate(host) == Some(true))).collect())
    }

    fn match_words(&self, rows: &[RowWords<'_>], users: &BTreeSet<String>) -> Vec<bool> {
        // Events also name hosts that have left the table.
        let mut hosts: BTreeSet<&HostName> = self.table.hosts.iter().map(|host| &host.name).collect();
        hosts.extend(rows.iter().flat_map(|row| row.host_names.iter().copied()));

        let terms = self.words().into_iter().map(|word| Term::new(word, &hosts, users));
        let (host_list, others): (Vec<_>, Vec<_>) = terms.partition(|term| matches!(term, Term::Hosts(..)));
        let is_match = |row| {
            let is_listed = host_list.is_empty() || host_list.iter().any(|term| term.matches(row));
            is_listed && others.iter().all(|term| term.matches(row))
        };
        rows.iter().map(is_match).collect()
    }

    /// The words in lower case. Neighbours that are part of one state or GPU model stay together, as in `in use` or
    /// `6000 ada`.
    fn words(&self) -> Vec<String> {
        let models: BTreeSet<String> = self.table.hosts.iter().flat_map(rows::gpu_models).collect();
        let phrases = || STATES.iter().copied().chain(models.iter().map(String::as_str));
        let text: String = self.text.trim().chars().take(FILTER_CHARS_MAX).collect();

        let mut words: Vec<String> = Vec::new();
        for word in text.to_lowercase().split_whitespace() {
            match words.last_mut() {
                Some(last) if phrases().any(|phrase| phrase.contains(&format!("{last} {word}"))) => {
                    *last = format!("{last} {word}");
                }
                _ => words.push(word.to_owned()),
            }
        }
        words
    }
}

/// The meaning of one word.
enum Term<'a> {
    State(String),
    /// The hosts that a name, a list or a pattern selects. The word may also be the name of a user.
    Hosts(BTreeSet<&'a HostName>, String),
    User(String),
    Share(GpuRequest),
    Text(String),
}

impl<'a> Term<'a> {
    fn new(word: String, hosts: &BTreeSet<&'a HostName>, users: &BTreeSet<String>) -> Self {
        let patterns = host_patterns(&word);
        let is_named = |name: &&HostName| {
            patterns.iter().any(|pattern| pattern.matches(name.as_str()) || pattern.matches(name.short()))
        };
        let named_hosts: BTreeSet<_> = hosts.iter().copied().filter(is_named).collect();

        if STATES.contains(&word.as_str()) {
            Self::State(word)
        } else if let Some(Ok(request)) = parse_share(&word) {
            Self::Share(request)
        } else if !named_hosts.is_empty() {
            Self::Hosts(named_hosts, word)
        } else if users.contains(&word) {
            Self::User(word)
        } else {
            Self::Text(word)
        }
    }

    fn matches(&self, row: &RowWords<'_>) -> bool {
        match self {
            // `down` finds the reason "sshd: is down", but not the host downstairs.
            Self::State(state) => row.states.contains(&state.as_str()) || contains_word(&row.text, state),
            Self::Hosts(hosts, word) => {
                row.host_names.iter().any(|name| hosts.contains(name))
                    || row.users.contains(word)
                    || contains_word(&row.note, word)
            }
            Self::User(name) => row.users.contains(name) || contains_word(&row.note, name),
            Self::Share(request) => {
                let mut available = row.hosts.iter().flat_map(|host| gpus::available_rows(host, request));
                available.any(|gpu| row.gpus.contains(&gpu))
            }
            Self::Text(text) => row.text.contains(text),
        }
    }
}

/// `None` unless `word` is meant as the size of a share.
fn parse_share(word: &str) -> Option<Result<GpuRequest, GpuRequestError>> {
    word.starts_with("share:").then(|| word.parse())
}

/// Whether `word` occurs in `text` other than as part of a longer word or name, such as `warm-up` for `up`.
fn contains_word(text: &str, word: &str) -> bool {
    let is_in_word = |char: char| char.is_alphanumeric() || matches!(char, '-' | '_');
    text.match_indices(word)
        .any(|(start, _)| !text[..start].ends_with(is_in_word) && !text[start + word.len()..].starts_with(is_in_word))
}

/// The valid entries of a list such as `login,gpu*,node[1,3]`.
fn host_patterns(list: &str) -> Vec<Pattern> {
    let mut in_brackets = false;
    let is_separator = |char: char| {
        in_brackets = char == '[' || (in_brackets && char != ']');
        char == ',' && !in_brackets
    };
    list.split(is_separator).filter_map(|entry| entry.parse().ok()).collect()
}
