//! `peermon run -n`: one copy of a job on each of several hosts.

use super::fixture::{Cluster, wait_until_ended};

#[test]
fn ranks_run_on_distinct_hosts() {
    let cluster = Cluster::start(&[0, 0]);
    let outcome = cluster.run("run -n 2", r#"echo "$MASTER_ADDR $MASTER_PORT $PET_NNODES $HOME" >rank$PET_NODE_RANK"#);
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
    let reports = ["rank0", "rank1"].map(|name| std::fs::read_to_string(cluster.directory.path().join(name)).unwrap());
    let [first, second] = reports.each_ref().map(|report| report.trim_end().splitn(4, ' ').collect::<Vec<_>>());
    assert_eq!(first[..3], second[..3]);
    assert_eq!(first[2], "2");
    assert!(first[1].parse::<u16>().is_ok(), "{first:?}");
    assert_ne!(first[3], second[3]);
    let master = cluster.hosts.iter().find(|host| host.address.to_string() == first[0]).expect(first[0]);
    assert_eq!(master.sandbox.home.path().canonicalize().unwrap().to_str(), Some(first[3]));
}

#[test]
fn failed_job_rank_stops_the_other_ranks() {
    let cluster = Cluster::start(&[0, 0]);
    let script = r#"if [ "$PET_NODE_RANK" = 0 ]; then echo "pid $$"; touch started; exec sleep 120; fi
        timeout 60 sh -c 'until [ -e started ]; do sleep 0.1; done'; exit 9"#;
    let outcome = cluster.run("run -n 2", script);
    assert_eq!(outcome.code, Some(9), "{outcome:?}");
    wait_until_ended(outcome.stdout.trim_end());
}
