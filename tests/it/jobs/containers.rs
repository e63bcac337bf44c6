//! GPU reservations and containers. The engines are stand-ins that print their arguments and wait for the end of their input.

use std::fs;
use std::process::Stdio;

use super::fixture::{Caller, Cluster};

const WARNING: &str = "container does not follow";
const DOCKER_OPTION: &str = r#"--gpus "\"device=$CUDA_VISIBLE_DEVICES\"""#;

fn start_with_engines() -> Cluster {
    let cluster = Cluster::start(&[2]);
    let install = r#"printf '#!/bin/sh\necho "$*"; cat\n' | tee docker podman enroot; chmod +x docker podman enroot"#;
    assert_eq!(cluster.run("run", install).code, Some(0));
    cluster
}

#[test]
fn warning_names_the_engines_option() {
    let cluster = start_with_engines();
    for (engine, arguments, option) in [
        ("./docker", "run --gpus all image", DOCKER_OPTION),
        ("./docker", "container run --gpus=device=7 image", DOCKER_OPTION),
        ("./docker", "run --gpus all -e NVIDIA_VISIBLE_DEVICES=$CUDA_VISIBLE_DEVICES image", DOCKER_OPTION),
        ("./docker", "run --gpus all image yolo train device=0", DOCKER_OPTION),
        ("./docker", "exec box train", "-e CUDA_VISIBLE_DEVICES"),
        ("./podman", "run --device nvidia.com/gpu=all image", "-e CUDA_VISIBLE_DEVICES"),
        ("./podman", "--root /scratch run image", "-e CUDA_VISIBLE_DEVICES"),
        ("./enroot", "start image", "-e CUDA_VISIBLE_DEVICES"),
    ] {
        let mut command = cluster.command("run --gpu 1");
        let outcome = Caller::spawn(command.arg(engine).args(arguments.split(' ')).stdin(Stdio::null())).finish();
        assert_eq!((outcome.code, outcome.stdout.trim()), (Some(0), arguments));
        assert_eq!(outcome.stderr.matches(option).count(), 1, "{outcome:?}");
    }
}

#[cfg(feature = "full-tests")]
#[test]
fn right_options_get_no_warning() {
    let cluster = start_with_engines();
    for script in [
        &format!("./docker run {DOCKER_OPTION} image"),
        r#"./docker run --gpus '"device=0,1"' image device=cuda"#,
        "./docker run --gpus all --env=CUDA_VISIBLE_DEVICES image",
        "./podman run --device nvidia.com/gpu=all -e CUDA_VISIBLE_DEVICES image",
        "./podman run --device=nvidia.com/gpu=1 image",
        &format!("./docker run {DOCKER_OPTION} image yolo train device=3"),
        "./docker run --runtime nvidia -e NVIDIA_VISIBLE_DEVICES=$CUDA_VISIBLE_DEVICES image",
        "./docker run --runtime nvidia -e NVIDIA_VISIBLE_DEVICES=$CUDA_VISIBLE_DEVICES image python train.py --gpus 1",
        &format!("cd .;./docker run -u $(id -u):`id -g` -e 'NOTE=a b' $MORE \\\n  -itv a:b {DOCKER_OPTION} image"),
        &format!("id=$(./docker run --rm {DOCKER_OPTION} image --gpus device=7)"),
        "./docker build .",
        "./docker build . && echo run",
        "./docker compose run train",
    ] {
        let outcome = cluster.run("run --gpu 2", script);
        assert!(outcome.code == Some(0) && !outcome.stderr.contains(WARNING), "{outcome:?}");
    }
}

#[cfg(feature = "full-tests")]
#[test]
fn programs_options_are_not_the_engines() {
    let cluster = start_with_engines();
    let mut gpu_job = cluster.spawn("run --gpu 1", "echo started; cat");
    gpu_job.first_line();

    for (script, should_warn) in [
        ("./docker run image python train.py --gpus 1", false),
        ("./docker run --rm image --gpus=1", false),
        ("./docker run -v a:b -it image --gpus 1", false),
        ("./podman run --replace image ls /dev/kfd", false),
        ("echo --gpus 1; ./docker run image", false),
        ("./docker run -e 'NOTE=a b' --rm --gpus 1 image", true),
        ("./docker run image; ./podman run --device /dev/kfd image", true),
    ] {
        let mut direct = cluster.command("run");
        direct.args(shlex::split(script).unwrap()).stdin(Stdio::null());
        for outcome in [cluster.run("run", script), Caller::spawn(&mut direct).finish()] {
            let has_warning = outcome.stderr.contains("use --gpu to request");
            assert_eq!((outcome.code, has_warning), (Some(0), should_warn), "{script}: {outcome:?}");
        }
    }
    assert_eq!(gpu_job.finish().code, Some(0));
}

