//! A cache of user names that never blocks, because a name service can hang.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::Duration;

use crate::daemon::demo_users;
use crate::model::Timestamp;
use crate::os::clock;
use crate::os::process::privileges;

const CACHED_USER_NAMES_MAX: usize = 256;

/// A request waits this long for its user's name, and then goes ahead under the user's number.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

/// A failed lookup is repeated this often, because the name service may have been down.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug)]
struct Lookup {
    started_at: Timestamp,
    is_retry: bool,
    result: Arc<OnceLock<Option<String>>>,
}

impl Lookup {
    fn start(uid: u32) -> Self {
        let result = Arc::new(OnceLock::new());
        let shared = Arc::clone(&result);
        let builder = thread::Builder::new().name("names".to_owned());
        if builder.spawn(move || shared.set(privileges::name_of_user(uid))).is_err() {
            result.get_or_init(|| None);
        }
        Self { started_at: clock::now(), is_retry: false, result }
    }
}

/// The latest lookup of each uid.
#[derive(Debug, Default)]
pub(in crate::daemon) struct UserNameCache(BTreeMap<u32, Lookup>);

impl UserNameCache {
    /// Returns the user's name, starting a lookup in another thread if necessary. Returns `None` while the first lookup
    /// is running, and a placeholder such as `user 1000` after a failure, until a retry succeeds.
    pub fn get(&mut self, uid: u32) -> Option<String> {
        if let Some(name) = demo_users::name(uid) {
            return Some(name);
        }
        if self.0.len() >= CACHED_USER_NAMES_MAX && !self.0.contains_key(&uid) {
            // Start afresh: with one eviction at a time, two active users could keep displacing each other.
            self.0.clear();
        }

        let lookup = self.0.entry(uid).or_insert_with(|| Lookup::start(uid));
        if lookup.result.get() == Some(&None) && clock::now().since(lookup.started_at) >= RETRY_INTERVAL {
            *lookup = Lookup { is_retry: true, ..Lookup::start(uid) };
        }

        // `None` is a lookup that is still running, and `Some(None)` one that failed.
        match lookup.result.get() {
            Some(Some(name)) => Some(name.clone()),
            None if !lookup.is_retry => None,
            Some(None) | None => Some(format!("user {uid}")),
        }
    }

    /// Like [`UserNameCache::get`], but returns the user's number once the lookup is overdue.
    pub fn name_or_uid_fallback(&mut self, now: Timestamp, uid: u32) -> Option<String> {
        self.get(uid).or_else(|| {
            let started_at = self.0.get(&uid)?.started_at;
            (now.since(started_at) >= LOOKUP_TIMEOUT).then(|| format!("user {uid}"))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lookup(result: OnceLock<Option<String>>) -> Lookup {
        Lookup { started_at: Timestamp::ZERO, is_retry: false, result: Arc::new(result) }
    }

    #[test]
    fn user_name_cache_accepts_new_users_when_full() {
        let entry = |uid| (uid, lookup(OnceLock::from(Some("ada".to_owned()))));
        let mut names = UserNameCache((10..).take(CACHED_USER_NAMES_MAX).map(entry).collect());
        assert_eq!(names.get(10).as_deref(), Some("ada"));
        for uid in [0, 1] {
            names.get(uid);
        }
        assert!(names.0.contains_key(&0) && names.0.contains_key(&1) && names.0.len() <= CACHED_USER_NAMES_MAX);
    }

    #[test]
    fn user_name_lookup_falls_back_to_uid_after_timeout() {
        let mut names = UserNameCache([(7, lookup(OnceLock::new()))].into());
        assert_eq!(names.name_or_uid_fallback(Timestamp::ZERO, 7), None);
        assert_eq!(names.name_or_uid_fallback(Timestamp::ZERO.after(LOOKUP_TIMEOUT), 7).as_deref(), Some("user 7"));
    }
}
