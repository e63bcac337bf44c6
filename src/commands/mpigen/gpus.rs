//! Selects each host's GPUs when `mpigen` writes a DeepSpeed host file.
//!
//! DeepSpeed reads `slots=N` as devices 0 to N - 1, so any other set also needs its `--include` option. For example,
//! devices 2 and 3 of host `a` need `slots=4` and `--include a:2,3`.

use super::args::{MpigenArgs, SlotsArg};
use super::write_hostfile;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::render::deepspeed::{self, GpuSelection};
use crate::cli::render::hostfile::{HostfileFormat, format_hostfile};
use crate::launch::reserve::listing::GrantedGpus;
use crate::scheduler::placement::HostSlots;

/// Writes the host file, and prints the value of DeepSpeed's `--include` if that is needed or was requested.
pub(super) fn write_deepspeed_hostfile(
    mut slots_by_host: Vec<HostSlots<'_>>,
    names: &[String],
    granted_gpus: &GrantedGpus,
    args: &MpigenArgs,
    console: &Console,
) -> Result<(), Failure> {
    let request = args.choose.gpu.as_ref();
    let mut gpu_selections = Vec::new();
    for host_slots in &mut slots_by_host {
        let count = host_slots.slots.map_or(request.map_or(1, |request| request.count), |slots| slots as usize);
        // `count` is the number of GPUs to use on this host. `-s gpus` gives `None`: all usable GPUs of one vendor.
        let count = (args.slots != Some(SlotsArg::Gpus)).then_some(count);
        let granted_mask = granted_gpus.get(&host_slots.host.id).copied().unwrap_or(0);
        let selection = GpuSelection::new(host_slots.host, request, count, granted_mask);
        if let Some(caveat) = selection.selection_warning {
            console.warn(format_args!("DeepSpeed may use the wrong GPUs on {}: {caveat}", host_slots.host.name));
        }
        host_slots.slots = Some(selection.slot_count());
        gpu_selections.push(selection);
    }

    let text = format_hostfile(&slots_by_host, names, HostfileFormat::DeepSpeed);
    if !args.print_include && !gpu_selections.iter().any(GpuSelection::needs_include_argument) {
        return write_hostfile(&text, args, console);
    }
    let value = deepspeed::include_argument(names, &gpu_selections).map_err(|address| {
        let message = format!("deepspeed --include cannot hold the IPv6 address {address}");
        Failure::new(Exit::Usage, message, "omit -I, and add the host's name to DNS or /etc/hosts")
    })?;
    write_hostfile(&text, args, console)?;

    if args.print_include {
        return console.print(&format!("{value}\n"));
    }
    console.warn(format_args!(
        "the slots also cover GPUs that are busy or do not match; run deepspeed with --include {value} \
         (scripts can use --print-include)"
    ));
    Ok(())
}
