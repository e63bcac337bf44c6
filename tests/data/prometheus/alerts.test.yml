# Input for `promtool test rules`. The test inserts the manual's query for GPU_HOURS.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: a crash alerts, but a clean shutdown, a short outage and a readdressed host do not
    interval: 1m
    input_series:
      - { series: 'peermon_state{instance="crashed",state="suspect"}', values: 0 1 0x9 }
      - { series: 'peermon_state{instance="crashed",state="dead"}', values: 0 0 1x9 }
      - { series: 'peermon_state{instance="off",state="left"}', values: 1x11 }
      - { series: 'peermon_state{instance="brief",state="dead"}', values: 0 0 1 1 0x7 }
      - { series: 'peermon_state{instance="moved",node_id="1",state="dead"}', values: 1x11 }
      - { series: 'peermon_alive{instance="moved",node_id="2"}', values: 1x11 }
    alert_rule_test:
      - eval_time: 3m
        alertname: PeermonHostDown
        exp_alerts:
          - exp_labels: { instance: crashed, severity: critical }
            exp_annotations: { summary: crashed is down }
      - { eval_time: 10m, alertname: PeermonMetricsMissing, exp_alerts: [] }
      - eval_time: 30m
        alertname: PeermonMetricsMissing
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations: { summary: Prometheus gets no metrics from peermon serve }

  - name: full and shrinking disks alert, but small steady ones and large ones do not
    interval: 1m
    input_series:
      - { series: 'peermon_disk_free_bytes{instance="a",disk="full"}', values: 0x180 }
      - { series: 'peermon_disk_free_bytes{instance="a",disk="shrinking"}', values: 64e9x59 32e9x59 16e9x60 }
      - { series: 'peermon_disk_free_bytes{instance="a",disk="steady"}', values: 5e8x180 }
      - { series: 'peermon_disk_free_bytes{instance="a",disk="large"}', values: 2e12x89 1e12x90 }
    alert_rule_test:
      - eval_time: 3h
        alertname: PeermonDiskFilling
        exp_alerts:
          - exp_labels: { instance: a, disk: full, severity: warning }
            exp_annotations: { summary: full on a is full or filling up }
          - exp_labels: { instance: a, disk: shrinking, severity: warning }
            exp_annotations: { summary: shrinking on a is full or filling up }

  - name: checks alert at their own level
    interval: 1m
    input_series:
      - { series: 'peermon_check_failing{instance="a",check="sshd",level="failing"}', values: 1x9 }
      - { series: 'peermon_check_failing{instance="a",check="reboot",level="warning"}', values: 1x9 }
    alert_rule_test:
      - { eval_time: 4m, alertname: PeermonCheckFailing, exp_alerts: [] }
      - eval_time: 5m
        alertname: PeermonCheckFailing
        exp_alerts:
          - exp_labels: { instance: a, check: sshd, level: failing, severity: critical }
            exp_annotations: { summary: Check sshd fails on a }
      - eval_time: 5m
        alertname: PeermonCheckWarning
        exp_alerts:
          - exp_labels: { instance: a, check: reboot, level: warning, severity: warning }
            exp_annotations: { summary: Check reboot warns on a }

  - name: failed and idle reserved GPUs alert, but working and free ones do not
    interval: 1m
    input_series:
      - { series: 'peermon_gpu_state{instance="a",gpu="0",state="failed"}', values: 1x40 }
      - { series: 'peermon_gpu_state{instance="a",gpu="1",state="failed"}', values: 0x40 }
      - { series: 'peermon_gpu_state{instance="a",gpu="1",state="reserved"}', values: 1x40 }
      - { series: 'peermon_gpu_utilization_ratio{instance="a",gpu="1"}', values: 0x40 }
      - { series: 'peermon_gpu_state{instance="a",gpu="2",state="reserved"}', values: 1x40 }
      - { series: 'peermon_gpu_utilization_ratio{instance="a",gpu="2"}', values: 0x19 0.9 0x19 }
      - { series: 'peermon_gpu_state{instance="a",gpu="3",state="reserved"}', values: 0x40 }
      - { series: 'peermon_gpu_utilization_ratio{instance="a",gpu="3"}', values: 0x40 }
      - { series: 'peermon_gpu_state{instance="a",gpu="4",state="reserved"}', values: 1x40 }
      - { series: 'peermon_gpu_utilization_ratio{instance="a",gpu="4"}', values: 0x40 }
      - { series: 'peermon_gpu_set_aside{instance="a",gpu="4"}', values: 1x40 }
      - { series: 'peermon_gpu_state{instance="a",gpu="5",state="reserved"}', values: 1x40 }
      - { series: 'peermon_gpu_utilization_ratio{instance="a",gpu="5"}', values: 0x40 }
      - { series: 'peermon_gpu_user_share_ratio{instance="a",gpu="5",user="bob"}', values: 1x40 }
    alert_rule_test:
      - eval_time: 2m
        alertname: PeermonGpuFailed
        exp_alerts:
          - exp_labels: { instance: a, gpu: "0", state: failed, severity: critical }
            exp_annotations: { summary: GPU 0 on a has failed }
      - { eval_time: 29m, alertname: PeermonGpuReservedButIdle, exp_alerts: [] }
      - eval_time: 35m
        alertname: PeermonGpuReservedButIdle
        exp_alerts:
          - exp_labels: { instance: a, gpu: "1", state: reserved, severity: warning }
            exp_annotations: { summary: GPU 1 on a is reserved but idle }
          - exp_labels: { instance: a, gpu: "5", state: reserved, user: bob, severity: warning }
            exp_annotations: { summary: GPU 5 on a is reserved by bob but idle }

  - name: an isolated watcher raises one alert
    interval: 1m
    input_series:
      - { series: 'peermon_isolated{instance="a"}', values: 1x5 0x5 }
      - { series: 'peermon_state{instance="b",state="dead"}', values: 1x5 0x5 }
      - { series: 'peermon_state{instance="c",state="dead"}', values: 1x11 }
    alert_rule_test:
      - { eval_time: 4m, alertname: PeermonHostDown, exp_alerts: [] }
      - eval_time: 4m
        alertname: PeermonIsolated
        exp_alerts:
          - exp_labels: { instance: a, severity: critical }
            exp_annotations: { summary: a has lost contact with all other hosts }
      - eval_time: 9m
        alertname: PeermonHostDown
        exp_alerts:
          - exp_labels: { instance: c, severity: critical }
            exp_annotations: { summary: c is down }

  - name: GPU-hours add up across GPUs and split a shared one
    interval: 30s
    input_series:
      - { series: 'peermon_gpu_user_share_ratio{instance="a",gpu="0",user="ada"}', values: 1x239 stale }
      - { series: 'peermon_gpu_user_share_ratio{instance="b",gpu="0",user="ada"}', values: 0.5x119 stale }
      - { series: 'peermon_gpu_user_share_ratio{instance="b",gpu="0",user="bob"}', values: 0.5x119 stale }
    promql_expr_test:
      - expr: GPU_HOURS
        eval_time: 3h
        exp_samples:
          - { labels: '{user="ada"}', value: 2.5 }
          - { labels: '{user="bob"}', value: 0.5 }

  - name: an out-of-memory kill alerts at once, and a shortage if it lasts
    interval: 1m
    input_series:
      - { series: 'peermon_check_failing{instance="a",check="oom",level="warning"}', values: 1x9 }
      - { series: 'peermon_check_failing{instance="a",check="memory",level="warning"}', values: 1x9 }
    alert_rule_test:
      - eval_time: 1m
        alertname: PeermonOutOfMemory
        exp_alerts:
          - exp_labels: { instance: a, check: oom, level: warning, severity: warning }
            exp_annotations: { summary: a ran out of memory and killed a process }
      - eval_time: 8m
        alertname: PeermonCheckWarning
        exp_alerts:
          - exp_labels: { instance: a, check: memory, level: warning, severity: warning }
            exp_annotations: { summary: Check memory warns on a }

  - name: the GPUs of a drained host are not free
    interval: 1m
    input_series:
      - { series: 'peermon_gpus_free{instance="drained"}', values: 4 4 }
      - { series: 'peermon_offered{instance="drained"}', values: 0 0 }
      - { series: 'peermon_gpus_free{instance="open"}', values: 0 1 }
      - { series: 'peermon_offered{instance="open"}', values: 1 1 }
    promql_expr_test:
      - expr: FREE_GPUS
        eval_time: 0m
        exp_samples: [{ labels: "{}", value: 0 }]
      - expr: FREE_GPUS
        eval_time: 1m
        exp_samples: [{ labels: "{}", value: 1 }]
