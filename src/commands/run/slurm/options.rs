//! Translates the options of sbatch, srun and qsub into those of `peermon run`, for advice to the user.
//!
//! A list of names is one string, separated by spaces, in which `pbs:` marks qsub's names. Amounts become per host:
//! `-N 2 -n 8 -c 3` is 4 tasks of 3 CPUs on each host, and gives `--cpus 12`.

use std::fmt;

use super::{is_valid, log_names};
use crate::facts::GpuRequest;
use crate::model::parse::{duration, size};
use crate::os::shell;

const CPUS: &str = "--cpus-per-task -c pbs:ncpus pbs:ppn";
const GPUS: &str = "--gres --gpus-per-node pbs:ngpus pbs:gpus";
const TOTAL_GPUS: &str = "--gpus -G";
const NODES: &str = "--nodes -N pbs:nodes pbs:select";
const TASKS: &str = "--ntasks -n";
const TASKS_PER_NODE: &str = "--ntasks-per-node --tasks-per-node";

/// Converts an option's value, given all options of the job. `None` means that this value has no equivalent.
type Convert = fn(&str, &[Request]) -> Option<String>;

enum Rule {
    /// Becomes the row's option, with a converted value.
    Value(Convert),
    /// Becomes the row's option, without a value.
    Flag,
    /// Becomes `-n HOSTS`, or nothing for a single host.
    HostCount,
    /// Has no equivalent, and gives this advice. The listed values get no advice, because they are peermon's default.
    Advice(&'static str, &'static [&'static str]),
}

use Rule::{Advice, Flag, HostCount, Value};

/// Each row has:
///
/// - The names of a Slurm or PBS option.
/// - The `peermon run` options, or the `--env` variable, with which a user replaces it.
/// - The rule that translates it.
const TABLE: &[(&str, &str, Rule)] = &[
    ("--job-name -J pbs:-N", "--name", Value(unchanged)),
    ("--time -t", "--time", Value(|time, _| time_limit(time, 'm'))),
    ("pbs:walltime", "--time", Value(|time, _| time_limit(time, 's'))),
    ("--output -o", "--log", Value(|pattern, _| log_names::from_slurm(pattern))),
    ("pbs:-o", "--log", Value(|path, _| log_names::from_pbs(path))),
    ("--chdir --workdir -D pbs:-d", "--chdir", Value(unchanged)),
    (GPUS, "--gpu", Value(|_, all| gpus(all))),
    (TOTAL_GPUS, "--gpu", Value(|_, all| gpus(all))),
    ("--gpus-per-task", "--gpu", Value(|_, all| gpus(all))),
    (CPUS, "--cpus", Value(cpus)),
    (TASKS, "--cpus", Value(cpus)),
    (TASKS_PER_NODE, "--cpus", Value(cpus)),
    ("--cpus-per-gpu", "--cpus", Value(cpus)),
    ("--mem pbs:mem", "--memory", Value(|size, _| memory(size, 1))),
    ("--mem-per-cpu pbs:pmem", "--memory", Value(|size, all| memory(size, cpu_count(all)?))),
    ("--mem-per-gpu", "--memory", Value(|size, all| memory(size, gpu_count(all)?))),
    ("--nodelist -w", "--where", Value(|hosts, _| Some(format!("name in ({hosts})")))),
    ("--exclude -x", "--exclude", Value(unchanged)),
    ("--pty", "-t", Flag),
    ("--immediate -I", "--no-wait", Flag),
    (NODES, "--num -n", HostCount),
    ("--partition -p pbs:-q", "--pool", Advice("omit it, or choose hosts with --pool or --where", &[])),
    ("--constraint -C", "--where", Advice("use --gpu MODEL or --where", &[])),
    ("--array -a pbs:-J pbs:-t", "SLURM_ARRAY_TASK_ID", Advice("submit one job per index in a loop", &[])),
    ("--dependency -d", "", Advice("use 'peermon wait JOB && peermon run ...'", &[])),
    ("--error -e pbs:-e", "", Advice("errors go to the same log as output", &[])),
    ("--export", "--export --env", Advice("use --env NAME=VALUE or --export minimal", &["ALL"])),
    ("--exclusive", "", Advice("reserve all of a host's CPUs with --cpus", &[])),
    ("--mail-type --mail-user pbs:-m pbs:-M", "", Advice("send mail after 'peermon wait'", &["NONE", "n"])),
    ("--account -A --qos -q pbs:-A", "", Advice("omit it", &[])),
    ("--requeue", "--retries", Advice("--detach --retries N repeats a lost job, but also a failed one", &[])),
    ("--signal", "--grace", Advice("the job gets TERM at its time limit, and KILL after --grace", &[])),
    ("--wrap", "", Advice("use sh -c '...' as the command", &[])),
    ("--x11", "", Advice("use -o ForwardX11=yes", &[])),
    ("--open-mode", "", Advice("output is always appended", &["append"])),
    ("--parsable --no-requeue pbs:-V pbs:-j", "", Advice("", &["", "oe", "eo"])),
];

/// Common options after which the next word is the command, and not a value.
const FLAGS: &str =
    "--detach --mpi --no-wait -v --pty --immediate -I --exclusive --requeue --no-requeue --parsable --x11";

/// One option and its value.
pub(super) struct Request {
    /// As in [`TABLE`].
    pub name: String,
    pub value: String,
    /// As the user wrote it.
    pub words: Vec<String>,
}

pub(super) enum Equivalent {
    Options(Vec<String>),
    /// peermon does this without an option.
    Default,
    /// With advice, which may be empty.
    Missing(&'static str),
}

impl Request {
    pub fn is_one_of(&self, names: &str) -> bool {
        names.split_whitespace().any(|name| name == self.name)
    }

    fn row(&self) -> Option<&'static (&'static str, &'static str, Rule)> {
        TABLE.iter().find(|(names, ..)| self.is_one_of(names))
    }

    /// Whether the `given` options of `peermon run` override this one, as those of sbatch would.
    pub fn is_covered_by(&self, given: &[Self]) -> bool {
        let Some((_, names, _)) = self.row() else { return false };
        // `--env NAME=VALUE` has already been shortened to `--env NAME`.
        given.iter().any(|option| option.is_one_of(names) || option.name == "--env" && option.value == *names)
    }

    pub fn translate(&self, all: &[Self]) -> Equivalent {
        match self.row() {
            Some((_, option, Value(convert))) => {
                let Some(value) = convert(&self.value, all) else {
                    return Equivalent::Missing(if *option == "--log" {
                        "--log takes a path, and replaces only %j and %x"
                    } else {
                        ""
                    });
                };

                let mut words = vec![(*option).to_owned(), value];
                if *option == "--log" {
                    words.push("--detach".to_owned());
                }
                if is_valid(&words) { Equivalent::Options(words) } else { Equivalent::Missing("") }
            }
            Some((.., HostCount)) => match count(all, NODES) {
                Some(1) => Equivalent::Default,
                Some(hosts) => Equivalent::Options(vec!["-n".to_owned(), hosts.to_string()]),
                None => Equivalent::Missing(""),
            },
            Some((_, option, Flag)) => Equivalent::Options(vec![(*option).to_owned()]),
            Some((.., Advice(_, defaults))) if defaults.iter().any(|text| self.value.eq_ignore_ascii_case(text)) => {
                Equivalent::Default
            }
            Some((_, "SLURM_ARRAY_TASK_ID", _)) if self.value.contains('%') => {
                Equivalent::Missing("submit one job per index in a loop, with --name and --max-running")
            }
            Some((.., Advice(advice, _))) => Equivalent::Missing(advice),
            None => Equivalent::Missing(""),
        }
    }
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&shell::join(&self.words))
    }
}

