//! Scripts, options and habits that users bring from Slurm and from the shell.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use super::fixture::{Caller, Cluster};
use crate::command::Outcome;
use crate::skip;

/// Runs `script` in bash, where `submit` stands for `peermon run --detach`. It must succeed.
#[track_caller]
pub fn bash(cluster: &Cluster, script: &str) -> Outcome {
    let template = cluster.command("run");
    let mut command = Command::new("/bin/bash");
    command.env_clear().envs(template.get_envs().filter_map(|(name, value)| Some((name, value?))));
    command.env("PATH", format!("{}:/usr/bin:/bin", cluster.hosts[0].path("bin").display()));
    command.arg("-ec").arg(format!("submit() {{ peermon run --no-probe --detach \"$@\"; }}\n{script}"));
    let outcome = Caller::spawn(command.current_dir(&cluster.directory).stdin(Stdio::null())).finish();
    assert_eq!(outcome.code, Some(0), "{script}: {outcome:?}");
    outcome
}

#[track_caller]
fn assert_mentions(outcome: &Outcome, text: &str) {
    assert!(outcome.stderr.contains(text), "no '{text}' in:\n{}", outcome.stderr);
}

#[test]
fn time_limit_takes_slurm_forms() {
    for (text, seconds) in
        [("8:00:00", 28_800), ("100:01:02", 360_062), ("2-00:00:01", 172_801), ("1-12", 129_600), ("0-01:30", 5_400)]
    {
        assert_eq!(text.parse(), Ok(peermon::config::values::TimeLimit(seconds)), "{text}");
    }
}

#[test]
fn log_placeholders_are_expanded() {
    let cluster = Cluster::start(&[0]);
    let script = r#"
        mkdir %j; cd %j
        id=$(submit --name a/%j --log '%x-%j.%%j%%a%Z%' -- false)
        peermon wait $id || test -e "a_%j-$id.%j%a%Z%"
        id=$(peermon rerun $id)
        peermon wait $id || test -e "a_%j-$id.%j%a%Z%""#;
    let outcome = bash(&cluster, script);
    assert!(!outcome.stderr.contains("warning"), "{outcome:?}");
    assert_mentions(&bash(&cluster, "peermon wait $(submit --log %x.%A_%a -- /bin/echo hello)"), "%A and %a");
    assert_eq!(fs::read_to_string(cluster.directory.path().join("echo.%A_%a")).unwrap(), "hello\n");
    assert_mentions(&bash(&cluster, "peermon wait $(submit --log %N-%4j.out -- true)"), "not %N or %4j");
}

#[test]
fn log_of_unfinished_job_gets_warning() {
    let cluster = Cluster::start(&[0]);
    let first = bash(&cluster, "for log in shared /dev/null /dev/null; do submit --log $log -- sleep 100; done");
    let second = bash(&cluster, "submit --log ./shared -- sleep 100; peermon cancel --all");
    assert_eq!(first.stderr, "");
    assert_mentions(&second, &format!("job {} also writes", &first.stdout[..8]));
    assert_eq!(bash(&cluster, "peermon wait $(submit --log shared -- true)").stderr, "");
}

#[test]
fn input_of_detached_job_is_refused() {
    let cluster = Cluster::start(&[0]);
    let outcome = bash(&cluster, "seq 3 >'my numbers'; submit -- wc -l <'my numbers' || [ $? = 125 ]");
    assert_mentions(&outcome, "</dev/null");
    let (_, suggestion) = outcome.stderr.trim_end().split_once("submit: ").unwrap();
    assert_eq!(bash(&cluster, &format!("peermon wait $(submit --log count {suggestion}); cat count")).stdout, "3\n");

    for script in [
        "! peermon run --no-probe --detach bash <<END\necho hello\nEND",
        "! seq 3 | peermon run --no-probe --detach cat",
        "! seq 3 | timeout 60 peermon run --no-probe --detach cat",
        "! seq 3 | setsid -fw peermon run --no-probe --detach cat",
        "mkfifo slow; cat slow | peermon run --no-probe --detach cat | { cat; : >slow; }",
    ] {
        let outcome = bash(&cluster, script);
        assert_eq!(outcome.stdout, "", "{script}");
        assert_mentions(&outcome, "no standard input");
    }
}

