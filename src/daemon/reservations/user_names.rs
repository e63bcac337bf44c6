//! A cache of user names that never blocks, because a name service can hang.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::Duration;

use crate::daemon::demo_users;
use crate::model::Timestamp;
use crate::os::clock;
use crate::os::process::processes;

const CACHED_USER_NAMES_MAX: usize = 256;

/// A request waits this long for its user's name, and then goes ahead under the user's number.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

/// The start and the result of each lookup, by uid.
#[derive(Debug, Default)]
pub(in crate::daemon) struct UserNameCache(BTreeMap<u32, (Timestamp, Arc<OnceLock<String>>)>);

impl UserNameCache {
    /// Returns the name if it is known. Otherwise another thread looks it up for a later call.
    pub fn get(&mut self, uid: u32) -> Option<String> {
        if let Some(name) = demo_users::name(uid) {
            return Some(name);
        }
        if self.0.len() >= CACHED_USER_NAMES_MAX && !self.0.contains_key(&uid) {
            // Start afresh: with one eviction at a time, two active users could keep displacing each other.
            self.0.clear();
        }

        let (_, name) = self.0.entry(uid).or_insert_with(|| {
            let name = Arc::new(OnceLock::new());
            let result = Arc::clone(&name);
            let _ =
                thread::Builder::new().name("names".to_owned()).spawn(move || result.set(processes::user_name(uid)));
            (clock::now(), name)
        });
        name.get().cloned()
    }

    /// Like [`UserNameCache::get`], but returns the user's number once the lookup is overdue.
    pub fn name_or_uid_fallback(&mut self, now: Timestamp, uid: u32) -> Option<String> {
        self.get(uid).or_else(|| {
            let (started_at, _) = self.0.get(&uid)?;
            (now.since(*started_at) >= LOOKUP_TIMEOUT).then(|| format!("user {uid}"))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn user_name_cache_accepts_new_users_when_full() {
        let entry = |uid| (uid, (Timestamp::ZERO, Arc::new(OnceLock::from("ada".to_owned()))));
        let mut names = UserNameCache((10..).take(CACHED_USER_NAMES_MAX).map(entry).collect());
        assert_eq!(names.get(10).as_deref(), Some("ada"));
        for uid in [0, 1] {
            names.get(uid);
        }
        assert!(names.0.contains_key(&0) && names.0.contains_key(&1) && names.0.len() <= CACHED_USER_NAMES_MAX);
    }

    #[test]
    fn user_name_lookup_falls_back_to_uid_after_timeout() {
        let mut names = UserNameCache([(7, (Timestamp::ZERO, Arc::default()))].into());
        assert_eq!(names.name_or_uid_fallback(Timestamp::ZERO, 7), None);
        assert_eq!(names.name_or_uid_fallback(Timestamp::ZERO.after(LOOKUP_TIMEOUT), 7).as_deref(), Some("user 7"));
    }
}
