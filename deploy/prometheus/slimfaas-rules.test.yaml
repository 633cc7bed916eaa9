# promtool test rules deploy/prometheus/slimfaas-rules.test.yaml
# For each alert: it fires within two scrapes of its fault, and not during normal operation.
rule_files: [slimfaas-rules.yaml]
evaluation_interval: 15s

tests:
  - name: a quiet run, in which both leaders change, a node restarts and a function takes a minute to start
    interval: 15s
    input_series:
      - {series: 'slimfaas_build_info{namespace="shop", instance="edge-0", program="edge"}', values: 1x80}
      - {series: 'slimfaas_build_info{namespace="shop", instance="queue-0", program="queue"}', values: 1x80}
      - {series: 'slimfaas_build_info{namespace="shop", instance="scaler-0", program="scaler"}', values: 1x80}
      - {series: 'slimfaas_edge_functions{namespace="shop", instance="edge-0"}', values: 3x80}
      # For one scrape nobody seems to lead: the nodes are asked one after the other.
      - {series: 'slimfaas_queue_leader{namespace="shop", instance="queue-0"}', values: 1x19 0x60}
      - {series: 'slimfaas_queue_leader{namespace="shop", instance="queue-1"}', values: 0x20 1x59}
      - {series: 'slimfaas_queue_leader{namespace="shop", instance="queue-2"}', values: 0x10 _x4 0x65}
      - {series: 'slimfaas_queue_applied_index{namespace="shop", instance="queue-0"}', values: 5+3x80}
      - {series: 'slimfaas_queue_applied_index{namespace="shop", instance="queue-1"}', values: 5+3x80}
      - {series: 'slimfaas_scaler_leading{namespace="shop", instance="scaler-0"}', values: 1x29 0x50}
      - {series: 'slimfaas_scaler_leading{namespace="shop", instance="scaler-1"}', values: 0x30 1x49}
      - {series: 'slimfaas_scaler_function_failed_start_seconds{namespace="shop", instance="scaler-0", function="slow"}', values: 1+15x4 stale}
      - {series: 'slimfaas_async_oldest_due_seconds{namespace="shop", instance="queue-0", function="slow"}', values: 1+15x10 0x10}
      # The function had dead letters once, an hour before.
      - {series: 'slimfaas_async_dead_total{namespace="shop", instance="queue-0", function="slow"}', values: 4x80}
      - {series: 'slimfaas_async_dead_total{namespace="shop", instance="queue-1", function="slow"}', values: 4x80}
      - {series: 'slimfaas_async_accepted_total{namespace="shop", instance="queue-0", function="slow"}', values: 10+2x80}
      - {series: 'slimfaas_async_redriven_total{namespace="shop", instance="queue-0", function="slow"}', values: 1x80}
      - {series: 'slimfaas_async_succeeded_total{namespace="shop", instance="queue-0", function="slow"}', values: 3+2x80}
      - {series: 'slimfaas_async_cancelled_total{namespace="shop", instance="queue-0", function="slow"}', values: 1x80}
      - {series: 'slimfaas_async_queued{namespace="shop", instance="queue-0", function="slow"}', values: 1x80}
      - {series: 'slimfaas_async_running{namespace="shop", instance="queue-0", function="slow"}', values: 1x80}
      - {series: 'slimfaas_async_waiting{namespace="shop", instance="queue-0", function="slow"}', values: 1x80}
      # A run of this schedule takes ten minutes, and is late for a moment when it has ended and its end is not known.
      - {series: 'slimfaas_job_schedule_overdue_seconds{namespace="shop", instance="queue-0", job="backup", schedule="0 3 * * *", id="1"}', values: 0x40 600 0x39}
      - {series: 'slimfaas_job_accepted_total{namespace="shop", instance="queue-0", job="backup"}', values: 2x80}
      - {series: 'slimfaas_job_fired_total{namespace="shop", instance="queue-0", job="backup"}', values: 1x40 2x40}
      - {series: 'slimfaas_job_succeeded_total{namespace="shop", instance="queue-0", job="backup"}', values: 1x80}
      - {series: 'slimfaas_job_failed_total{namespace="shop", instance="queue-0", job="backup"}', values: 1x80}
      - {series: 'slimfaas_job_cancelled_total{namespace="shop", instance="queue-0", job="backup"}', values: 0x80}
      - {series: 'slimfaas_job_queued{namespace="shop", instance="queue-0", job="backup"}', values: 1x80}
      - {series: 'slimfaas_job_running{namespace="shop", instance="queue-0", job="backup"}', values: 0x40 1x40}
      - {series: 'slimfaas_queue_disk_used_ratio{namespace="shop", instance="queue-0"}', values: 0.6x80}
      - {series: 'slimfaas_queue_disk_level{namespace="shop", instance="queue-0"}', values: 0x80}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[20m])', eval_time: 20m, exp_samples: []}

  - name: everything is down
    interval: 15s
    input_series:
      - {series: 'slimfaas_build_info{instance="edge-0"}', values: 1x4 stale}
    alert_rule_test:
      - {alertname: SlimFaasSilent, eval_time: 1m, exp_alerts: []}
      - alertname: SlimFaasSilent
        eval_time: 1m30s
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: "Prometheus cannot scrape any SlimFaas program"
              description: "Either all edges, queue nodes and scalers are down, or the scrape configuration is wrong. Check the targets in Prometheus, then run: slimfaas cluster"
              runbook_url: https://github.com/slimfaas/slimfaas/blob/main/docs/operations/monitoring.md

  - name: the edges of one installation are gone, those of another are not
    interval: 15s
    input_series:
      - {series: 'slimfaas_build_info{namespace="shop", instance="queue-0"}', values: 1x20}
      - {series: 'slimfaas_edge_functions{namespace="shop", instance="edge-0"}', values: 3x4 stale}
      - {series: 'slimfaas_build_info{namespace="bank", instance="edge-0"}', values: 1x20}
      - {series: 'slimfaas_edge_functions{namespace="bank", instance="edge-0"}', values: 3x20}
    alert_rule_test:
      - {alertname: SlimFaasNoEdge, eval_time: 1m, exp_alerts: []}
      - alertname: SlimFaasNoEdge
        eval_time: 1m30s
        exp_alerts:
          - exp_labels: {severity: critical, namespace: shop}
            exp_annotations:
              summary: "No edge is up, so functions cannot be called"
              description: "Prometheus sees other SlimFaas programs, but no edge. Restart the edges. To see why they stopped, run: slimfaas -n shop logs edge"
              runbook_url: https://github.com/slimfaas/slimfaas/blob/main/docs/operations/troubleshooting.md

  - name: two of three queue nodes are down, so the third has no leader, and then no scaler leads either
    interval: 15s
    input_series:
      - {series: 'slimfaas_build_info{instance="edge-0"}', values: 1x20}
      - {series: 'slimfaas_queue_leader{instance="queue-0"}', values: 1x4 stale}
      - {series: 'slimfaas_queue_leader{instance="queue-1"}', values: 0x4 stale}
      - {series: 'slimfaas_queue_leader{instance="queue-2"}', values: 0x20}
      - {series: 'slimfaas_scaler_leading{instance="scaler-0"}', values: 1x4 0x16}
    alert_rule_test:
      - {alertname: SlimFaasNoMajority, eval_time: 1m, exp_alerts: []}
      - alertname: SlimFaasNoMajority
        eval_time: 1m30s
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: "The queue has no leader, so async calls are rejected and functions do not scale to zero"
              description: "A majority of queue nodes are down or cannot reach each other. If all are down, sleeping functions cannot wake either. Restart the nodes or repair the network. To list the nodes, run: slimfaas cluster"
              runbook_url: https://github.com/slimfaas/slimfaas/blob/main/docs/operations/troubleshooting.md
      - {alertname: SlimFaasNoScalerLeads, eval_time: 3m, exp_alerts: []} # one alert for one fault

  - name: the only scaler is down
    interval: 15s
    input_series:
      - {series: 'slimfaas_build_info{instance="edge-0"}', values: 1x20}
      - {series: 'slimfaas_queue_leader{instance="queue-0"}', values: 1x20}
      - {series: 'slimfaas_scaler_leading{instance="scaler-0"}', values: 1x4 stale}
    alert_rule_test:
      - {alertname: SlimFaasNoScalerLeads, eval_time: 1m, exp_alerts: []}
      - alertname: SlimFaasNoScalerLeads
        eval_time: 1m30s
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: "No scaler is the leader, so functions do not scale down or out"
              description: "If no scaler is running, sleeping functions cannot wake either. Start a scaler. To see what a running one is waiting for, run: slimfaas logs scaler"
              runbook_url: https://github.com/slimfaas/slimfaas/blob/main/docs/operations/troubleshooting.md

  - name: one function crashes, while another starts slowly but within its timeout
    interval: 15s
    input_series:
      - {series: 'slimfaas_scaler_function_unready_seconds{namespace="shop", instance="scaler-0", function="cart"}', values: 0+15x20}
      - {series: 'slimfaas_scaler_function_failed_start_seconds{namespace="shop", instance="scaler-0", function="cart"}', values: 0+15x20}
      - {series: 'slimfaas_scaler_function_unready_seconds{namespace="shop", instance="scaler-0", function="model"}', values: 0+15x20}
      - {series: 'slimfaas_scaler_function_failed_start_seconds{namespace="shop", instance="scaler-0", function="model"}', values: 0x20}
    alert_rule_test:
      - {alertname: SlimFaasFunctionDoesNotStart, eval_time: 2m, exp_alerts: []}
      - alertname: SlimFaasFunctionDoesNotStart
        eval_time: 2m30s
        exp_alerts:
          - exp_labels: {severity: critical, namespace: shop, instance: scaler-0, function: cart}
            exp_annotations:
              summary: "cart has had no ready replica for 2m 30s"
              description: "The function should be awake but fails to start, so its callers get 503. To see why, run: slimfaas -n shop explain cart"
              runbook_url: https://github.com/slimfaas/slimfaas/blob/main/docs/operations/troubleshooting.md

  - name: a start hangs until its timeout of 10 minutes, and the function goes back to sleep
    interval: 15s
    input_series:
      - {series: 'slimfaas_scaler_function_unready_seconds{namespace="shop", instance="scaler-0", function="cart"}', values: 0+15x39 stale}
      - {series: 'slimfaas_scaler_function_failed_start_seconds{namespace="shop", instance="scaler-0", function="cart"}', values: 0x39 600x19 stale}
    alert_rule_test:
      - {alertname: SlimFaasFunctionDoesNotStart, eval_time: 9m45s, exp_alerts: []}
      - alertname: SlimFaasFunctionDoesNotStart
        eval_time: 10m15s
        exp_alerts:
          - exp_labels: {severity: critical, namespace: shop, instance: scaler-0, function: cart}
            exp_annotations:
              summary: "cart has had no ready replica for 10m 0s"
              description: "The function should be awake but fails to start, so its callers get 503. To see why, run: slimfaas -n shop explain cart"
              runbook_url: https://github.com/slimfaas/slimfaas/blob/main/docs/operations/troubleshooting.md
      - {alertname: SlimFaasFunctionDoesNotStart, eval_time: 15m, exp_alerts: []}

  - name: a queue is stalled, which two edges report
    interval: 15s
    input_series:
      - {series: 'slimfaas_edge_queue_stalled{instance="edge-0", function="mail", cause="busy"}', values: 1x4}
      - {series: 'slimfaas_edge_queue_stalled{instance="edge-1", function="mail", cause="busy"}', values: 1x4}
    alert_rule_test:
      - alertname: SlimFaasQueueStalled
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: warning, function: mail, cause: busy}
            exp_annotations:
              summary: "The async calls of mail are stalled: busy"
              description: "Calls are due, but none has been completed within the attempt timeout. To see the details and the remedy, run: slimfaas doctor"
              runbook_url: https://github.com/slimfaas/slimfaas/blob/main/docs/operations/troubleshooting.md

  - name: calls wait too long
    interval: 15s
    input_series:
      - {series: 'slimfaas_async_oldest_due_seconds{instance="queue-0", function="mail"}', values: 0+15x40}
    alert_rule_test:
      - {alertname: SlimFaasCallsWait, eval_time: 5m, exp_alerts: []}
      - alertname: SlimFaasCallsWait
        eval_time: 5m30s
        exp_alerts:
          - exp_labels: {severity: warning, instance: queue-0, function: mail}
            exp_annotations:
              summary: "An async call to mail has been waiting for 5m 30s"
              description: "The function fails to start, or gets more calls than its replicas can handle. Fix the start, or raise its replicas or concurrency. To see which applies, run: slimfaas explain mail"
              runbook_url: https://github.com/slimfaas/slimfaas/blob/main/docs/operations/troubleshooting.md

  - name: dead letters of a function whose counter began at 0, and of one whose counter began with them; each node counts them, and only the leader alerts
    interval: 15s
    input_series:
      - {series: 'slimfaas_queue_leader{instance="queue-0"}', values: 1x160}
      - {series: 'slimfaas_queue_leader{instance="queue-1"}', values: 0x160}
      - {series: 'slimfaas_queue_applied_index{instance="queue-0"}', values: 1+1x160}
      - {series: 'slimfaas_queue_applied_index{instance="queue-1"}', values: 1+1x160}
      - {series: 'slimfaas_async_dead_total{instance="queue-0", function="mail"}', values: 0x60 1x100}
      - {series: 'slimfaas_async_dead_total{instance="queue-1", function="mail"}', values: 0x60 1x100}
      - {series: 'slimfaas_dead_letters{instance="queue-0", function="mail"}', values: 0x60 1x100}
      - {series: 'slimfaas_dead_letters{instance="queue-1", function="mail"}', values: 0x60 1x100}
      # A preview that was erased right after its dead letter.
      - {series: 'slimfaas_async_dead_total{instance="queue-0", function="api.pr-7"}', values: 0x56 1x100}
      - {series: 'slimfaas_dead_letters{instance="queue-0", function="api.pr-7"}', values: 0x56 1 0x100}
      - {series: 'slimfaas_async_dead_total{instance="queue-0", function="new"}', values: _x61 2x100}
      - {series: 'slimfaas_async_dead_total{instance="queue-1", function="new"}', values: _x61 2x100}
      - {series: 'slimfaas_dead_letters{instance="queue-0", function="new"}', values: _x61 2x100}
      - {series: 'slimfaas_dead_letters{instance="queue-1", function="new"}', values: _x61 2x100}
      # This function returns after its removal, with the count of dead letters that have long expired.
      - {series: 'slimfaas_async_dead_total{instance="queue-0", function="back"}', values: _x61 2x100}
      - {series: 'slimfaas_dead_letters{instance="queue-0", function="back"}', values: _x61 0x100}
    alert_rule_test:
      - {alertname: SlimFaasDeadLetters, eval_time: 15m, exp_alerts: []}
      - alertname: SlimFaasDeadLetters
        eval_time: 15m30s
        exp_alerts:
          - exp_labels: {severity: warning, instance: queue-0, function: mail}
            exp_annotations:
              summary: "Async calls to mail failed permanently"
              description: "The queue keeps them as dead letters. After fixing the cause, retry them with \"slimfaas dead-letters redrive\". To see why they failed, run: slimfaas dead-letters list mail"
              runbook_url: https://github.com/slimfaas/slimfaas/blob/main/docs/operations/troubleshooting.md
          - exp_labels: {severity: warning, instance: queue-0, function: new}
            exp_annotations:
              summary: "Async calls to new failed permanently"
              description: "The queue keeps them as dead letters. After fixing the cause, retry them with \"slimfaas dead-letters redrive\". To see why they failed, run: slimfaas dead-letters list new"
              runbook_url: https://github.com/slimfaas/slimfaas/blob/main/docs/operations/troubleshooting.md
      - {alertname: SlimFaasDeadLetters, eval_time: 26m, exp_alerts: []} # there are no new ones any more

  - name: a disk fills, and then is full
    interval: 15s
    input_series:
      - {series: 'slimfaas_queue_disk_used_ratio{instance="queue-0"}', values: 0.7x4 0.8x19 0.9x20}
      - {series: 'slimfaas_queue_disk_reject_ratio{instance="queue-0"}', values: 0.85x45}
      - {series: 'slimfaas_queue_disk_level{instance="queue-0"}', values: 0x24 1x20}
    alert_rule_test:
      - {alertname: SlimFaasDiskFills, eval_time: 1m, exp_alerts: []}
      - alertname: SlimFaasDiskFills
        eval_time: 1m30s
        exp_alerts:
          - exp_labels: {severity: warning, instance: queue-0}
            exp_annotations:
              summary: "The disk of queue-0 is 80% full"
              description: "The node is close to the usage at which it rejects async calls. Free or add disk space. To see the backlog of async calls, run: slimfaas calls"
              runbook_url: https://github.com/slimfaas/slimfaas/blob/main/docs/operations/troubleshooting.md
      - {alertname: SlimFaasDiskFull, eval_time: 6m, exp_alerts: []}
      - {alertname: SlimFaasDiskFills, eval_time: 6m30s, exp_alerts: []} # the next one has taken over
      - alertname: SlimFaasDiskFull
        eval_time: 6m30s
        exp_alerts:
          - exp_labels: {severity: critical, instance: queue-0}
            exp_annotations:
              summary: "The disk of queue-0 is full, so it rejects async calls"
              description: "Free or add disk space, and the node accepts calls again. To see the backlog of async calls, run: slimfaas calls"
              runbook_url: https://github.com/slimfaas/slimfaas/blob/main/docs/operations/troubleshooting.md

  - name: the disk warning follows the effective limit
    interval: 15s
    input_series:
      - {series: 'slimfaas_queue_disk_used_ratio{instance="large"}', values: 0.989x4 0.991x4}
      - {series: 'slimfaas_queue_disk_reject_ratio{instance="large"}', values: 0.994x9}
      - {series: 'slimfaas_queue_disk_level{instance="large"}', values: 0x9}
      - {series: 'slimfaas_queue_disk_used_ratio{instance="small"}', values: 0.74x4 0.76x4}
      - {series: 'slimfaas_queue_disk_reject_ratio{instance="small"}', values: 0.85x9}
      - {series: 'slimfaas_queue_disk_level{instance="small"}', values: 0x9}
      - {series: 'slimfaas_queue_disk_used_ratio{instance="explicit"}', values: 0.39x4 0.41x4}
      - {series: 'slimfaas_queue_disk_reject_ratio{instance="explicit"}', values: 0.5x9}
      - {series: 'slimfaas_queue_disk_level{instance="explicit"}', values: 0x9}
    alert_rule_test:
      - {alertname: SlimFaasDiskFills, eval_time: 1m, exp_alerts: []}
      - alertname: SlimFaasDiskFills
        eval_time: 1m30s
        exp_alerts:
          - exp_labels: {severity: warning, instance: large}
            exp_annotations:
              summary: "The disk of large is 99.1% full"
              description: "The node is close to the usage at which it rejects async calls. Free or add disk space. To see the backlog of async calls, run: slimfaas calls"
              runbook_url: https://github.com/slimfaas/slimfaas/blob/main/docs/operations/troubleshooting.md
          - exp_labels: {severity: warning, instance: small}
            exp_annotations:
              summary: "The disk of small is 76% full"
              description: "The node is close to the usage at which it rejects async calls. Free or add disk space. To see the backlog of async calls, run: slimfaas calls"
              runbook_url: https://github.com/slimfaas/slimfaas/blob/main/docs/operations/troubleshooting.md
          - exp_labels: {severity: warning, instance: explicit}
            exp_annotations:
              summary: "The disk of explicit is 41% full"
              description: "The node is close to the usage at which it rejects async calls. Free or add disk space. To see the backlog of async calls, run: slimfaas calls"
              runbook_url: https://github.com/slimfaas/slimfaas/blob/main/docs/operations/troubleshooting.md

  - name: a call is lost
    interval: 15s
    input_series:
      - {series: 'slimfaas_async_accepted_total{instance="queue-0", function="mail"}', values: 5x20}
      - {series: 'slimfaas_async_redriven_total{instance="queue-0", function="mail"}', values: 0x20}
      - {series: 'slimfaas_async_succeeded_total{instance="queue-0", function="mail"}', values: 5x4 4x16}
      - {series: 'slimfaas_async_dead_total{instance="queue-0", function="mail"}', values: 0x20}
      - {series: 'slimfaas_async_cancelled_total{instance="queue-0", function="mail"}', values: 0x20}
      - {series: 'slimfaas_async_queued{instance="queue-0", function="mail"}', values: 0x20}
      - {series: 'slimfaas_async_running{instance="queue-0", function="mail"}', values: 0x20}
      - {series: 'slimfaas_async_waiting{instance="queue-0", function="mail"}', values: 0x20}
    alert_rule_test:
      - {alertname: SlimFaasCallsNotConserved, eval_time: 1m, exp_alerts: []}
      - alertname: SlimFaasCallsNotConserved
        eval_time: 1m30s
        exp_alerts:
          - exp_labels: {severity: critical, instance: queue-0, function: mail}
            exp_annotations:
              summary: "The async call counters of mail do not add up on queue-0"
              description: "accepted + redriven does not equal succeeded + dead + cancelled + queued + running + waiting. A call was lost or counted twice, which is a bug in SlimFaas. Keep the node's data directory and report the bug. To save the log, run: slimfaas logs queue --tail all > queue.log"
              runbook_url: https://github.com/slimfaas/slimfaas/blob/main/docs/operations/monitoring.md

  - name: a scheduled call fails
    interval: 15s
    input_series:
      - {series: 'slimfaas_function_schedule_overdue_seconds{instance="queue-0", function="shop", schedule="0 3 * * *", id="1"}', values: 3540+15x20}
    alert_rule_test:
      - {alertname: SlimFaasScheduledCallFails, eval_time: 1m, exp_alerts: []}
      - alertname: SlimFaasScheduledCallFails
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, instance: queue-0, function: shop, schedule: "0 3 * * *", id: "1"}
            exp_annotations:
              summary: "Schedule \"0 3 * * *\" of shop should have succeeded 1h 1m 0s ago"
              description: "The scheduled calls are failing, skipped or not starting. To see the cause and its remedy, run: slimfaas doctor"
              runbook_url: https://github.com/slimfaas/slimfaas/blob/main/docs/operations/troubleshooting.md

  - name: a schedule fails each night, and a run is lost
    interval: 15s
    input_series:
      - {series: 'slimfaas_job_schedule_overdue_seconds{instance="queue-0", job="slimfaas", exported_job="backup", schedule="0 3 * * *", id="1"}', values: 3540+15x20}
      - {series: 'slimfaas_job_accepted_total{instance="queue-0", job="slimfaas", exported_job="backup"}', values: 1x20}
      - {series: 'slimfaas_job_fired_total{instance="queue-0", job="slimfaas", exported_job="backup"}', values: 1x20}
      - {series: 'slimfaas_job_succeeded_total{instance="queue-0", job="slimfaas", exported_job="backup"}', values: 0x20}
      - {series: 'slimfaas_job_failed_total{instance="queue-0", job="slimfaas", exported_job="backup"}', values: 2x4 1x16}
      - {series: 'slimfaas_job_cancelled_total{instance="queue-0", job="slimfaas", exported_job="backup"}', values: 0x20}
      - {series: 'slimfaas_job_queued{instance="queue-0", job="slimfaas", exported_job="backup"}', values: 0x20}
      - {series: 'slimfaas_job_running{instance="queue-0", job="slimfaas", exported_job="backup"}', values: 0x20}
    alert_rule_test:
      - {alertname: SlimFaasScheduleFails, eval_time: 1m, exp_alerts: []}
      - {alertname: SlimFaasRunsNotConserved, eval_time: 1m, exp_alerts: []}
      - alertname: SlimFaasScheduleFails
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, instance: queue-0, job: slimfaas, exported_job: backup, schedule: "0 3 * * *", id: "1"}
            exp_annotations:
              summary: "Schedule \"0 3 * * *\" of job backup should have succeeded 1h 1m 0s ago"
              description: "The job's runs are failing, hanging or not starting. To list them with their results, run: slimfaas jobs backup"
              runbook_url: https://github.com/slimfaas/slimfaas/blob/main/docs/operations/troubleshooting.md
      - alertname: SlimFaasRunsNotConserved
        eval_time: 1m30s
        exp_alerts:
          - exp_labels: {severity: critical, instance: queue-0, job: slimfaas, exported_job: backup}
            exp_annotations:
              summary: "The run counters of job backup do not add up on queue-0"
              description: "accepted + fired does not equal succeeded + failed + cancelled + queued + running. A run was lost or counted twice, which is a bug in SlimFaas. Keep the node's data directory and report the bug. To save the log, run: slimfaas logs queue --tail all > queue.log"
              runbook_url: https://github.com/slimfaas/slimfaas/blob/main/docs/operations/monitoring.md

  - name: with honor_labels, the label job keeps its name
    interval: 15s
    input_series:
      - {series: 'slimfaas_job_schedule_overdue_seconds{job="backup", schedule="@daily"}', values: 7200x8}
    alert_rule_test:
      - alertname: SlimFaasScheduleFails
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: warning, job: backup, schedule: "@daily"}
            exp_annotations:
              summary: "Schedule \"@daily\" of job backup should have succeeded 2h 0m 0s ago"
              description: "The job's runs are failing, hanging or not starting. To list them with their results, run: slimfaas jobs backup"
              runbook_url: https://github.com/slimfaas/slimfaas/blob/main/docs/operations/troubleshooting.md

  - name: one burst of calls is refused
    interval: 15s
    input_series:
      - {series: 'slimfaas_edge_trouble{instance="edge-0", kind="queue-full", function="mail"}', values: 1x3 stale}
      - {series: 'slimfaas_edge_trouble{instance="edge-1", kind="queue-full", function="mail"}', values: 1x3 stale}
    alert_rule_test:
      - alertname: SlimFaasQueueFull
        eval_time: 30s
        exp_alerts:
          - exp_labels: {severity: warning, function: mail}
            exp_annotations:
              summary: "The queue refuses requests with 429, because of mail"
              description: "A limit on unfinished calls, bytes or idempotency keys is reached. To see which, and the remedy, run: slimfaas doctor"
              runbook_url: https://github.com/slimfaas/slimfaas/blob/main/docs/guides/async-calls.md#limits
      - {alertname: SlimFaasQueueFull, eval_time: 1m, exp_alerts: []}

  - name: a link of the bus is down in shop, a node in bank, the only node in blog, and an edge's link in wiki
    interval: 15s
    input_series:
      - {series: 'slimfaas_bus_peers{namespace="shop", instance="queue-0"}', values: 1x30}
      - {series: 'slimfaas_bus_peers{namespace="shop", instance="queue-1"}', values: 1x30}
      - {series: 'slimfaas_bus_peers{namespace="shop", instance="queue-2"}', values: 2x30}
      - {series: 'slimfaas_bus_peers{namespace="bank", instance="queue-0"}', values: 1x30}
      - {series: 'slimfaas_bus_peers{namespace="bank", instance="queue-1"}', values: 1x30}
      - {series: 'slimfaas_edge_bus_connected{namespace="blog", instance="edge-0"}', values: 0x30}
      - {series: 'slimfaas_bus_peers{namespace="wiki", instance="queue-0"}', values: 0x30}
      - {series: 'slimfaas_edge_bus_connected{namespace="wiki", instance="edge-0"}', values: 0x30}
      - {series: 'slimfaas_edge_bus_connected{namespace="wiki", instance="edge-1"}', values: 1x30}
    alert_rule_test:
      - {alertname: SlimFaasBusLinkDown, eval_time: 4m45s, exp_alerts: []}
    promql_expr_test:
      - expr: 'count by (namespace, instance) (ALERTS{alertname="SlimFaasBusLinkDown", alertstate="firing"})'
        eval_time: 5m
        exp_samples:
          - {labels: '{namespace="shop", instance="queue-0"}', value: 1}
          - {labels: '{namespace="shop", instance="queue-1"}', value: 1}
          - {labels: '{namespace="wiki", instance="edge-0"}', value: 1}

  - name: two installations of one node have the same labels as one of three
    interval: 15s
    input_series:
      - {series: 'slimfaas_bus_peers{instance="attic"}', values: 0x30}
      - {series: 'slimfaas_queue_members{instance="attic"}', values: 1x30}
      - {series: 'slimfaas_bus_peers{instance="cellar"}', values: 0x30}
      - {series: 'slimfaas_queue_members{instance="cellar"}', values: 1x30}
      - {series: 'slimfaas_bus_peers{instance="queue-0"}', values: 2x30}
      - {series: 'slimfaas_queue_members{instance="queue-0"}', values: 3x30}
      - {series: 'slimfaas_bus_peers{instance="queue-1"}', values: 2x30}
      - {series: 'slimfaas_queue_members{instance="queue-1"}', values: 3x30}
      - {series: 'slimfaas_bus_peers{instance="queue-2"}', values: 2x30}
      - {series: 'slimfaas_queue_members{instance="queue-2"}', values: 3x30}
    alert_rule_test:
      - {alertname: SlimFaasBusLinkDown, eval_time: 6m, exp_alerts: []}

  - name: two edges report a failing function, and other problems are brief or have their own alert
    interval: 15s
    input_series:
      - {series: 'slimfaas_edge_trouble{instance="edge-0", kind="failing", function="shop"}', values: 1x20}
      - {series: 'slimfaas_edge_trouble{instance="edge-1", kind="failing", function="shop"}', values: 1x20}
      - {series: 'slimfaas_edge_trouble{instance="edge-0", kind="node-away"}', values: 1x4 stale}
      - {series: 'slimfaas_edge_trouble{instance="edge-0", kind="dead-letters", function="shop"}', values: 1x20}
    alert_rule_test:
      - {alertname: SlimFaasTrouble, eval_time: 1m, exp_alerts: []}
      - alertname: SlimFaasTrouble
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, kind: failing, function: shop}
            exp_annotations:
              summary: "shop has a health problem: failing"
              description: "The edges have reported this problem for 2 minutes. To see its cause and remedy, run: slimfaas doctor"
              runbook_url: https://github.com/slimfaas/slimfaas/blob/main/docs/operations/troubleshooting.md

  - name: stream messages expire for one subscriber, and the queue's leader changes
    interval: 1m
    input_series:
      - {series: 'slimfaas_stream_last_expired_timestamp_seconds{instance="queue-0", stream="orders", function="mail"}', values: 0x20}
      - {series: 'slimfaas_stream_last_expired_timestamp_seconds{instance="queue-0", stream="orders", function="billing"}', values: 0 0 110 110 stale}
      - {series: 'slimfaas_stream_last_expired_timestamp_seconds{instance="queue-1", stream="orders", function="billing"}', values: _ _ _ 110x17}
    alert_rule_test:
      - {alertname: SlimFaasStreamMessagesExpired, eval_time: 1m, exp_alerts: []}
      - alertname: SlimFaasStreamMessagesExpired
        eval_time: 3m
        exp_alerts: &messagesExpired
          - exp_labels: {severity: critical, stream: orders, function: billing}
            exp_annotations:
              summary: "Messages of stream orders expired before billing processed them"
              description: "The function is down or too slow for the stream's retention, and these messages are lost to it. Fix the function, or raise SlimFaas/StreamMaxAge, SlimFaas/StreamMaxLength or QUEUE_STREAM_BYTES. To see its lag, run: slimfaas streams ls orders"
              runbook_url: https://github.com/slimfaas/slimfaas/blob/main/docs/guides/streams.md
      - {alertname: SlimFaasStreamMessagesExpired, eval_time: 11m, exp_alerts: *messagesExpired}
      - {alertname: SlimFaasStreamMessagesExpired, eval_time: 12m, exp_alerts: []}

  - name: a certificate of one year enters its last 30 days and is renewed, while one of a day is half over
    interval: 1m
    input_series:
      - {series: 'slimfaas_certificate_expiration_timestamp_seconds{instance="edge-0", use="internal"}', values: 2592270x9 31536000x9}
      - {series: 'slimfaas_certificate_not_before_timestamp_seconds{instance="edge-0", use="internal"}', values: -28943730x9 0x9}
      - {series: 'slimfaas_certificate_expiration_timestamp_seconds{instance="queue-0", use="internal"}', values: 43200x19}
      - {series: 'slimfaas_certificate_not_before_timestamp_seconds{instance="queue-0", use="internal"}', values: -43200x19}
    alert_rule_test:
      - {alertname: SlimFaasCertificateExpires, eval_time: 4m, exp_alerts: []}
      - alertname: SlimFaasCertificateExpires
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: critical, use: internal}
            exp_annotations:
              summary: "The internal certificate of SlimFaas expires in 29d 23h 57m 30s"
              description: "Its renewal has failed or is not set up. After it expires, the programs cannot reach each other, and async calls get 503. To see the remedy, run: slimfaas doctor"
              runbook_url: https://github.com/slimfaas/slimfaas/blob/main/docs/operations/troubleshooting.md
      - {alertname: SlimFaasCertificateExpires, eval_time: 12m, exp_alerts: []}

  - name: a missing subscriber loses its backlog while the queue's leader changes, and messages of another stream expire
    interval: 1m
    input_series:
      - {series: 'slimfaas_stream_lost_total{instance="queue-0", stream="orders"}', values: 2 2 2 stale}
      - {series: 'slimfaas_stream_lost_total{instance="queue-1", stream="orders"}', values: _ _ _ 9x17}
      - {series: 'slimfaas_stream_lost_total{instance="queue-1", stream="logs"}', values: 0 0 0 5x17}
      - {series: 'slimfaas_stream_last_expired_timestamp_seconds{instance="queue-1", stream="logs", function="archive"}', values: 0 0 0 170x17}
    alert_rule_test:
      - {alertname: SlimFaasStreamBacklogDropped, eval_time: 2m, exp_alerts: []}
      - alertname: SlimFaasStreamBacklogDropped
        eval_time: 3m
        exp_alerts: &backlogDropped
          - exp_labels: {severity: critical, stream: orders}
            exp_annotations:
              summary: "A missing subscriber of stream orders has lost its unprocessed messages"
              description: "A subscriber was missing for longer than QUEUE_ORPHAN_DEAD_AFTER, and its subscription has ended. The log of the queue's leader names the function. If it still needs these messages, deploy it and replay those that the stream retains. To see the stream, run: slimfaas streams ls orders"
              runbook_url: https://github.com/slimfaas/slimfaas/blob/main/docs/guides/streams.md
      - {alertname: SlimFaasStreamBacklogDropped, eval_time: 11m, exp_alerts: *backlogDropped}
      - {alertname: SlimFaasStreamBacklogDropped, eval_time: 13m, exp_alerts: []}