#[test]
fn interpreter_without_script_is_refused() {
    let cluster = Cluster::start(&[0]);
    for command in ["bash", "nice sh -s 1", "bash -l", "python3", "python3 - 1"] {
        let outcome = bash(&cluster, &format!("submit {command} <<END || [ $? = 125 ]\necho hello\nEND"));
        assert_eq!(outcome.stdout, "", "{command}");
        assert_mentions(&outcome, "would run nothing");
    }
    bash(&cluster, "ln -s /bin/true julia; peermon wait $(submit ./julia) $(submit bash --version)");
}

/// On a busy host, a shell may close its copy of a pipeline's pipe long after it has started the commands.
#[test]
fn input_is_refused_if_the_shell_is_slow() {
    let cluster = Cluster::start(&[0]);
    let script = "exec 3< <(seq 3)
        peermon run --no-probe --detach cat <&3 &
        started=${EPOCHREALTIME/[.,]}
        while ((${EPOCHREALTIME/[.,]} < started + 300000)); do :; done
        exec 3<&-
        ! wait $!";
    assert_mentions(&bash(&cluster, script), "no standard input");
}

#[test]
fn input_hint_works_with_the_input_still_given() {
    let cluster = Cluster::start(&[0]);
    for run in ["<FILE peermon run --no-probe --detach", "seq 3 | peermon run --no-probe --detach"] {
        let outcome = bash(&cluster, &format!("seq 3 >FILE; ! {run} wc -l"));
        let (_, suggestion) = outcome.stderr.trim_end().split_once("submit: ").unwrap();
        let script = format!("id=$({run} {suggestion}); peermon wait $id; peermon logs $id");
        assert_eq!(bash(&cluster, &script).stdout, "3\n");
    }
}

