//! What somebody types behind `--where`.

use peermon::facts::FIELDS;
use peermon::model::HostView;
use peermon::scheduler::placement::Filter;

use super::lab;
use super::printable::check_one_line;

/// An expression. What is taken can be printed and read again, and means the same of every host; what is not is said in words that no terminal
/// obeys.
pub fn filter(bytes: &[u8]) -> bool {
    let Ok(text) = str::from_utf8(bytes) else { return false };
    let filter = match text.parse::<Filter>() {
        Ok(filter) => filter,
        Err(why) => {
            why.to_string().lines().for_each(check_one_line);
            return false;
        }
    };
    let hosts: Vec<HostView> = (1..=4).map(lab::view).collect();
    let again = filter.to_string().parse::<Filter>();
    for host in &hosts {
        let is_so = filter.accepts(host);
        assert_eq!(filter.why_not(host).is_empty(), is_so == Some(true), "{text}");
        if let Ok(again) = &again {
            assert_eq!(again.accepts(host), is_so, "{text}");
        }
    }
    // Printed with all its parentheses it may have become too long, and nothing else.
    assert!(again.is_ok() || filter.to_string().chars().count() > 512, "{text}");
    let _ = (filter.stranger(&hosts), filter.counts(&hosts.iter().collect::<Vec<_>>()), FIELDS.len());
    true
}
