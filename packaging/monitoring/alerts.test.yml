# For `promtool test rules`. tests/monitoring/prometheus.rs also runs the rules on simulated faults.
rule_files: [alerts.yml]
tests:
  - name: a reboot raises no alert, and an outage raises one for all observers
    interval: 1m
    input_series:
      - series: holdfast_problem{instance="a",code="box-away",severity="critical",path="nodes/box3"}
        values: 1 1 stale 1x5
      - series: holdfast_problem{instance="b",code="box-away",severity="critical",path="nodes/box3"}
        values: 1 1 stale 1x5
    alert_rule_test:
      - {eval_time: 4m, alertname: HoldfastBoxDown}
      - eval_time: 5m
        alertname: HoldfastBoxDown
        exp_alerts:
          - exp_labels: {code: box-away, severity: critical, path: nodes/box3}
            exp_annotations: {summary: nodes/box3 is unreachable}

  - name: an unknown code raises an alert, and advice does not
    interval: 1m
    input_series:
      - {series: 'holdfast_problem{code="new",severity="warning",path="."}', values: 1x20}
      - {series: 'holdfast_problem{code="quorum-advice",severity="advice",path="."}', values: 1x20}
    alert_rule_test:
      - eval_time: 16m
        alertname: HoldfastProblem
        exp_alerts:
          - exp_labels: {code: new, severity: warning, path: .}
            exp_annotations: {summary: ".: new"}

  - name: the alerts that no simulated fault raises
    interval: 1m
    input_series:
      - {series: holdfast_timestamp_seconds, values: 0x20}
      - {series: holdfast_leader_changes_total, values: 0+1x20}
      - {series: 'holdfast_problem{code="no-leader"}', values: 1x20}
      - {series: 'holdfast_problem{code="volume-stopped"}', values: 1x20}
    promql_expr_test:
      - eval_time: 20m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="HoldfastLeaderFlapping"}', value: 1}
          - {labels: '{alertname="HoldfastMetricsAbsent"}', value: 1}
          - {labels: '{alertname="HoldfastMetricsStale"}', value: 1}
          - {labels: '{alertname="HoldfastNoLeader"}', value: 1}
          - {labels: '{alertname="HoldfastVolumeDown"}', value: 1}

  - name: a failed backup raises an alert with its age and error
    interval: 1m
    input_series:
      - {series: 'holdfast_problem{code="backup-failed",severity="warning",path="volumes/db"}', values: 1x61}
      - {series: 'holdfast_backup_timestamp_seconds{volume="db",kind="backup"}', values: 60x61}
      - {series: 'holdfast_backup_error{volume="db",kind="backup",error="wrong password"}', values: 1x61}
      - {series: 'holdfast_backup_error{volume="web",kind="backup",error="no space left"}', values: 1x61}
    alert_rule_test:
      - eval_time: 61m
        alertname: HoldfastBackup
        exp_alerts:
          - exp_labels: {code: backup-failed, severity: warning, path: volumes/db}
            exp_annotations:
              summary: "volumes/db: backup-failed"
              description: "The newest backup is 1h 0m 0s old. The last backup failed: wrong password. See holdfast health."