/// Reads `--name=value`, `--name value`, `-Xvalue` and `-X value`, up to `--`. Any other word becomes an unknown option.
pub(super) fn parse_slurm(words: &[String]) -> Vec<Request> {
    let mut words = words.iter().take_while(|word| *word != "--").peekable();
    let mut requests = Vec::new();
    while let Some(word) = words.next() {
        let is_short = word.starts_with('-') && !word.starts_with("--");
        let (name, value) =
            if is_short { word.split_at_checked(2) } else { word.split_once('=') }.unwrap_or((word, ""));
        let mut request = Request { name: name.to_owned(), value: value.to_owned(), words: vec![word.clone()] };
        if let Some(value) = words.next_if(|next| name == word && !request.is_one_of(FLAGS) && !next.starts_with('-')) {
            request.value.clone_from(value);
            request.words.push(value.clone());
        }

        // `--gres` is a list, and each resource becomes an option. Those other than GPUs get a name with no
        // translation.
        if name != "--gres" {
            requests.push(request);
            continue;
        }

        for resource in request.value.split(',') {
            let gpus = if resource == "gpu" { Some("1") } else { resource.strip_prefix("gpu:") };
            let (name, value) = gpus.map_or(("--gres:other", resource), |gpus| (name, gpus));
            requests.push(Request {
                name: name.into(),
                value: value.into(),
                words: vec![format!("--gres={resource}")],
            });
        }
    }
    requests
}

/// Like [`parse_slurm`], but each resource in `-l nodes=1:ppn=4,walltime=1:00:00` is an option of its own.
pub(super) fn parse_pbs(words: &[String]) -> Vec<Request> {
    let mut requests = Vec::new();
    for request in parse_slurm(words) {
        if request.name != "-l" {
            requests.push(Request { name: format!("pbs:{}", request.name), ..request });
            continue;
        }

        for list in request.value.split(',') {
            // Colons separate resources, except in a time such as `walltime=1:00:00`.
            for resource in list.split(|char| char == ':' && !list.starts_with("walltime")) {
                let (name, value) = resource.split_once('=').unwrap_or((resource, ""));
                let words = vec!["-l".to_owned(), resource.to_owned()];
                requests.push(Request { name: format!("pbs:{name}"), value: value.to_owned(), words });
            }
        }
    }
    requests
}

