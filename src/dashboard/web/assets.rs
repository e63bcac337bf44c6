//! The dashboard's files, which are embedded in the executable as they are written.

use std::sync::LazyLock;

use super::http::{Reply, entity_tag};

const INDEX_HTML: &str = include_str!("assets/index.html");

/// Marks the place of the table for browsers without JavaScript.
const TABLE_PLACEHOLDER: &str = "@TABLE@";

const SCRIPT_CONTENT_TYPE: &str = "text/javascript; charset=utf-8";

/// The name, content type and content of each file below `/assets/`.
const STATIC_FILES: &[(&str, &str, &str)] = &[
    ("icon.svg", "image/svg+xml", include_str!("assets/icon.svg")),
    ("style.css", "text/css; charset=utf-8", include_str!("assets/style.css")),
    ("api.js", SCRIPT_CONTENT_TYPE, include_str!("assets/api.js")),
    ("chart.js", SCRIPT_CONTENT_TYPE, include_str!("assets/chart.js")),
    ("consumers.js", SCRIPT_CONTENT_TYPE, include_str!("assets/consumers.js")),
    ("dom.js", SCRIPT_CONTENT_TYPE, include_str!("assets/dom.js")),
    ("events.js", SCRIPT_CONTENT_TYPE, include_str!("assets/events.js")),
    ("format.js", SCRIPT_CONTENT_TYPE, include_str!("assets/format.js")),
    ("gpus.js", SCRIPT_CONTENT_TYPE, include_str!("assets/gpus.js")),
    ("host.js", SCRIPT_CONTENT_TYPE, include_str!("assets/host.js")),
    ("hosts.js", SCRIPT_CONTENT_TYPE, include_str!("assets/hosts.js")),
    ("jobs.js", SCRIPT_CONTENT_TYPE, include_str!("assets/jobs.js")),
    ("main.js", SCRIPT_CONTENT_TYPE, include_str!("assets/main.js")),
    ("map.js", SCRIPT_CONTENT_TYPE, include_str!("assets/map.js")),
    ("ranges.js", SCRIPT_CONTENT_TYPE, include_str!("assets/ranges.js")),
    ("route.js", SCRIPT_CONTENT_TYPE, include_str!("assets/route.js")),
    ("summary.js", SCRIPT_CONTENT_TYPE, include_str!("assets/summary.js")),
    ("table.js", SCRIPT_CONTENT_TYPE, include_str!("assets/table.js")),
    ("widgets.js", SCRIPT_CONTENT_TYPE, include_str!("assets/widgets.js")),
];

/// A hash of all files.
pub(super) static ASSETS_HASH: LazyLock<String> = LazyLock::new(|| {
    entity_tag(STATIC_FILES.iter().map(|(_, _, content)| *content).chain([INDEX_HTML]).collect::<String>().as_bytes())
});

pub(super) fn static_file_reply(name: &str) -> Option<Reply> {
    STATIC_FILES
        .iter()
        .find(|(file_name, ..)| *file_name == name)
        .map(|&(_, content_type, content)| Reply::ok(content_type, content))
}

/// The page. Browsers without JavaScript show `plain_text`.
pub(super) fn index_page_reply(plain_text: &str) -> Reply {
    let escaped = plain_text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    Reply::ok("text/html; charset=utf-8", INDEX_HTML.replace(TABLE_PLACEHOLDER, &escaped))
}