#[test]
fn killed_client_is_reported() {
    let cluster = start_with_engines();
    let peermon = |arguments: String| Caller::spawn(&mut cluster.hosts[0].job_command(&arguments));
    for (trap, warning_count) in [("''", 1), ("-", 0)] {
        let script = format!("trap {trap} TERM; sleep 100 | ./docker run image");
        let id = cluster.run("run --detach --grace 2", &script).stdout;
        let mut follower = peermon(format!("logs -f {id}"));
        follower.first_line();

        for output in [peermon(format!("cancel {id}")).finish().stderr, follower.finish().stdout] {
            assert_eq!(output.matches("--init").count(), warning_count, "{output}");
        }
    }
}

#[test]
fn sweep_gets_each_warning_once() {
    let cluster = start_with_engines();
    for (options, variable) in [("--detach --log %a", "SEED"), ("", "PARALLEL_SEQ")] {
        let submit = |number: u8| {
            let mut command = cluster.shell(&format!("run --gpu 2 {options}"), "./docker run --gpus all image");
            Caller::spawn(command.env(variable, number.to_string()).stdin(Stdio::null())).finish()
        };
        let outcomes = [1, 2, 3].map(submit);
        let messages: String = outcomes.iter().map(|outcome| outcome.stderr.as_str()).collect();
        assert_eq!(messages.matches(WARNING).count(), 1, "{messages}");
        assert_eq!(messages.matches("no job arrays").count(), options.matches("%a").count(), "{messages}");

        // Wait for one job at a time, so that each has its own deadline.
        if options.contains("--detach") {
            for outcome in &outcomes {
                let mut wait = cluster.hosts[0].job_command(&format!("wait {}", outcome.stdout));
                assert_eq!(Caller::spawn(&mut wait).finish().code, Some(0));
            }
        }
    }
}

#[test]
fn engine_in_script_is_noticed() {
    let cluster = start_with_engines();
    fs::write(cluster.directory.path().join("job"), "./docker run --gpus all image\n").unwrap();
    let mut job = cluster.spawn("run --gpu 1", "sh job");
    job.wait_for_lines("stderr", WARNING, 1);

    let unreserved = cluster.run("run", "./docker run --gpus all image");
    assert!(unreserved.stderr.contains("use --gpu to request"), "{unreserved:?}");
    assert_eq!(job.finish().code, Some(0));
}

#[test]
fn apptainer_variables_follow_the_reservation() {
    let cluster = Cluster::start(&[2]);
    let print = "echo $APPTAINERENV_CUDA_VISIBLE_DEVICES $SINGULARITYENV_CUDA_VISIBLE_DEVICES";
    let mut nested = cluster.shell("run", print);
    nested.env("APPTAINERENV_CUDA_VISIBLE_DEVICES", "5").stdin(Stdio::null());
    assert_eq!(Caller::spawn(&mut nested).finish().stdout, "\n");

    let single = cluster.run("run --gpu 1", print).stdout;
    assert!(["0 0\n", "1 1\n"].contains(&single.as_str()), "{single}");

    cluster.run("run", &format!("echo '{print}' >apptainer; chmod +x apptainer"));
    fs::write(cluster.directory.path().join("divide"), "CUDA_VISIBLE_DEVICES=1 ./apptainer exec image\n").unwrap();
    for (script, expected) in [
        ("./apptainer exec --cleanenv image", "0,1 0,1\n"),
        ("timeout 1h ./apptainer exec image", "0,1 0,1\n"),
        ("env CUDA_VISIBLE_DEVICES=1 ./apptainer exec image", "\n"),
        ("./apptainer pull image >/dev/null; sh divide", "\n"),
        ("sh divide apptainer", "\n"),
    ] {
        assert_eq!(cluster.run("run --gpu 2", script).stdout, expected, "{script}");
    }
}

#[test]
fn apptainer_without_selection_is_noticed() {
    let cluster = Cluster::start(&[2]);
    let mut job = cluster.spawn("run --gpu 2", "env -i APPTAINER_CONTAINER=image.sif cat");
    job.wait_for_lines("stderr", "APPTAINERENV_CUDA_VISIBLE_DEVICES=$CUDA_VISIBLE_DEVICES", 1);
    assert_eq!(job.finish().code, Some(0));
}
