# Sample alert rules for Prometheus, for the metrics of strake-metrics.socket.
groups:
  - name: machines
    rules:
      - alert: MachineHasCriticalProblem
        expr: machine_problem{severity="critical"} > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: {{ $labels.kind }} {{ $labels.subject }}"
          description: Run `strakectl health` on the machine for the cause and the next step.
      - alert: MachineNeedsAttention
        expr: machine_problem{severity="warning"} > 0
        for: 2h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: {{ $labels.kind }} {{ $labels.subject }}"
          description: Run `strakectl health` on the machine for the cause and the next step.
      - alert: MachineIsSilent
        # In a job with another name, this alert ends a day after the machine's last response.
        expr: >-
          up{job="machines"} == 0
          or (up == 0 and on (job, instance) max_over_time(machine_info[1d]))
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} no longer serves its metrics"
      - alert: UpdateChecksHaveStopped
        expr: time() - machine_update_last_check_timestamp_seconds > 86400 and machine_update_automatic == 1
        for: 2h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has had no successful update check for a day"
      - alert: UpdateWasRolledBack
        expr: machine_update_rolled_back == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has rolled back its last update"
      - alert: RebootIsOverdue
        expr: machine_reboot_pending == 1
        for: 8d
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has needed a reboot for more than a week"
      - alert: DiskWillFillUp
        expr: >-
          predict_linear(machine_filesystem_avail_bytes[6h], 86400) < 0
          and machine_filesystem_avail_bytes / machine_filesystem_size_bytes < 0.4
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.mountpoint }} on {{ $labels.instance }} will be full within a day"
