# Alert rules for the metrics of `peermon serve`. They need a scrape of /metrics?all=1 with honor_labels.
groups:
  - name: peermon
    rules:
      # A host that was shut down cleanly has the state "left" and raises no alert.
      - alert: PeermonHostDown
        expr: >
          max by (instance) (peermon_state{state=~"suspect|dead"}) == 1 unless on (instance) peermon_alive == 1
          unless on () min(peermon_isolated) == 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} is down"

      # An isolated daemon sees every other host as dead, so this replaces their alerts.
      - alert: PeermonIsolated
        expr: peermon_isolated == 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has lost contact with all other hosts"

      # The forecast counts only below 50 GiB, so that one large write to a roomy disk raises no alert.
      - alert: PeermonDiskFilling
        expr: >
          peermon_disk_free_bytes < 100 * 2^20
          or (peermon_disk_free_bytes < 50 * 2^30 and predict_linear(peermon_disk_free_bytes[3h], 6 * 3600) < 0)
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.disk }} on {{ $labels.instance }} is full or filling up"

      - alert: PeermonCheckFailing
        expr: peermon_check_failing{level="failing"} == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Check {{ $labels.check }} fails on {{ $labels.instance }}"

      # This includes the warnings that need no configuration, such as memory, disk, io and heat.cpu.
      - alert: PeermonCheckWarning
        expr: peermon_check_failing{level="warning",check!="oom"} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Check {{ $labels.check }} warns on {{ $labels.instance }}"

      # A host reports a kill for five minutes.
      - alert: PeermonOutOfMemory
        expr: peermon_check_failing{check="oom"} == 1
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} ran out of memory and killed a process"

      - alert: PeermonRebootRequired
        expr: peermon_reboot_required == 1
        for: 7d
        labels: { severity: info }
        annotations:
          summary: "{{ $labels.instance }} has needed a reboot for a week"

      - alert: PeermonGpuFailed
        expr: peermon_gpu_state{state="failed"} == 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "GPU {{ $labels.gpu }} on {{ $labels.instance }} has failed"

      # The first line adds the user, if names are exported. A GPU that is set aside has no job yet.
      - alert: PeermonGpuReservedButIdle
        expr: >
          (label_replace(peermon_gpu_user_share_ratio, "state", "reserved", "", "") or ignoring (user) peermon_gpu_state)
          and ignoring (user) peermon_gpu_state{state="reserved"} == 1
          and ignoring (user, state) peermon_gpu_utilization_ratio < 0.05
          unless ignoring (user, state) peermon_gpu_set_aside == 1
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "GPU {{ $labels.gpu }} on {{ $labels.instance }} is reserved{{ with $labels.user }} by {{ . }}{{ end }} but idle"

      # Without the metrics, every other alert resolves.
      - alert: PeermonMetricsMissing
        expr: absent(peermon_alive)
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: Prometheus gets no metrics from peermon serve
