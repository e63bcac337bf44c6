//! Arguments of `peermon limit`.

use clap::Args;

use crate::cli::args::ClientArgs;
use crate::commands::help;

const EXAMPLES: &[(&str, &str)] = &[
    ("peermon limit fit 2", "Run at most two jobs of a sweep at once"),
    ("peermon limit fit 0", "Pause the sweep; its running jobs go on"),
    ("peermon limit fit none", "Lift the limit"),
];

/// `peermon limit`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = help::format_examples(EXAMPLES))]
pub struct LimitArgs {
    /// Limit these jobs: ids, names or quoted patterns
    #[arg(id = "unfinished_job", value_name = "JOB", required = true, allow_negative_numbers = true)]
    pub jobs: Vec<String>,
    /// Start a job only while fewer than N with its name are running; 0 pauses, and 'none' lifts the limit
    #[arg(value_name = "N", allow_negative_numbers = true, value_parser = parse_limit)]
    pub limit: Limit,
    /// The daemon to ask.
    #[command(flatten)]
    pub client: ClientArgs,
}

/// The new value of `--max-running`, or `None` for no limit.
#[derive(Clone, Copy, Debug)]
pub struct Limit(pub Option<u32>);

fn parse_limit(text: &str) -> Result<Limit, String> {
    if text.trim().eq_ignore_ascii_case("none") {
        return Ok(Limit(None));
    }
    match text.trim().parse() {
        Ok(limit) => Ok(Limit(Some(limit))),
        Err(_) => Err(format!("'{text}' is not a limit; the last argument must be a number or 'none'")),
    }
}
