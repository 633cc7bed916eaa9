# Prometheus alerting rules for SlimFaas. docs/operations/monitoring.md explains how to load them.
# Each description ends with a command that shows the cause.
#
# "for: 10s" requires two consecutive evaluations, so that a leader election does not fire an alert.
# Prometheus renames our label "job" to "exported_job", unless the scrape configuration sets honor_labels.
groups:
  - name: slimfaas
    rules:
      - alert: SlimFaasSilent
        expr: absent(slimfaas_build_info)
        for: 10s
        labels:
          severity: critical
        annotations:
          summary: "Prometheus cannot scrape any SlimFaas program"
          description: "Either all edges, queue nodes and scalers are down, or the scrape configuration is wrong. Check the targets in Prometheus, then run: slimfaas cluster"
          runbook_url: https://github.com/slimfaas/slimfaas/blob/main/docs/operations/monitoring.md

      - alert: SlimFaasNoEdge
        expr: group by (namespace) (slimfaas_build_info) unless group by (namespace) (slimfaas_edge_functions)
        for: 10s
        labels:
          severity: critical
        annotations:
          summary: "No edge is up, so functions cannot be called"
          description: "Prometheus sees other SlimFaas programs, but no edge. Restart the edges. To see why they stopped, run: slimfaas{{ with $labels.namespace }} -n {{ . }}{{ end }} logs edge"
          runbook_url: https://github.com/slimfaas/slimfaas/blob/main/docs/operations/troubleshooting.md

      - alert: SlimFaasNoMajority
        expr: group by (namespace) (slimfaas_build_info) unless group by (namespace) (slimfaas_queue_leader == 1)
        for: 10s
        labels:
          severity: critical
        annotations:
          summary: "The queue has no leader, so async calls are rejected and functions do not scale to zero"
          description: "A majority of queue nodes are down or cannot reach each other. If all are down, sleeping functions cannot wake either. Restart the nodes or repair the network. To list the nodes, run: slimfaas{{ with $labels.namespace }} -n {{ . }}{{ end }} cluster"
          runbook_url: https://github.com/slimfaas/slimfaas/blob/main/docs/operations/troubleshooting.md

      - alert: SlimFaasNoScalerLeads # a queue without a leader causes this too, but has its own alert
        expr: |
          group by (namespace) (slimfaas_queue_leader == 1)
            unless group by (namespace) (slimfaas_scaler_leading == 1)
        for: 10s
        labels:
          severity: critical
        annotations:
          summary: "No scaler is the leader, so functions do not scale down or out"
          description: "If no scaler is running, sleeping functions cannot wake either. Start a scaler. To see what a running one is waiting for, run: slimfaas{{ with $labels.namespace }} -n {{ . }}{{ end }} logs scaler"
          runbook_url: https://github.com/slimfaas/slimfaas/blob/main/docs/operations/troubleshooting.md

      # Each queue node should have a link to every other node that is up, and each edge a link to one of them.
      # A cluster's only member has no links, even if other installations have the same labels.
      - alert: SlimFaasBusLinkDown
        expr: |
          (slimfaas_bus_peers unless slimfaas_queue_members == 1) < on (namespace, job) group_left ()
            count by (namespace, job) (slimfaas_bus_peers unless slimfaas_queue_members == 1) - 1
          or
          slimfaas_edge_bus_connected == 0 and on (namespace) slimfaas_bus_peers
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has been missing a link of the message bus for 5 minutes"
          description: "Cold starts can be late or hang. Check that the queue nodes reach each other on port 6222, and that edges and scalers reach them on port 4222. To see the effects, run: slimfaas{{ with $labels.namespace }} -n {{ . }}{{ end }} doctor"
          runbook_url: https://github.com/slimfaas/slimfaas/blob/main/docs/operations/troubleshooting.md

      # The series is 0 during a start that is within its timeout.
      - alert: SlimFaasFunctionDoesNotStart
        expr: slimfaas_scaler_function_failed_start_seconds > 120
        for: 10s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.function }} has had no ready replica for {{ $value | humanizeDuration }}"
          description: "The function should be awake but fails to start, so its callers get 503. To see why, run: slimfaas{{ with $labels.namespace }} -n {{ . }}{{ end }} explain {{ $labels.function }}"
          runbook_url: https://github.com/slimfaas/slimfaas/blob/main/docs/operations/troubleshooting.md

      - alert: SlimFaasQueueStalled
        expr: max by (namespace, function, cause) (slimfaas_edge_queue_stalled)
        for: 10s
        labels:
          severity: warning
        annotations:
          summary: "The async calls of {{ $labels.function }} are stalled: {{ $labels.cause }}"
          description: "Calls are due, but none has been completed within the attempt timeout. To see the details and the remedy, run: slimfaas{{ with $labels.namespace }} -n {{ . }}{{ end }} doctor"
          runbook_url: https://github.com/slimfaas/slimfaas/blob/main/docs/operations/troubleshooting.md

      # Unlike SlimFaasTrouble, this also fires for one burst, because a refused call is lost unless its caller retries.
      - alert: SlimFaasQueueFull
        expr: max by (namespace, function) (slimfaas_edge_trouble{kind="queue-full"})
        for: 10s
        labels:
          severity: warning
        annotations:
          summary: "The queue refuses requests with 429{{ with $labels.function }}, because of {{ . }}{{ end }}"
          description: "A limit on unfinished calls, bytes or idempotency keys is reached. To see which, and the remedy, run: slimfaas{{ with $labels.namespace }} -n {{ . }}{{ end }} doctor"
          runbook_url: https://github.com/slimfaas/slimfaas/blob/main/docs/guides/async-calls.md#limits

      - alert: SlimFaasCallsWait
        expr: slimfaas_async_oldest_due_seconds > 300
        for: 10s
        labels:
          severity: warning
        annotations:
          summary: "An async call to {{ $labels.function }} has been waiting for {{ $value | humanizeDuration }}"
          description: "The function fails to start, or gets more calls than its replicas can handle. Fix the start, or raise its replicas or concurrency. To see which applies, run: slimfaas{{ with $labels.namespace }} -n {{ . }}{{ end }} explain {{ $labels.function }}"
          runbook_url: https://github.com/slimfaas/slimfaas/blob/main/docs/operations/troubleshooting.md

      # A function's counter starts at 0, so its first dead letters count as an increase. The second term covers calls
      # that fail before Prometheus has scraped that 0: the series is new, but the node is not. Without dead
      # letters there is nothing to look at, as after a preview was erased, or when a removed function returns.
      - alert: SlimFaasDeadLetters
        expr: |
          (
            increase(slimfaas_async_dead_total[10m]) > 0
            or
            (slimfaas_async_dead_total > 0 unless slimfaas_async_dead_total offset 10m)
              and on (namespace, instance) (slimfaas_queue_applied_index offset 10m)
          ) and slimfaas_dead_letters > 0
            and on (namespace, instance) slimfaas_queue_leader == 1
        labels:
          severity: warning
        annotations:
          summary: "Async calls to {{ $labels.function }} failed permanently"
          description: "The queue keeps them as dead letters. After fixing the cause, retry them with \"slimfaas dead-letters redrive\". To see why they failed, run: slimfaas{{ with $labels.namespace }} -n {{ . }}{{ end }} dead-letters list {{ $labels.function }}"
          runbook_url: https://github.com/slimfaas/slimfaas/blob/main/docs/operations/troubleshooting.md

      # A timestamp also covers messages that expired before Prometheus first scraped the subscription.
      - alert: SlimFaasStreamMessagesExpired
        expr: time() - max by (namespace, stream, function) (slimfaas_stream_last_expired_timestamp_seconds > 0) < 600
        labels:
          severity: critical
        annotations:
          summary: "Messages of stream {{ $labels.stream }} expired before {{ $labels.function }} processed them"
          description: "The function is down or too slow for the stream's retention, and these messages are lost to it. Fix the function, or raise SlimFaas/StreamMaxAge, SlimFaas/StreamMaxLength or QUEUE_STREAM_BYTES. To see its lag, run: slimfaas{{ with $labels.namespace }} -n {{ . }}{{ end }} streams ls {{ $labels.stream }}"
          runbook_url: https://github.com/slimfaas/slimfaas/blob/main/docs/guides/streams.md

      # A subscription that has ended has no series of its own. Each leader reports the same count, hence no increase().
      - alert: SlimFaasStreamBacklogDropped
        expr: >-
          max by (namespace, stream) (slimfaas_stream_lost_total)
          > min by (namespace, stream) (min_over_time(slimfaas_stream_lost_total[10m]))
          unless on (namespace, stream) (time() - (slimfaas_stream_last_expired_timestamp_seconds > 0) < 660)
        labels:
          severity: critical
        annotations:
          summary: "A missing subscriber of stream {{ $labels.stream }} has lost its unprocessed messages"
          description: "A subscriber was missing for longer than QUEUE_ORPHAN_DEAD_AFTER, and its subscription has ended. The log of the queue's leader names the function. If it still needs these messages, deploy it and replay those that the stream retains. To see the stream, run: slimfaas{{ with $labels.namespace }} -n {{ . }}{{ end }} streams ls {{ $labels.stream }}"
          runbook_url: https://github.com/slimfaas/slimfaas/blob/main/docs/guides/streams.md

      - alert: SlimFaasScheduleFails
        expr: slimfaas_job_schedule_overdue_seconds > 3600
        for: 10s
        labels:
          severity: warning
        annotations:
          summary: "Schedule \"{{ $labels.schedule }}\" of job {{ or $labels.exported_job $labels.job }} should have succeeded {{ $value | humanizeDuration }} ago"
          description: "The job's runs are failing, hanging or not starting. To list them with their results, run: slimfaas{{ with $labels.namespace }} -n {{ . }}{{ end }} jobs {{ or $labels.exported_job $labels.job }}"
          runbook_url: https://github.com/slimfaas/slimfaas/blob/main/docs/operations/troubleshooting.md

      - alert: SlimFaasScheduledCallFails
        expr: slimfaas_function_schedule_overdue_seconds > 3600
        for: 10s
        labels:
          severity: warning
        annotations:
          summary: "Schedule \"{{ $labels.schedule }}\" of {{ $labels.function }} should have succeeded {{ $value | humanizeDuration }} ago"
          description: "The scheduled calls are failing, skipped or not starting. To see the cause and its remedy, run: slimfaas{{ with $labels.namespace }} -n {{ . }}{{ end }} doctor"
          runbook_url: https://github.com/slimfaas/slimfaas/blob/main/docs/operations/troubleshooting.md

      # The dashboard's health problems that have no alert of their own. Every edge reports those of all edges.
      # A single burst of failed calls is reported for a minute, which is too short to fire this alert.
      - alert: SlimFaasTrouble
        expr: max by (namespace, kind, function) (slimfaas_edge_trouble{kind=~"failing|crashing|broken|stuck|node-away|clock-skew|unwatched|stream-refused|no-table|no-platform"})
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ with $labels.function }}{{ . }}{{ else }}SlimFaas{{ end }} has a health problem: {{ $labels.kind }}"
          description: "The edges have reported this problem for 2 minutes. To see its cause and remedy, run: slimfaas{{ with $labels.namespace }} -n {{ . }}{{ end }} doctor"
          runbook_url: https://github.com/slimfaas/slimfaas/blob/main/docs/operations/troubleshooting.md

      - alert: SlimFaasDiskFills
        # The margin is that of `slimfaas doctor`.
        expr: >-
          slimfaas_queue_disk_used_ratio
            > slimfaas_queue_disk_reject_ratio - clamp_max((1 - slimfaas_queue_disk_reject_ratio) * 2 / 3, 0.1)
          and slimfaas_queue_disk_level == 0
        for: 10s
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.instance }} is {{ $value | humanizePercentage }} full"
          description: "The node is close to the usage at which it rejects async calls. Free or add disk space. To see the backlog of async calls, run: slimfaas{{ with $labels.namespace }} -n {{ . }}{{ end }} calls"
          runbook_url: https://github.com/slimfaas/slimfaas/blob/main/docs/operations/troubleshooting.md

      - alert: SlimFaasDiskFull
        expr: slimfaas_queue_disk_level > 0
        for: 10s
        labels:
          severity: critical
        annotations:
          summary: "The disk of {{ $labels.instance }} is full, so it rejects async calls"
          description: "Free or add disk space, and the node accepts calls again. To see the backlog of async calls, run: slimfaas{{ with $labels.namespace }} -n {{ . }}{{ end }} calls"
          runbook_url: https://github.com/slimfaas/slimfaas/blob/main/docs/operations/troubleshooting.md

      # The margin is that of `slimfaas doctor`: a tenth of the validity period, and at most 30 days.
      - alert: SlimFaasCertificateExpires
        expr: |
          min by (namespace, use) (
            slimfaas_certificate_expiration_timestamp_seconds - time()
              < clamp_max((slimfaas_certificate_expiration_timestamp_seconds
                - slimfaas_certificate_not_before_timestamp_seconds) / 10, 30 * 86400)
          )
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The {{ $labels.use }} certificate of SlimFaas expires in {{ $value | humanizeDuration }}"
          description: "Its renewal has failed or is not set up. After it expires, the programs cannot reach each other, and async calls get 503. To see the remedy, run: slimfaas{{ with $labels.namespace }} -n {{ . }}{{ end }} doctor"
          runbook_url: https://github.com/slimfaas/slimfaas/blob/main/docs/operations/troubleshooting.md

      # All counters in one scrape of a queue node are read at the same Raft index, so the next two rules need no
      # tolerance. They should never fire.
      - alert: SlimFaasRunsNotConserved
        expr: |
          slimfaas_job_accepted_total + slimfaas_job_fired_total
            != slimfaas_job_succeeded_total + slimfaas_job_failed_total + slimfaas_job_cancelled_total
             + slimfaas_job_queued + slimfaas_job_running
        labels:
          severity: critical
        annotations:
          summary: "The run counters of job {{ or $labels.exported_job $labels.job }} do not add up on {{ $labels.instance }}"
          description: "accepted + fired does not equal succeeded + failed + cancelled + queued + running. A run was lost or counted twice, which is a bug in SlimFaas. Keep the node's data directory and report the bug. To save the log, run: slimfaas{{ with $labels.namespace }} -n {{ . }}{{ end }} logs queue --tail all > queue.log"
          runbook_url: https://github.com/slimfaas/slimfaas/blob/main/docs/operations/monitoring.md

      - alert: SlimFaasCallsNotConserved
        expr: |
          slimfaas_async_accepted_total + slimfaas_async_redriven_total
            != slimfaas_async_succeeded_total + slimfaas_async_dead_total + slimfaas_async_cancelled_total
             + slimfaas_async_queued + slimfaas_async_running + slimfaas_async_waiting
        labels:
          severity: critical
        annotations:
          summary: "The async call counters of {{ $labels.function }} do not add up on {{ $labels.instance }}"
          description: "accepted + redriven does not equal succeeded + dead + cancelled + queued + running + waiting. A call was lost or counted twice, which is a bug in SlimFaas. Keep the node's data directory and report the bug. To save the log, run: slimfaas{{ with $labels.namespace }} -n {{ . }}{{ end }} logs queue --tail all > queue.log"
          runbook_url: https://github.com/slimfaas/slimfaas/blob/main/docs/operations/monitoring.md
