# Alert rules for Prometheus, one for each thing that should wake a person; docs/operations/monitoring.md says how to load them. The line to type
# is in the text: "slimfaas" is the command of docs/guides/command-line.md.
#
# "for: 10s" means two evaluations in a row: a leader that changes is seen once.
groups:
  - name: slimfaas
    rules:
      - alert: SlimFaasSilent
        expr: absent(slimfaas_build_info)
        for: 10s
        labels:
          severity: critical
        annotations:
          summary: "No program of SlimFaas answers Prometheus"
          description: "Either all of them are down, or Prometheus looks in the wrong place. Type: slimfaas cluster"

      - alert: SlimFaasNoEdge
        expr: group by (namespace) (slimfaas_build_info) unless group by (namespace) (slimfaas_edge_functions)
        for: 10s
        labels:
          severity: critical
        annotations:
          summary: "No edge is up: nobody can call a function"
          description: "Type: slimfaas{{ with $labels.namespace }} -n {{ . }}{{ end }} logs edge"

      - alert: SlimFaasNoMajority
        expr: group by (namespace) (slimfaas_build_info) unless group by (namespace) (slimfaas_queue_leader == 1)
        for: 10s
        labels:
          severity: critical
        annotations:
          summary: "The queue has no leader: async calls are refused, and no function goes to sleep"
          description: "Most queue nodes are down or do not reach each other. If all are down, functions that sleep do not wake. Type: slimfaas{{ with $labels.namespace }} -n {{ . }}{{ end }} cluster"

      - alert: SlimFaasNoScalerLeads # without a leading queue node there cannot be one, and that has its own alert
        expr: |
          group by (namespace) (slimfaas_queue_leader == 1)
            unless group by (namespace) (slimfaas_scaler_leading == 1)
        for: 10s
        labels:
          severity: critical
        annotations:
          summary: "No scaler leads: functions neither sleep nor get more replicas"
          description: "If no scaler runs, functions that sleep do not wake. Type: slimfaas{{ with $labels.namespace }} -n {{ . }}{{ end }} logs scaler"

      - alert: SlimFaasFunctionDoesNotStart
        expr: slimfaas_scaler_function_unready_seconds > 120
        for: 10s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.function }} does not start: no replica has been ready for {{ $value | humanizeDuration }}"
          description: "Its callers get 503. Type: slimfaas{{ with $labels.namespace }} -n {{ . }}{{ end }} explain {{ $labels.function }}"

      - alert: SlimFaasCallsWait
        expr: slimfaas_async_oldest_due_seconds > 300
        for: 10s
        labels:
          severity: warning
        annotations:
          summary: "An async call of {{ $labels.function }} has been due for {{ $value | humanizeDuration }}"
          description: "The function does not start, or has more calls than its replicas take. Type: slimfaas{{ with $labels.namespace }} -n {{ . }}{{ end }} explain {{ $labels.function }}"

      # A function's counter begins at 0 when the queue first hears of the function, so that its first dead letters are an increase.
      # The second part is for calls that die before Prometheus has seen that 0: the counter is new, on a node that is not.
      - alert: SlimFaasDeadLetters
        expr: |
          (
            increase(slimfaas_async_dead_total[10m]) > 0
            or
            (slimfaas_async_dead_total > 0 unless slimfaas_async_dead_total offset 10m)
              and on (namespace, instance) (slimfaas_queue_applied_index offset 10m)
          ) and on (namespace, instance) slimfaas_queue_leader == 1
        labels:
          severity: warning
        annotations:
          summary: "Async calls of {{ $labels.function }} have failed for good"
          description: "The list says why; \"redrive\" in place of \"list\" sends them again. Type: slimfaas{{ with $labels.namespace }} -n {{ . }}{{ end }} dead-letters list {{ $labels.function }}"

      - alert: SlimFaasScheduleFails
        expr: slimfaas_job_schedule_overdue_seconds > 3600
        for: 10s
        labels:
          severity: warning
        annotations:
          summary: "The schedule \"{{ $labels.schedule }}\" of the job {{ $labels.job }} should have succeeded {{ $value | humanizeDuration }} ago"
          description: "Its runs fail, or do not start. Type: slimfaas{{ with $labels.namespace }} -n {{ . }}{{ end }} jobs {{ $labels.job }}"

      # What the live page says, of the kinds that have no alert of their own above. Every edge tells of all edges.
      # Calls that failed once are a trouble for a minute, and ring nobody.
      - alert: SlimFaasTrouble
        expr: max by (namespace, kind, function) (slimfaas_edge_trouble{kind=~"failing|crashing|broken|stuck|node-away|clock-skew|unwatched|no-table"})
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ with $labels.function }}{{ . }}{{ else }}SlimFaas{{ end }} has a trouble: {{ $labels.kind }}"
          description: "The list says why, and what to do. Type: slimfaas{{ with $labels.namespace }} -n {{ . }}{{ end }} ls"

      - alert: SlimFaasDiskFills
        expr: slimfaas_queue_disk_used_ratio > 0.75 and slimfaas_queue_disk_level == 0
        for: 10s
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.instance }} is {{ $value | humanizePercentage }} full"
          description: "From 85 % on it refuses async calls (QUEUE_DISK_REFUSE_PERCENT). What waits for whom: slimfaas{{ with $labels.namespace }} -n {{ . }}{{ end }} calls"

      - alert: SlimFaasDiskFull
        expr: slimfaas_queue_disk_level > 0
        for: 10s
        labels:
          severity: critical
        annotations:
          summary: "The disk of {{ $labels.instance }} is full: async calls are refused"
          description: "Free some space, and they are accepted again. What waits for whom: slimfaas{{ with $labels.namespace }} -n {{ . }}{{ end }} calls"

      # The figures of one scrape of one queue node are true at one applied index, so this is exact: it has no tolerance, and must never
      # ring.
      - alert: SlimFaasRunsNotConserved
        expr: |
          slimfaas_job_accepted_total + slimfaas_job_fired_total
            != slimfaas_job_succeeded_total + slimfaas_job_failed_total + slimfaas_job_cancelled_total
             + slimfaas_job_queued + slimfaas_job_running
        labels:
          severity: critical
        annotations:
          summary: "Runs of the job {{ $labels.job }} do not add up on {{ $labels.instance }}"
          description: "accepted + fired is not succeeded + failed + cancelled + queued + running. A run was lost or counted twice: keep the node's data directory. Type: slimfaas{{ with $labels.namespace }} -n {{ . }}{{ end }} logs queue --tail 100000 > queue.log"

      - alert: SlimFaasCallsNotConserved
        expr: |
          slimfaas_async_accepted_total + slimfaas_async_redriven_total
            != slimfaas_async_succeeded_total + slimfaas_async_dead_total + slimfaas_async_cancelled_total
             + slimfaas_async_queued + slimfaas_async_running + slimfaas_async_waiting
        labels:
          severity: critical
        annotations:
          summary: "Calls of {{ $labels.function }} do not add up on {{ $labels.instance }}"
          description: "accepted + redriven is not succeeded + dead + cancelled + queued + running + waiting. A call was lost or counted twice: keep the node's data directory. Type: slimfaas{{ with $labels.namespace }} -n {{ . }}{{ end }} logs queue --tail 100000 > queue.log"
