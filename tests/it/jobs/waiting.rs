//! Requests that wait because of work outside peermon.

use super::fixture::Cluster;

#[test]
fn memory_shortage_names_what_is_available() {
    let cluster = Cluster::start(&[0, 0]);
    cluster.hosts[1].write("proc/meminfo", "MemTotal: 16777216 kB\nMemFree: 4194304 kB\nMemAvailable: 11534336 kB\n");
    let job = cluster.spawn("run --memory 14G", "true");
    job.wait_for_lines("stderr", "available is about 11.0 GiB", 1);
    cluster.hosts[0].wait_for("jobs", "not enough memory (at most 11.0 GiB available)");
}

#[test]
fn memory_figure_never_covers_request() {
    let cluster = Cluster::start(&[0]);
    cluster.hosts[0].write("proc/meminfo", "MemTotal: 67108864 kB\nMemFree: 4194304 kB\nMemAvailable: 16777216 kB\n");
    cluster.hosts[0].wait_for("query --all --json", r#""memory_total_bytes":68719476736"#);
    let running = cluster.spawn("run --memory 10G", "echo started; cat");
    running.first_line();

    let waiting = cluster.spawn("run --memory 10G", "true");
    let message = waiting.wait_for_lines("stderr", "memory", 1).remove(0);
    assert!(!message.contains("is about"), "{message}");
    cluster.hosts[0].wait_for("jobs", "not enough memory\n");
}

/// Returns the first message of a job that waits for node1's busy GPU, after one that waits for `condition`.
fn message_behind(cluster: &Cluster, condition: &str) -> String {
    let running = cluster.spawn("run --gpu 1 --where name==node1", "echo started; cat");
    running.first_line();
    let earlier = cluster.spawn(&format!("run --gpu 1 --where {condition}"), "true");
    earlier.wait_for_lines("stderr", "waiting", 1);

    let later = cluster.spawn("run --gpu 1 --where name==node1", "true");
    later.wait_for_lines("stderr", "queue position", 1).remove(0)
}

#[test]
fn job_for_another_host_takes_no_place() {
    let cluster = Cluster::start(&[1, 1]);
    cluster.hosts[1].change_drain("drain node2 --reason repair");
    cluster.hosts[0].wait_for("query --all --output csv --fields drain_reason", "repair");

    let message = message_behind(&cluster, "name==node2");
    assert!(message.contains("queue position 1 "), "{message}");
}

#[test]
fn job_awaiting_low_load_keeps_its_place() {
    let cluster = Cluster::start(&[1]);
    cluster.hosts[0].write("proc/loadavg", "5.00 5.00 5.00 6/100 4242\n");
    cluster.hosts[0].wait_for("query --all --output csv --fields load1", "5");

    let message = message_behind(&cluster, "load1<1");
    assert!(message.contains("queue position 2 "), "{message}");
}

#[test]
fn unreserved_gpu_use_sets_nothing_aside() {
    let cluster = Cluster::start(&[2]);
    cluster.hosts[0].write("proc/nvml", "gpu NVIDIA_A100 40960 20000 80 1 0\ngpu NVIDIA_A100 40960 0 0 0 0\n");
    cluster.wait_for_free_gpus(1);
    let large_job = cluster.spawn("run --gpu 2", "true");
    large_job.wait_for_lines("stderr", "queue position", 1);
    // The request chooses a host at the end of its first round, and asks it again a second later.
    std::thread::sleep(std::time::Duration::from_secs(2));
    let outcome = cluster.run("run --gpu 1 --no-wait", "echo $CUDA_VISIBLE_DEVICES");
    assert_eq!(outcome.stdout, "1\n", "{outcome:?}");
}