/// The processes that `srun` would start.
#[derive(Clone, Copy)]
pub(super) struct Tasks {
    pub total: usize,
    pub per_host: usize,
    pub cpus_each: usize,
    /// Whether `--mpi` gives each host exactly one slot for each of its tasks.
    pub match_slots: bool,
}

impl Tasks {
    pub fn requested_by(all: &[Request]) -> Option<Self> {
        let per_host = task_count(all)?;
        let total = match last_value(all, TASKS) {
            Some(_) => count(all, TASKS)?,
            None => per_host * count(all, NODES)?,
        };
        let cpus = cpu_count(all)?;
        let slots = gpu_count(all).unwrap_or(cpus);
        let match_slots = slots == per_host && total == per_host * count(all, NODES)?;
        Some(Self { total, per_host, cpus_each: (cpus / per_host).max(1), match_slots })
    }

    /// The option that gives each task its number of threads, unless that is the default for a job with or without `--mpi`.
    pub fn thread_option(self, is_mpi: bool) -> Option<Vec<String>> {
        let is_default = if is_mpi { self.match_slots } else { self.per_host == 1 };
        (!is_default).then(|| vec!["--env".to_owned(), format!("OMP_NUM_THREADS={}", self.cpus_each)])
    }

    /// What starts the tasks in a job with `--mpi`.
    pub fn mpirun_command(self) -> String {
        let Self { total, per_host, .. } = self;
        if self.match_slots {
            "mpirun".to_owned()
        } else if total == per_host {
            format!("mpirun -np {total}")
        } else {
            format!("mpirun -np {total} -N {per_host} (MPICH: -ppn {per_host})")
        }
    }
}

/// The last request that `option` of `peermon run` replaces.
pub(super) fn last_equivalent_of<'a>(all: &'a [Request], option: &str) -> Option<&'a Request> {
    all.iter().rfind(|request| request.row().is_some_and(|(_, equivalent, _)| *equivalent == option))
}

fn last_value<'a>(all: &'a [Request], names: &str) -> Option<&'a str> {
    all.iter().rfind(|request| request.is_one_of(names)).map(|request| request.value.as_str())
}

/// The default is 1, and a range counts as its minimum.
fn count(all: &[Request], names: &str) -> Option<usize> {
    let count: u16 = last_value(all, names).unwrap_or("1").split('-').next()?.parse().ok()?;
    (count > 0).then_some(count.into())
}

/// The number of tasks on each host.
fn task_count(all: &[Request]) -> Option<usize> {
    match last_value(all, TASKS_PER_NODE) {
        Some(_) => count(all, TASKS_PER_NODE),
        None => Some(count(all, TASKS)?.div_ceil(count(all, NODES)?)),
    }
}

fn cpu_count(all: &[Request]) -> Option<usize> {
    match last_value(all, "--cpus-per-gpu") {
        Some(_) => Some(count(all, "--cpus-per-gpu")? * gpu_count(all)?),
        None => Some(count(all, CPUS)? * task_count(all)?),
    }
}

fn gpu_count(all: &[Request]) -> Option<usize> {
    Some(gpus(all)?.parse::<GpuRequest>().ok()?.count)
}

fn cpus(_: &str, all: &[Request]) -> Option<String> {
    cpu_count(all).map(|count| count.to_string())
}

fn gpus(all: &[Request]) -> Option<String> {
    let option = last_equivalent_of(all, "--gpu")?;
    let mut gpus: GpuRequest = option.value.parse().ok()?;
    if option.is_one_of(TOTAL_GPUS) {
        gpus.count = gpus.count.div_ceil(count(all, NODES)?);
    } else if option.name == "--gpus-per-task" {
        gpus.count *= task_count(all)?;
    }
    Some(gpus.to_string())
}

/// Slurm's default unit is MiB.
fn memory(size: &str, factor: usize) -> Option<String> {
    let unit = if size.ends_with(|char: char| char.is_ascii_digit()) { "M" } else { "" };
    size::bytes(&format!("{size}{unit}")).ok()?.checked_mul(factor as u64).map(size::format_exact)
}

/// Adds what `--time` needs to be unambiguous: `90` gets `default_unit`, and `1:30` becomes `0:1:30`.
fn time_limit(time: &str, default_unit: char) -> Option<String> {
    duration::parse_slurm(time)?;
    Some(match time.matches(':').count() {
        0 if !time.contains('-') => format!("{time}{default_unit}"),
        1 if !time.contains('-') => format!("0:{time}"),
        _ => time.to_owned(),
    })
}

fn unchanged(value: &str, _: &[Request]) -> Option<String> {
    Some(value.to_owned())
}
