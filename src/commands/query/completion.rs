//! `peermon query --words`: candidates for shell completion.

use std::collections::BTreeSet;

use super::args::{CompletionKind, QueryArgs};
use crate::cli::console::Console;
use crate::cli::exit::Failure;
use crate::cli::host_query::HostQuery;
use crate::facts::{self, FIELDS};
use crate::model::HostView;

/// Completion candidates, one per line.
pub(super) fn candidates(kind: CompletionKind, args: &QueryArgs, console: &Console) -> Result<String, Failure> {
    let query = HostQuery::from_args(&args.choose, &args.client, console)?;
    let hosts = || query.fetch_host_table().map(|reply| reply.table.hosts).unwrap_or_default();
    let label_keys = || hosts().into_iter().flat_map(|host| host.labels).map(|label| label.key().to_owned());

    let candidates: BTreeSet<String> = match kind {
        CompletionKind::Pool => query.settings.files.pool.0.keys().cloned().collect(),
        CompletionKind::Label => label_keys().collect(),
        CompletionKind::Where => FIELDS
            .iter()
            .map(|field| field.name.to_owned())
            .chain(label_keys().map(|key| format!("label.{key}")))
            .collect(),
        CompletionKind::Gpu => hosts().iter().flat_map(gpu_option_completions).collect(),
    };
    Ok(candidates.into_iter().map(|candidate| candidate + "\n").collect())
}

/// Values of `--gpu` that `host` can satisfy: counts, and models in a form that needs no quotes.
fn gpu_option_completions(host: &HostView) -> Vec<String> {
    let gpus = facts::Gpus::from_host(host).map(|gpus| gpus.list).unwrap_or_default();
    let models =
        gpus.iter().map(|gpu| gpu.model.to_ascii_lowercase().replace(|char: char| !char.is_ascii_alphanumeric(), "-"));
    let counts = (1..=gpus.len()).map(|count| count.to_string());
    counts.chain(models).filter(|request| request.parse::<facts::GpuRequest>().is_ok()).collect()
}
