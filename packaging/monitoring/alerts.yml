# Prometheus alert rules. Every box exports the whole cluster, so the rules drop `instance`.
# A rule on holdfast_problem keeps its `severity` label. `holdfast health` on any box has the cause and the remedy.
groups:
  - name: holdfast
    rules:
      - alert: HoldfastBoxDown
        expr: max without (instance) (holdfast_problem{code="box-away"})
        for: 2m
        annotations:
          summary: "{{ $labels.path }} is unreachable"

      - alert: HoldfastNoLeader
        expr: max without (instance) (holdfast_problem{code="no-leader"})
        for: 2m
        annotations:
          summary: "A box has no leader and refuses requests"

      - alert: HoldfastVolumeDown
        expr: max without (instance) (holdfast_problem{code=~"volume-stopped|volume-frozen|request-hung|filesystem-stopped|primary-away|service-down"})
        for: 1m
        annotations:
          summary: "{{ $labels.path }} does not serve I/O: {{ $labels.code }}"

      - alert: HoldfastSplitBrain
        expr: max without (instance) (holdfast_problem{code="split-brain"})
        for: 1m
        annotations:
          summary: "The copies of {{ $labels.path }} have diverged"

      - alert: HoldfastPoolFull
        expr: max without (instance) (holdfast_problem{code="pool-full"})
        for: 1m
        annotations:
          summary: "{{ $labels.path }} is full"

      - alert: HoldfastDiskFailing
        expr: max without (instance) (holdfast_problem{code=~"disk-failing|disk-unusable|storage-unusable|pool-incomplete"})
        for: 2m
        annotations:
          summary: "{{ $labels.path }} needs attention: {{ $labels.code }}"

      - alert: HoldfastSnapshotMissed
        expr: max without (instance) (holdfast_problem{code="schedule-missed"})
        for: 5m
        annotations:
          summary: "{{ $labels.path }} misses its snapshot schedule"

      - alert: HoldfastBackup
        expr: max without (instance) (holdfast_problem{code=~"backup-unready|backup-failed|backup-stale"})
        for: 30m
        annotations:
          summary: "{{ $labels.path }}: {{ $labels.code }}"
          description: >-
            {{ $volume := reReplaceAll "^volumes/" "" $labels.path -}}
            {{ range query (printf `time() - (max by (kind) (holdfast_backup_timestamp_seconds{volume="%s"}) > 0)` $volume) -}}
            The newest {{ .Labels.kind }} is {{ .Value | humanizeDuration }} old. {{ end -}}
            {{ range query (printf `max by (kind, error) (holdfast_backup_error{volume="%s"})` $volume) -}}
            The last {{ .Labels.kind }} failed: {{ .Labels.error }}. {{ end }}See holdfast health.

      # One alert for all volumes.
      - alert: HoldfastRedundancyReduced
        expr: count without (path) (max without (instance, code) (holdfast_problem{code=~"volume-degraded|single-copy"}))
        for: 15m
        annotations:
          summary: "{{ $value }} volumes lack a copy"

      # All other codes, including those of later versions.
      - alert: HoldfastProblem
        expr: |
          max without (instance) (holdfast_problem{severity!="advice",
            code!~"box-away|no-leader|volume-stopped|volume-frozen|request-hung|filesystem-stopped|primary-away|service-down|split-brain|pool-full",
            code!~"backup-unready|backup-failed|backup-stale|initial-sync",
            code!~"disk-failing|disk-unusable|storage-unusable|pool-incomplete|schedule-missed|volume-degraded|single-copy|box-maintenance"})
        for: 15m
        annotations:
          summary: "{{ $labels.path }}: {{ $labels.code }}"

      - alert: HoldfastLeaderFlapping
        expr: max without (instance) (increase(holdfast_leader_changes_total[30m])) > 5
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The leader keeps changing"

      - alert: HoldfastMetricsStale
        expr: time() - holdfast_timestamp_seconds > 120
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "The daemon or the metrics timer on {{ $labels.instance }} has stopped"

      - alert: HoldfastMetricsAbsent
        expr: absent(holdfast_info)
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "No box exports metrics"