#[test]
fn input_of_a_loop_is_left_alone() {
    let cluster = Cluster::start(&[0]);
    for (script, job_count) in [
        ("seq 2 >numbers; while read n; do submit echo $n; done <numbers", 2),
        ("seq 2 | while read n; do submit echo $n; done", 2),
        ("seq 2 | while read n; do id=$(peermon run --no-probe --detach echo $n); echo $id; done", 2),
        ("seq 2 | while read n; do timeout 60 peermon run --no-probe --detach echo $n; done", 2),
        (r#"seq 2 | bash -c 'while read n; do "$@"; done' each peermon run --no-probe --detach true"#, 2),
        ("while read n; do echo $(submit echo $n); done < <(seq 2)", 2),
        ("seq 2 | xargs -n 1 peermon run --no-probe --detach echo", 2),
        ("true | { cat; exec peermon run --no-probe --detach true; }", 1),
        ("mkfifo idle; submit true <>idle", 1),
    ] {
        let outcome = bash(&cluster, &format!("{script}\npeermon wait --all 2>/dev/null"));
        assert_eq!((outcome.stdout.lines().count(), outcome.stderr.as_str()), (job_count, ""), "{script}");
    }
}

#[test]
fn input_of_a_python_loop_is_left_alone() {
    if !Path::new("/usr/bin/python3").exists() {
        return skip::because("no python3 here");
    }
    let cluster = Cluster::start(&[0]);
    let each = "import os, subprocess, sys\nwhile os.read(0, 2): subprocess.run(sys.argv[1:], check=True)";
    let script = format!("seq 2 | python3 -c '{each}' peermon run --no-probe --detach true; peermon wait --all");
    assert_eq!(bash(&cluster, &script).stdout.lines().count(), 2);
}

#[test]
fn unset_batch_variable_is_refused() {
    let cluster = Cluster::start(&[0]);
    let script = "#!/bin/bash\n#SBATCH -t 5\necho index $SLURM_ARRAY_TASK_ID ${SLURM_JOB_NAME-none}\n";
    fs::write(cluster.directory.path().join("job.sh"), script).unwrap();
    for command in [
        "submit bash job.sh",
        "submit bash job.sh",
        "peermon run --no-probe bash job.sh",
        "SLURM_ARRAY_TASK_ID=3 submit --export minimal bash job.sh",
        "SLURM_JOB_ID=9 SLURM_ARRAY_TASK_ID=3 submit bash job.sh",
    ] {
        let outcome = bash(&cluster, &format!("{command} || [ $? = 125 ]"));
        assert_eq!(outcome.stdout, "", "{command}");
        assert_mentions(&outcome, "job.sh uses $SLURM_ARRAY_TASK_ID, which");
        assert_mentions(&outcome, "--time 5m");
    }

    for command in [
        "SLURM_ARRAY_TASK_ID=3 peermon run",
        "SLURM_JOB_ID=9 SLURM_JOB_NAME=outer peermon run --env SLURM_ARRAY_TASK_ID=3",
    ] {
        assert_eq!(bash(&cluster, &format!("{command} --no-probe bash job.sh")).stdout, "index 3 none\n");
    }
}

#[test]
fn guarded_batch_variable_is_accepted() {
    let cluster = Cluster::start(&[0]);
    let script = "#SBATCH -t 5\nif [ -n \"$SLURM_JOB_ID\" ]; then cd $SLURM_SUBMIT_DIR; fi\necho ran\n";
    assert_eq!(advice(&cluster, script, "bash job.sh").stdout, "ran\n");
    assert_eq!(advice(&cluster, "echo ran $SLURM_JOB_ID\n", "bash job.sh").stdout, "ran\n");
}

#[test]
fn test_excuses_only_its_variable() {
    let cluster = Cluster::start(&[0]);
    let guard = "#SBATCH -t 5\nif [ -n \"$SLURM_CPUS_PER_TASK\" ]; then echo $SLURM_CPUS_PER_TASK; fi";
    assert_eq!(advice(&cluster, &format!("{guard}\necho ran\n"), "bash job.sh").stdout, "ran\n");

    bash(&cluster, "mkdir scratch");
    let outcome = advice(&cluster, &format!("{guard}\nrm -rf scratch/$SLURM_JOB_ID\n"), "bash job.sh");
    assert_mentions(&outcome, "uses $SLURM_JOB_ID, which");
    assert!(cluster.directory.path().join("scratch").exists());
}

#[test]
fn mention_of_batch_variable_is_no_guard() {
    let cluster = Cluster::start(&[0]);
    for line in [
        "echo SLURM_SUBMIT_DIR=$SLURM_SUBMIT_DIR",
        "printf 'SLURM_SUBMIT_DIR=%s' .",
        "echo \"job ${SLURM_JOB_ID:-none}${SLURM_ARRAY_TASK_ID:+ task $SLURM_ARRAY_TASK_ID}\"",
        "echo [ $SLURM_SUBMIT_DIR ]",
        "true test $SLURM_SUBMIT_DIR",
        "env SLURM_SUBMIT_DIR=${SLURM_SUBMIT_DIR} true",
        "is_batch=${SLURM_JOB_ID:+1}",
        "[ -n \"${1:-$SLURM_JOB_ID}\" ]",
        "[ -z \"$(ls scratch/$SLURM_JOB_ID)\" ]",
    ] {
        let outcome = advice(&cluster, &format!("#SBATCH -t 5\n{line}\ncd $SLURM_SUBMIT_DIR\n"), "bash job.sh");
        assert!(outcome.stderr.contains("$SLURM_SUBMIT_DIR, which"), "{line}: {outcome:?}");
    }
}

#[test]
fn quote_ends_batch_variable() {
    let cluster = Cluster::start(&[0]);
    let script = "#SBATCH -a 1-3\nseq 5 7 | sed -n \"$SLURM_ARRAY_TASK_ID\"p\n";
    assert_eq!(advice(&cluster, script, "--env SLURM_ARRAY_TASK_ID=2 bash job.sh").stdout, "6\n");
}

#[test]
fn argument_does_not_hide_batch_variable() {
    let cluster = Cluster::start(&[0]);
    assert_mentions(&advice(&cluster, "#SBATCH -t 5\necho ${1:-$SLURM_A}\n", "bash job.sh 3"), "uses $SLURM_A");
}

#[test]
fn unmet_need_is_refused() {
    let cluster = Cluster::start(&[1]);
    bash(&cluster, "mkdir run1");
    let path = cluster.directory.path().join("job.sh").display().to_string();
    for (lines, hint, remedy) in [
        ("#SBATCH --array=1-3", "--env SLURM_ARRAY_TASK_ID=INDEX", "--env SLURM_ARRAY_TASK_ID=2"),
        ("#PBS -J 1-3", "--env PBS_ARRAY_INDEX=INDEX", "--env PBS_ARRAY_INDEX=2"),
        ("#SBATCH --gres=gpu:1 -c 999", "add --gpu 1, or --gpu 0", "--gpu 1"),
        ("#PBS -l select=1:ngpus=1", "add --gpu 1, or --gpu 0", "--gpu 0"),
        ("#SBATCH --chdir=run1", &format!("add --chdir run1, and give the script as {path}"), "--chdir run1"),
    ] {
        let script = format!("{lines}\necho ran\n");
        for command in ["bash job.sh", "timeout -s KILL 1.5h bash -o errexit job.sh"] {
            let outcome = advice(&cluster, &script, command);
            assert_eq!(outcome.stdout, "", "{lines}");
            let (_, given_hint) = outcome.stderr.split_once("hint: ").unwrap();
            assert!(given_hint.contains(hint) && !given_hint.contains(';'), "{outcome:?}");
        }
        assert_eq!(advice(&cluster, &script, &format!("{remedy} bash {path}")).stdout, "ran\n", "{lines}");
    }
}

#[test]
fn other_requests_only_get_advice() {
    let cluster = Cluster::start(&[0]);
    for lines in [
        "#SBATCH -c 999 --mem=9T -t 5",
        "#SBATCH -D . --gres=gpu:0",
        "#SBATCH -t 5\ntrue\n#SBATCH --gres=gpu:1 --array=1-3",
        "#SBATCH -t 5\n# srun a.out $SLURM_A\ntrue srun.log",
        "#SBATCH -t 5\n[ -z \"$SLURM_JOB_ID\" ] || srun a.out",
    ] {
        assert_eq!(advice(&cluster, &format!("{lines}\necho ran\n"), "bash job.sh").stdout, "ran\n", "{lines}");
    }
}

#[test]
fn srun_is_refused() {
    let cluster = Cluster::start(&[0]);
    for line in ["srun x | tee log", "srun x &", "true;/usr/bin/srun x"] {
        assert_mentions(&advice(&cluster, &format!("#SBATCH -t 5\nexit\n{line}\n"), "bash job.sh"), "uses srun, which");
    }
}

#[test]
fn srun_with_several_tasks_gets_no_line() {
    let cluster = Cluster::start(&[0]);
    let header = "#SBATCH --nodes=2 --ntasks-per-node=2\nexit";
    let outcome = advice(&cluster, &format!("{header}\nsrun solver\n"), "bash job.sh");
    let (warning, hint) = outcome.stderr.split_once("hint: ").unwrap();
    assert!(!warning.contains("submit it as"), "{outcome:?}");
    assert!(["mpirun", "--mpi", "docs/slurm.md"].iter().all(|text| hint.contains(text)), "{outcome:?}");

    for (line, options) in [("mpirun solver", "--cpus 2 --mpi"), ("torchrun train.py", "-n 2 --cpus 2")] {
        let outcome = advice(&cluster, &format!("{header}\n{line}\n"), "bash job.sh");
        assert!(suggested_command(&outcome).contains(options), "{outcome:?}");
    }
}

#[test]
fn zero_gpus_reserve_none() {
    let cluster = Cluster::start(&[0]);
    let script = r#"
        printf '#SBATCH --gres=gpu:1\necho "[$PEERMON_GPUS]" >>runs; exit 1\n' >job.sh
        submit --name fit --gpu 0 bash job.sh >id
        peermon wait fit || peermon rerun fit --gpu 0 --script current >id
        peermon wait fit || cat runs"#;
    assert_eq!(bash(&cluster, script).stdout, "[]\n[]\n");
}

/// Writes `job.sh`, which is not executable, and returns what `peermon run ARGUMENTS` says about it.
fn advice(cluster: &Cluster, script: &str, arguments: &str) -> Outcome {
    fs::write(cluster.directory.path().join("job.sh"), script).unwrap();
    bash(cluster, &format!("peermon run --no-probe {arguments} || [ $? -lt 128 ]"))
}

#[track_caller]
fn suggested_command(outcome: &Outcome) -> &str {
    let line = outcome.stderr.lines().find(|line| line.starts_with("    peermon run"));
    line.unwrap_or_else(|| panic!("{outcome:?}")).trim()
}

#[test]
fn suggested_command_applies_the_directives() {
    let cluster = Cluster::start(&[1]);
    let script = "#!/bin/bash\n#SBATCH --gres=gpu:1 -J \"it's me\" # a comment\n#SBATCH -N1 -c 1 -t 5 -w node[1-2],other\n\
                  #SBATCH -o %x.out -D sub\necho $PEERMON_GPUS $PEERMON_CPUS $WORD \"$1\"\n";
    assert_eq!(advice(&cluster, script, "--gpu 0 --chdir . bash job.sh runs").stdout, "runs\n");
    assert_mentions(&advice(&cluster, script, "--gpu 0 --chdir . job.sh"), "use ./job.sh");
    let outcome = advice(&cluster, script, "--env WORD=word job.sh 'a  b'");
    assert_mentions(&outcome, "#SBATCH lines of job.sh have no effect");
    // Only a terminal is shown the value.
    assert_mentions(&outcome, "WORD=VALUE");
    let command = suggested_command(&outcome).replace("VALUE", "word");
    let pasted = bash(&cluster, &format!("mkdir sub; peermon wait $({command}); cat sub/it*me.out"));
    assert_eq!((pasted.stdout.as_str(), pasted.stderr.as_str()), ("0 1 word a  b\n", ""));
}

#[test]
fn directives_are_translated() {
    let cluster = Cluster::start(&[0]);
    for (script, options) in [
        ("#SBATCH --mem=4000 --time 30:00", "--memory 4000M --time 0:30:00"),
        ("#SBATCH -t 1\n##SBATCH -t 3\n\n#SBATCH\t--time=2-12\ntrue\n#SBATCH -t 4", "--time 2-12"),
        ("#SBATCH -n 4 -N 2 -c3 --mem-per-cpu=2G", "-n 2 --cpus 6 --memory 12G --env OMP_NUM_THREADS=3"),
        ("#SBATCH --gres=gpu:a100:2,scratch:9 --cpus-per-gpu=4 --mem-per-gpu=8G", "--gpu 2xa100 --cpus 8 --memory 16G"),
        ("#SBATCH --ntasks-per-node=2 --gpus-per-task=1", "--cpus 2 --gpu 2 --env OMP_NUM_THREADS=1"),
        ("#SBATCH --nodes=2 --gpus=4", "-n 2 --gpu 2"),
        ("#SBATCH --nodes=2 --gpus=4\nexit\nmpirun -np 2 a.out", "-n 2 --gpu 2 --mpi"),
        ("#SBATCH -N 3 --ntasks-per-node=2\nexit\nmpirun a.out", "-n 3 --cpus 2 --mpi"),
        ("#SBATCH -n 2 -c 3\nexit\nmpirun a.out", "--cpus 6 --mpi --env OMP_NUM_THREADS=3"),
        ("#PBS -l nodes=2:ppn=4\nexit\nmpirun a.out", "-n 2 --cpus 4 --mpi"),
        ("#SBATCH -o %x-%4j.%%a", "--log %x-%j.%%a --detach"),
        ("#PBS -o logs/", "--log logs/%x.o%j --detach"),
        ("#PBS -o .", "--log ./%x.o%j --detach"),
        ("#PBS -o ${PBS_JOBNAME}.$PBS_JOBID", "--log %x.%j --detach"),
        ("\u{feff}#SBATCH\u{a0}-o %A_%a.out\r\n", "--log %j.out --detach"),
        ("#PBS -N fit\n#PBS -l nodes=1:ppn=4,walltime=1:00:00", "--name fit --cpus 4 --time 1:00:00"),
        ("#PBS -l select=1:ngpus=1:mem=8gb -l walltime=90", "--gpu 1 --memory 8G --time 90s"),
    ] {
        let outcome = advice(&cluster, script, "-- bash -e job.sh");
        assert_eq!(suggested_command(&outcome), format!("peermon run --no-probe {options} -- bash -e job.sh"));
    }
}

#[test]
fn advice_fits_the_directives() {
    let cluster = Cluster::start(&[0]);
    for (options, line, expected) in [
        ("-n 4 -c 2", "echo $SLURM_CPUS_PER_TASK", "$SLURM_CPUS_PER_TASK is not set: use 2\n"),
        ("-c 2", "echo $SLURM_CPUS_PER_TASK", "use $PEERMON_CPUS"),
        ("-N 2 --ntasks-per-node=3", "echo $SLURM_NTASKS", "$SLURM_NTASKS is not set: use 6\n"),
        ("-n 4 -c 2", "srun a.out", "use mpirun -np 4\n"),
        ("-n 4 -c 2", "time mpirun a.out", "use mpirun -np 4\n"),
        ("-N 2", "srun a.out", "add --mpi and use mpirun\n"),
        ("-N 2 -n 4 -c 2", "mpirun a.out", "use mpirun -np 4 -N 2 (MPICH: -ppn 2)\n"),
        ("-N 2 -n 6 -c 2", "mpirun -np 6 a.out", "use mpirun -np 6 -N 3"),
        ("--array=1-40%6", "true", "--max-running"),
        ("-N 2", "true", "on every host"),
        ("-o %N.out", "true", "%N.out has no equivalent"),
    ] {
        assert_mentions(&advice(&cluster, &format!("#SBATCH {options}\nexit\n{line}\n"), "sh job.sh"), expected);
    }
}

#[test]
fn mpirun_needs_rank_count() {
    let cluster = Cluster::start(&[0]);
    for (line, is_reported) in [
        ("A=1 /opt/bin/mpiexec --bind-to none a.out $1", true),
        ("mpirun \\\n -np 1 a.out", false),
        ("mpirun $OPTIONS a.out", false),
        ("mpirun --version", false),
        ("which mpirun mpicc", false),
        ("# mpirun a.out", false),
    ] {
        let outcome = advice(&cluster, &format!("exit\n{line}\n"), "--cpus 1 sh job.sh");
        assert_eq!(outcome.stderr.contains("add --mpi"), is_reported, "{line}: {outcome:?}");
    }
}

#[test]
fn loop_gets_advice_once() {
    let cluster = Cluster::start(&[0]);
    for minutes in [5, 6] {
        // Each job has its own shell and deadline. The shells share this process's session, as those of a terminal do.
        let mut messages = String::new();
        for seed in 1..=3 {
            let script = format!(
                "echo '#SBATCH -t {minutes}' >job.sh; peermon wait $(submit --name fit{seed} sh job.sh {seed})"
            );
            messages += &bash(&cluster, &script).stderr;
        }
        assert_eq!(messages.matches(&format!("--time {minutes}m")).count(), 1, "{messages}");
    }
}

#[test]
fn parts_without_equivalent_are_named() {
    let cluster = Cluster::start(&[0]);
    let script = "#SBATCH --array=1-3 --gres=tmp:5 --mem=0 --new -t 5\n#SBATCH -J 'open\n# $SLURM_COMMENT\n\
                  : srun ${SLURM_ARRAY_TASK_ID} $SLURM_OTHER $SLURM_GIVEN\n#SBATCH -c 2\n";
    let outcome = advice(&cluster, script, "--time=1h --env SLURM_GIVEN=1 sh job.sh");
    for text in "--array=1-3,--gres=tmp:5,--mem=0,--new,line 2,line 5,srun,$SLURM_ARRAY_TASK_ID,$SLURM_OTHER".split(',')
    {
        assert_mentions(&outcome, text);
    }
    assert!(!["COMMENT", "GIVEN", "--time"].iter().any(|text| outcome.stderr.contains(text)), "{outcome:?}");
    assert_eq!(advice(&cluster, script, "cat job.sh").stderr, "");
    assert_mentions(&bash(&cluster, "mv job.sh lr=1.sh; ! peermon run --no-probe sh lr=1.sh"), "--array");
    assert_eq!(advice(&cluster, "#PBS_ROOT=/opt is a comment", "sh job.sh").stderr, "");
}

#[test]
fn slurm_options_get_their_equivalent() {
    let host = crate::support::daemon::Host::new();
    for (options, hint) in [
        ("-t 1:00:00", "use --time 1:00:00"),
        ("-t 2h", "use --time 2h"),
        ("--detach -t 60", "use --time 60m"),
        ("--mem=8G", "use --memory 8G"),
        ("--gres gpu:2", "use --gpu 2"),
        ("--gres=gpu --pty", "use -t"),
        ("-J fit", "use --name fit"),
        ("-w node2", "use --where 'name in (node2)'"),
        ("--cpus-per-task=4", "use --cpus 4"),
        ("-c4", "use --cpus 4"),
        ("-N 1 -n 4 -c 2", "use --cpus 2; -n counts hosts"),
        ("--detach --output=out", "use --log out\n"),
        ("--ntasks=4 -c 2", "OMP_NUM_THREADS=2"),
        ("-N 2", "use -n 2"),
        ("--requeue", "--detach --retries N"),
        ("-p gpu", "--pool"),
        ("--array=1-9", "loop"),
        ("-d afterok:12", "peermon wait JOB"),
        ("-d", "use --detach\n"),
        ("-d --mem=8G", "use --detach; for Slurm's"),
        ("-d head -c 4", "use --detach\n"),
        ("--host node2", "use --where 'name in (node2)'"),
        ("--node=node2,node3", "use --where 'name in (node2,node3)'"),
        ("--detatch", "did you mean '--detach'?"),
    ] {
        let outcome = Caller::spawn(&mut host.command(&format!("run {options} echo started -x 1"))).finish();
        assert_eq!((outcome.code, outcome.stdout.as_str()), (Some(125), ""), "{options}: {outcome:?}");
        assert_mentions(&outcome, hint);
    }
}

#[test]
fn scripts_start_as_in_the_shell() {
    let cluster = Cluster::start(&[0]);
    let script = r#"echo '[[ $# == 1 ]] && echo "$1"' >plain; chmod +x plain; peermon run --no-probe ./plain 'a  b'"#;
    assert_eq!(bash(&cluster, script).stdout, "a  b\n");
    assert_mentions(&advice(&cluster, "true\r\n", "bash job.sh"), "CRLF");
    // The check that passes for the first version must not count for the second.
    let script = "peermon wait $(submit ./plain a); echo '#!python' >plain; ! submit ./plain";
    assert_mentions(&bash(&cluster, script), "interpreter ./python was not found");
}
