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
