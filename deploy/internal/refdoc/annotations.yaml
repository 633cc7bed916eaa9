# The descriptions from which docs/reference/annotations.md is generated. page.go explains the keys.
intro: |
  # Annotations

  Annotations configure a function or a job. Their names are case-sensitive, and they mean the same on every platform:

  | Platform | Where to write them |
  |---|---|
  | Kubernetes | `metadata.annotations` of the pod template, or of the Deployment or StatefulSet itself. [Some](#kubernetes-namespaces) also work on a Namespace, as the defaults of its functions. |
  | Docker Compose | `labels` of the service |
  | `slimfaas up` | `annotations` of the function in the [manifest](manifest.md) |

  An invalid value affects only its own function, which is then shown as `Broken`. A misspelled visibility or trust level
  instead causes a warning, and counts as `Private` or `Untrusted`. An unknown annotation causes a warning
  that names the closest match, and a [mistyped access annotation](diagnostics.md#an-access-annotation-is-mistyped) closes
  the function. Run `slimfaas validate FILE` before you deploy, or `slimfaas explain NAME` afterwards.
undocumented:
  SlimFaas/ExcludeDeploymentsFromVisibilityPrivate: only recognized in order to name its replacement
  SlimFaas/template: set by SlimFaas for .NET on its own containers, which are ignored
  SlimFaas/PublishedPorts: set by SlimFaas for .NET on its own containers
  SlimFaas/TtlSecondsAfterFinished: set by SlimFaas for .NET on its own containers
sections:
  - title: Basics
    entries:
      - name: SlimFaas/Function
        type: boolean
        unset: "`false`, except under `functions` in a local manifest"
        example: "true"
        dotnet: true
        description: Makes the workload a function. SlimFaas then routes calls to it, and starts and stops its replicas.
      - name: SlimFaas/Port
        type: port
        unset: detected from the container's ports, or from the port that the process listens on
        example: "8080"
        description: |-
          The port to which SlimFaas sends calls. Set it if the application has several ports. `slimfaas explain` shows the port in use.

          Without this annotation, SlimFaas takes the first port that exists:

          | Platform | Ports, in order |
          |---|---|
          | Kubernetes | The target port of a Service that selects the pods or names the function, preferably the Service with the function's name. A container port named `http`, `web` or `http-…`. The port of an `httpGet` readiness probe. The first container port. |
          | Docker | The highest port that the container exposes, but 80 instead of 443 unless the function has a TCP port in `SlimFaas/Listen`. |
          | `slimfaas up` | The port in `$PORT`. The first port on which the process or one of its children responds to HTTP. |

          Among the ports of a Service, those named `http…` or `web` come first, then port 80, then port 443. Ports named `metrics`, `prometheus` or `admin` are never used.

  - title: Sleeping and waking
    intro: See [Scale to zero](../concepts/scale-to-zero.md).
    entries:
      - name: SlimFaas/IdleTimeout
        type: duration
        default: "300"
        example: 10m
        description: >-
          The idle timeout: how long a function may be inactive before it scales down to `ReplicasMin`. `0` scales down as
          soon as the last call ends. For an application that it detects without a manifest, `slimfaas up` sets 60 seconds.
      - name: SlimFaas/TimeoutSecondBeforeSetReplicasMin
        type: duration
        default: "300"
        example: "600"
        dotnet: true
        description: The long name of `IdleTimeout`. It takes precedence if both are set.
      - name: SlimFaas/ReplicasMin
        type: integer
        default: "0"
        example: "1"
        dotnet: true
        description: >-
          The number of replicas of an idle function. `0` scales to zero. `1` keeps one replica running, so that no caller
          waits for a cold start.
      - name: SlimFaas/ReplicasAtStart
        type: integer
        default: "1"
        example: "2"
        dotnet: true
        description: >-
          The lowest number of replicas of an active function. A wake starts that many, and a call raises a function that has
          fewer, except under `slimfaas scale` or another autoscaler.
      - name: SlimFaas/MinIdleReplicas
        type: integer
        default: "0"
        example: "1"
        dotnet: true
        description: Another name of `ReplicasMin`. It takes precedence if both are set.
      - name: SlimFaas/MinActiveReplicas
        type: integer
        default: "1"
        example: "2"
        dotnet: true
        description: Another name of `ReplicasAtStart`. It takes precedence if both are set.
      - name: SlimFaas/Schedule
        type: JSON
        example: '{"TimeZoneID": "Europe/Paris", "Default": {"Days": "Mon-Fri", "WakeUp": ["08:00"], "ScaleDownTimeout": [{"Time": "08:00", "Value": "10h"}, {"Time": "18:00", "Value": "5m"}]}}'
        dotnet: true
        description: >-
          Wakes the function and changes its idle timeout and minimums by time of day. The example keeps a function awake from 08:00 to
          18:00 on weekdays.
        fields:
          - {name: TimeZoneID, type: IANA time zone, default: GB, description: The time zone of all times in the schedule.}
          - name: Default.Days
            type: days of the week
            unset: every day
            description: >-
              Days and ranges on which the rules apply, such as `Mon-Fri` or `Mon,Wed,Sat-Sun`. On other days, the normal
              idle timeout applies from midnight.
          - {name: Default.WakeUp, type: "array of `HH:mm`", description: "Times at which the function is woken, as if it had received a call."}
          - name: Default.ScaleDownTimeout[].Time
            type: "`HH:mm`"
            default: "00:00"
            description: >-
              The time from which this rule applies. Each rule lasts until the next one, also across midnight. If there is
              only one rule, it lasts until midnight.
          - {name: "Default.ScaleDownTimeout[].Value", type: duration, unset: the function's idle timeout, description: The idle timeout while the rule applies.}
          - {name: "Default.ScaleDownTimeout[].{MinIdleReplicas,ReplicasMin}", type: integer, unset: the function's own, description: The replicas of the idle function while the rule applies. The first name takes precedence.}
          - {name: "Default.ScaleDownTimeout[].{MinActiveReplicas,ReplicasAtStart}", type: integer, unset: the function's own, description: The lowest number of replicas of the active function while the rule applies. The first name takes precedence.}
      - name: SlimFaas/DependsOn
        type: list of functions
        example: database,cache
        dotnet: true
        description: >-
          Functions that must be ready before this one starts. They stay awake as long as it does, and stop after it. Write
          `name.namespace` for a function in another namespace, and `processes:NAME` for a local process that must stop
          after it. With Compose, it adds to `depends_on`, unless it is empty.
          See [Dependencies](../guides/dependencies.md).
      - name: SlimFaas/ReplicasStartAsSoonAsOneFunctionRetrieveARequest
        type: boolean
        default: "false"
        example: "true"
        dotnet: true
        description: Counts the activity of any function as activity of this one, so that it wakes and sleeps with the others.
      - name: SlimFaas/WakeGroup
        type: string
        unset: the function wakes alone
        example: preview-42
        description: >-
          Names a group of functions in one namespace that wake in parallel and share their activity. Each keeps its own
          idle timeout. A member of an exclusive group cannot join.
      - name: SlimFaas/Schedules
        type: JSON array
        example: '[{"Schedule": "0 3 * * *", "TimeZone": "Europe/Paris", "Path": "/cleanup"}]'
        description: >-
          Up to 100 [scheduled calls](../guides/scheduled-calls.md). An entry that is invalid, or has any other field, is
          reported and ignored. Changing its `Schedule`, `TimeZone`, `Method` or `Path` makes it a new entry, which starts
          from then on. So does the return of a function that was missing for `QUEUE_ORPHAN_DEAD_AFTER`.
        fields:
          - {name: Schedule, type: cron expression, unset: required, description: "Five fields, or `@hourly`, `@daily`, `@weekly`, `@monthly` or `@yearly`."}
          - {name: Path, type: string, unset: required, description: "The function's path, percent-encoded and with an optional query."}
          - {name: Method, values: [POST, GET, PUT, PATCH, DELETE, HEAD, OPTIONS], default: POST, description: The method of the request.}
          - {name: TimeZone, type: IANA time zone, default: UTC, description: The time zone of the expression.}
          - {name: StartingDeadlineSeconds, type: duration, unset: no limit, description: How late a call may be queued before it is skipped.}
          - {name: Since, type: string, unset: when the entry is first seen, description: "When the schedule starts, such as `2026-12-24T18:00:00Z`. If that is in the past, the latest missed time gets its call at once."}
          - {name: ConcurrencyPolicy, values: [Forbid], default: Forbid, description: A due time waits until the entry's previous call has finished.}
      - name: SlimFaas/NoWakePaths
        type: list of path prefixes
        example: /health=200,GET:/mcp=503,WS:/
        description: >-
          Requests for these paths neither wake the function nor keep it awake. While it is asleep they get 503 with the
          problem type `urn:slimfaas:asleep`. Begin an item with a method, or with `WS:` for WebSockets, to match only such
          requests. An item `header:NAME=VALUE` matches by a header instead, and `header:NAME` matches any value.
          Case is ignored. A path can end in `=200`, as in `NoWakeUserAgents` but also for OPTIONS, or in `=503`. It then
          matches whole segments, whereas a plain `/health` also matches `/healthy-recipes`.
      - name: SlimFaas/NoWakeUserAgents
        type: list
        example: kube-probe,UptimeRobot=200
        description: >-
          Like `NoWakePaths`, for requests whose `User-Agent` contains one of these texts. With `=200`, a GET or HEAD gets 200
          and the header `SlimFaas-Asleep: true` while the function is asleep and healthy, which suits uptime monitors.
      - name: SlimFaas/IdleCheck
        type: JSON
        unset: replicas are stopped without asking
        example: '{"path": "/api/status", "contains": "\"active\":0"}'
        description: >-
          A check that a replica must pass before it is stopped, for applications that work without an open request. It
          needs `path`, `cpuBelow` or both. See [Idle checks](../guides/idle-checks.md).
        fields:
          - {name: path, type: path, description: "The path to request with GET. Only a complete 2xx response of at most 64 KiB can mean idle, and redirects are not followed."}
          - {name: port, type: port, unset: the function's port, description: The port to send the request to. It must belong to the replica.}
          - {name: headers, type: object, description: Headers to send with the request. Their values are never shown or logged.}
          - {name: contains, type: string, description: The replica is busy unless the response body contains this text.}
          - {name: notContains, type: string, description: The replica is busy if the response body contains this text.}
          - {name: timeoutSeconds, type: duration, default: "5", description: "The timeout of the request, at most 60 seconds."}
          - {name: cpuBelow, type: string, description: "The replica is busy unless its CPU usage is below this percentage of one core, such as `5%`. It works with Docker, and under `slimfaas up` on Linux. Elsewhere the function stays awake."}
          - {name: maxDelay, type: duration, default: 1h, description: How long a check that keeps failing counts as busy. It does not limit a check that says busy.}
      - name: SlimFaas/StreamIdleTimeout
        type: duration
        unset: an open stream keeps the function awake
        example: 10m
        description: >-
          How long a streamed response or WebSocket without traffic still counts as activity. WebSocket pings are traffic.
          For a gRPC stream, it applies once the replica has sent a message.
          The connection is closed before the replica stops. In a restart, a pause or a group switch, this value also says
          how long it must be silent first, within the drain's timeout.
          A streamed response to a POST that is silent for this long no longer counts
          as a request and can be cut too, so choose a value above the longest silence in such a response.
      - name: SlimFaas/WaitingPage
        type: boolean
        default: "false"
        example: "true"
        description: Shows browsers a page that reloads itself during a cold start. Other clients wait as usual.

  - title: Exclusive groups
    intro: See [Take turns on one GPU](../guides/exclusive-groups.md).
    entries:
      - name: SlimFaas/ExclusiveGroup
        type: string
        unset: the function runs regardless of others
        example: gpu0
        description: >-
          Names a group of functions in one namespace, of which at most one runs. When a sleeping member is called, the
          running one drains and ends first. A member has at most one replica, and cannot have `SlimFaas/ReplicasMin`
          above 0 or `SlimFaas/SleepMode: pause`.
      - name: SlimFaas/ExclusiveMinStay
        type: duration
        default: 10s
        example: 1m
        description: >-
          How long the function keeps its exclusive group after it has become ready, even if other members are waiting.
          It takes precedence over their `SlimFaas/ExclusiveMaxWait`. The minimum is 1s.
      - name: SlimFaas/ExclusiveMaxWait
        type: duration
        default: 20s
        example: 5m
        description: >-
          How long the function waits for a running member that still has calls. After that, the running member gets no
          new calls, drains and stops. The minimum is 1s.

  - title: Readiness
    intro: See [Health checks](../guides/health-checks.md).
    entries:
      - name: SlimFaas/Health
        type: JSON
        unset: the pod's probes or the container's health check, and otherwise an open port
        example: '{"path": "/ready"}'
        description: >-
          The check that decides when a replica is ready for calls. In a local manifest you can write the same fields under
          `health`.
        fields:
          - {name: path, type: path, default: /health, description: The path to request with GET. A status from 200 to 399 is a success.}
          - {name: port, type: port, unset: the function's port, description: The port to check.}
          - {name: headers, type: object, description: Headers to send with the request.}
          - {name: contains, type: string, description: Text that must occur in the first 64 KiB of the response body.}
          - {name: tcp, type: boolean or port, default: "false", description: "Only checks that the port accepts connections. Use it for servers that do not speak HTTP/1, such as databases."}
          - {name: none, type: boolean, default: "false", description: Disables the check. A replica is ready as soon as it runs.}
          - {name: successThreshold, type: integer, default: "1", description: The number of consecutive successes that make a replica ready.}
          - {name: periodSeconds, type: duration, default: "1", description: "The interval between those successes, and between checks of a ready replica."}
          - {name: timeoutSeconds, type: duration, default: "2", description: The timeout of one check.}
          - {name: startupTimeoutSeconds, type: duration, default: "120", description: "Under `slimfaas up`, how long a process may take to become ready before it is restarted."}
      - name: SlimFaas/ProbeEarly
        type: boolean
        default: "true"
        example: "false"
        description: >-
          Lets the edges check a starting replica themselves, which shortens cold starts. With `false`, calls wait until
          Kubernetes, Docker or the local supervisor reports the replica ready.

  - title: Timeouts, retries and limits
    intro: See [Sync calls](../guides/sync-calls.md), [gRPC and HTTP/2](../guides/grpc.md) and [Async calls](../guides/async-calls.md).
    entries:
      - name: SlimFaas/Configuration
        type: JSON
        unset: the defaults of the fields
        example: '{"DefaultSync": {"HttpTimeout": "5m"}, "DefaultAsync": {"TimeoutRetries": [10, 60, 600]}}'
        dotnet: true
        description: Timeouts and retries of sync calls (`DefaultSync`), async calls (`DefaultAsync`) and events (`DefaultPublish`), and the protocol of the replicas (`HttpTransport`).
        fields:
          - {name: DefaultSync.HttpTimeout, type: duration, default: "120", description: "How long a sync call waits for a cold start, and for the response headers. It does not limit a streamed response. It limits the wait for the headers of an accepted [gRPC call](../guides/grpc.md#give-your-calls-a-deadline) only if it is set."}
          - {name: "DefaultSync.{TimeoutRetries,HttpStatusRetries}", type: array, description: "Accepted but ignored, because sync calls are not retried."}
          - {name: "Default{Async,Publish}.HttpTimeout", type: duration, default: "120", description: "The timeout of one attempt. For an async call, this includes the wait for a callback."}
          - {name: "Default{Async,Publish}.TimeoutRetries", type: array of durations, default: "[2, 4, 8]", description: "The delay before each retry. The default makes four attempts in all, or nine for a call from `AsyncPaths`, and `[]` disables retries."}
          - {name: "Default{Async,Publish}.HttpStatusRetries", type: array of statuses, default: "[500, 502, 503, 504]", description: "The statuses that are retried. An attempt without a response is always retried. For an async call, 503 means that the function is [busy](../guides/async-calls.md#busy-functions) and uses up no attempt at first, unless the annotation contains `TimeoutRetries` or lists 503 in this field."}
          - {name: "Default{Async,Publish}.HttpStatusSuccess", type: array of statuses, description: "Statuses that count as success in addition to 2xx and 304, such as `[302, 303]`."}
          - {name: DefaultAsync.WaitForCallback, type: boolean, unset: "depends on the call", description: "With `true`, a 202 response means that the function reports the result in a callback. With `false`, 202 completes the call. If it is not set, only calls from `/async-function` and streams wait for a callback."}
          - {name: DefaultAsync.RateLimit, type: string, description: "The most attempts per period, such as `5/1s` or `100/1m`, evenly spaced. Retries and stream messages count. While the value is invalid, calls wait."}
          - {name: DefaultAsync.DeadLetterQueue, type: object, description: "Accepted but ignored. Dead letters are always kept, within the limits of the queue's [settings](../configuration.md#queue)."}
          - {name: HttpTransport.Protocol, values: [Auto, Http11, Http2OrLower, H2c], default: Auto, description: "`H2c` is for a server that speaks only HTTP/2 without TLS. The other values mean HTTP/1.1, and nothing is detected."}
          - {name: HttpTransport.UseTls, type: boolean, default: "false", description: "`true` is refused, and the function then gets no calls. SlimFaas speaks no TLS to functions, but a TCP port of `SlimFaas/Listen` passes it through."}
          - {name: "HttpTransport.{MaxConnectionsPerServer,EnableMultipleHttp2Connections}", type: any, description: Ignored with a warning.}
      - name: SlimFaas/NumberParallelRequest
        type: integer
        default: "10"
        example: "50"
        dotnet: true
        description: The maximum number of async calls that run at once, across all replicas. Further calls stay in the queue.
      - name: SlimFaas/NumberParallelRequestPerPod
        type: integer
        default: "10"
        example: "1"
        dotnet: true
        description: >-
          The maximum number of async calls that run at once on one replica. For up to 2 seconds after a cold start, it also
          limits the sync calls that each edge sends to the first replica.
      - name: SlimFaas/NumberParallelRequestSync
        type: integer
        default: "0"
        example: "100"
        description: >-
          The maximum number of sync calls and streams that are open at once, across all replicas and edges. `0` means no
          limit. Further calls wait in order of arrival for up to `DefaultSync.HttpTimeout`. Async calls do not count.
      - name: SlimFaas/NumberParallelRequestPerPodSync
        type: integer
        default: "0"
        example: "1"
        description: Like `NumberParallelRequestSync`, for one replica. Set it to `1` for a single-threaded server.
      - name: SlimFaas/Admission
        type: JSON
        example: '{"Sync": {"Mode": "Local"}}'
        dotnet: true
        description: >-
          Another way to write the sync limits and a scaling target, which take precedence. See
          [Admission](compatibility.md#admission).
        fields:
          - {name: Sync.Mode, values: [Default, Local, Strict], default: Default, description: "`Local` and `Strict` apply `NumberParallelRequest` and `NumberParallelRequestPerPod` to sync calls too, and scale the function on its calls."}
          - {name: "Sync.{MaxWaitSeconds,MaxPendingPerGateway}", type: integer, description: "Ignored with a warning. `DefaultSync.HttpTimeout` and `EDGE_PARKED_PER_FUNCTION` apply."}
          - {name: Async.UseMetrics, type: boolean, default: "false", description: "Scales the function on its calls, including queued ones. No metric is read."}
          - {name: "Shared.{Rules,MaxConcurrencyQuery}", type: any, description: "`slimfaas validate` refuses them. A deployed function ignores them with a warning."}
          - {name: Shared.ScrapeMs, type: object, description: Accepted but ignored.}
      - name: SlimFaas/MaxBodySize
        type: size
        unset: "`EDGE_MAX_BODY_BYTES`"
        example: 2Gi
        description: The largest request body of a sync call. It can also lower the limit for async calls, but not raise it.
      - name: SlimFaas/CallerIdleTimeout
        type: duration
        unset: the edge's limit of 60 seconds, or none for gRPC
        example: 10m
        description: >-
          How long a caller may stall while it sends the request body or reads the response. `0` means no limit. An upload
          that stalls for longer, or that averages less than 512 bytes per second after this time, gets 408. The edge's limit
          still applies to an HTTP/2 connection from which the caller reads nothing at all.

  - title: Autoscaling
    intro: See [Autoscaling](../guides/autoscaling.md).
    entries:
      - name: SlimFaas/Scale
        type: JSON
        unset: no autoscaling
        example: '{"ReplicaMax": 20, "Target": {"Concurrency": 8}}'
        dotnet: true
        description: >-
          Scales an awake function beyond `ReplicasAtStart`. A target uses the load that SlimFaas measures itself, and a trigger
          uses a PromQL query. If there are several, the highest replica count applies.
        fields:
          - {name: ReplicaMax, type: integer, unset: no limit, description: The maximum number of replicas.}
          - {name: Target.Concurrency, type: number, description: The desired average number of open calls and streams per replica.}
          - {name: Target.RequestsPerSecond, type: number, description: The desired request rate per replica.}
          - {name: Target.QueueSeconds, type: duration, description: How long an async call may wait in the queue.}
          - {name: Mode, values: [Act, Suggest], default: Act, description: "`Suggest` is a dry run: `slimfaas explain` shows the replica count, but it is not applied."}
          - {name: "Triggers[].Query", type: PromQL, unset: required, description: "The query. If it returns several series, they are summed."}
          - {name: "Triggers[].Threshold", type: number, unset: required, description: The desired value of the query.}
          - {name: "Triggers[].MetricType", values: [AverageValue, Value], default: AverageValue, description: "`AverageValue` asks for value ÷ threshold replicas. `Value` asks for current replicas × value ÷ threshold, which suits latencies."}
          - {name: "Triggers[].MetricName", type: string, description: The trigger's name in `slimfaas explain` and in metrics.}
          - {name: "Triggers[].Source", type: string, unset: the function's own metrics, description: The name of the source to query.}
          - {name: "Sources[].Name", type: string, unset: required, description: The name by which triggers refer to this source.}
          - {name: "Sources[].Url", type: URL, unset: required, description: "An endpoint that serves metrics in the Prometheus format, such as an exporter."}
          - {name: HttpDemand, values: [Auto, Static, Disabled], default: Auto, description: "`Disabled` keeps `SlimFaas/Admission` from adding a target. The other two mean the same."}
          - {name: ScaleFromZero, type: boolean, default: "false", description: Lets triggers with a source wake the function.}
          - {name: ScrapeIntervalMilliseconds, type: duration, unset: "5000", description: "The interval at which metrics are scraped, from 1s to 5m. A bare number is milliseconds."}
          - name: Behavior.Scale{Up,Down}.StabilizationWindowSeconds
            type: duration
            unset: "0 up; 60 down with only targets, 300 with triggers"
            description: >-
              Scaling up uses the lowest replica count that was computed in this window, and scaling down the highest. With
              triggers, the default of 300 applies only if there is no `ScaleDown` object. If you write one, for example to
              add a policy, set this field too, or the window is 0.
          - {name: "Behavior.Scale{Up,Down}.Policies[].Type", values: [Percent, Pods], default: Percent, description: "The unit of `Value`. Targets have no policies by default. Triggers allow 100 % or 4 pods up, and 100 % down, per 15 seconds."}
          - {name: "Behavior.Scale{Up,Down}.Policies[].Value", type: integer, default: "100", description: The largest change within the period.}
          - {name: "Behavior.Scale{Up,Down}.Policies[].PeriodSeconds", type: duration, default: "15", description: The period.}
          - {name: "Behavior.Scale{Up,Down}.SelectPolicy", values: [Max, Min, Disabled], unset: "`Max` up, `Min` down", description: "Selects the policy that allows the largest or the smallest change, or disables scaling in this direction."}
          - {name: "Behavior.Scale{Up,Down}.Tolerance", type: number, default: "0", description: "The relative deviation from a trigger's threshold that causes no scaling. 0.1 means 10 %."}

  - title: Routing
    intro: See [Host names and paths](../guides/routing.md).
    entries:
      - name: SlimFaas/Host
        type: list of host names
        example: shop.example.com,*.shop.example.com
        description: >-
          Sends every request for these host names to the function, with its path and `Host` unchanged. An exact name takes
          precedence over a wildcard, and a longer wildcard over a shorter one. An entry with a path, such as
          `shop.example.com/api`, claims only that prefix, so that several functions of one namespace can share a host.
          External callers then [get 404 at `/function/NAME/`](../concepts/access-control.md#functions-with-an-address-of-their-own).
          `slimfaas up` adds `NAME.localhost`. On Kubernetes, `{name}` and `{namespace}` stand for those of the workload, and
          [its Namespace can replace the host names](../guides/preview-environments.md#host-names).
      - name: SlimFaas/PreserveHost
        type: boolean
        default: "false"
        example: "true"
        description: Forwards the caller's `Host` header for requests under `/function/NAME`, instead of the replica's address.
      - name: SlimFaas/KeepPrefix
        type: boolean
        default: "false"
        example: "true"
        description: Keeps `/function/NAME` in the forwarded path, for an application that is configured with this base path.
      - name: SlimFaas/FixPaths
        type: boolean
        default: "false"
        example: "true"
        description: Adds `/function/NAME` to the paths in the function's redirects and cookies. Links in response bodies are not changed.
      - name: SlimFaas/ForwardPrefer
        type: boolean
        default: "false"
        example: "true"
        description: >-
          Leaves the `Prefer` header of sync calls to an application that implements `respond-async` or `wait` itself. Such a
          request then waits for a cold start like any other.
      - name: SlimFaas/SessionAffinity
        type: "`cookie`, `client` or `header:NAME`"
        example: cookie
        description: >-
          Sends a caller's sync calls to the same replica for as long as it is ready. `cookie` identifies the caller by a cookie
          that the edge sets, and `client` by IP address. `header:NAME` uses a session ID that the function returns in that
          header, such as `Mcp-Session-Id`: the edge adds a prefix to the ID in responses and removes it from requests.
      - name: SlimFaas/AsyncPaths
        type: list of path prefixes
        example: /hooks,/notify=200
        description: >-
          Turns requests for these paths into async calls if they arrive under a name from `SlimFaas/Host`, or on an HTTP port
          of the function. GET, HEAD and OPTIONS remain sync calls. The caller gets 202, or the status after `=`. Case is ignored.
          Unless `TimeoutRetries` is set, these calls are [retried for 31 hours](../guides/webhooks.md#when-your-function-fails).
      - name: SlimFaas/AsyncExcept
        type: list
        example: /hooks/check,?validationToken,header:aeg-event-type=SubscriptionValidation
        description: >-
          Requests under `AsyncPaths` that remain sync calls, selected by path prefix, query parameter or header. Use it for
          webhook senders that validate your endpoint with a POST, such as Microsoft Graph and Azure Event Grid.

  - title: Ports
    intro: >-
      These annotations give a function ports of its own on the edges. The operator allows such ports with
      `EDGE_LISTEN_PORTS`. Before you open a TCP port, [choose who may connect](../guides/existing-application.md#tcp-ports).
    entries:
      - name: SlimFaas/Listen
        type: list of ports
        example: 2222:22/tcp,3000
        description: >-
          Sends everything that arrives on these edge ports to the function. Each of the up to 32 items is
          `EDGE_PORT[:REPLICA_PORT][/tcp]`. A port carries HTTP unless it ends in `/tcp`, and without `REPLICA_PORT` it leads to
          the port that receives calls. An HTTP port has the function's usual access rules, and a TCP port admits only internal
          callers. A function with only TCP ports and no `SlimFaas/Host` has no HTTP routes. If a port is not allowed or belongs
          to another function, it stays closed and `slimfaas explain` gives the reason.
      - name: SlimFaas/TcpAllowFrom
        type: list
        example: 10.0.0.0/8,192.168.1.20
        description: >-
          Admits these CIDRs and addresses to the function's TCP ports, in addition to internal callers. `all` admits everyone
          who can reach the port, and `internal` adds nobody. `namespace` admits the running pods of the function's Kubernetes
          namespace, except those on the host's network; elsewhere it means `internal`.
          An item applies to every TCP port, including those of Kubernetes
          Services, unless it starts with a port of `SlimFaas/Listen`, as in `2222=all`.
      - name: SlimFaas/TcpWakeOnData
        type: boolean or list of ports
        default: "false"
        example: "true"
        description: >-
          Wakes the function only after the client has sent its first byte, so that port scans and TCP health checks leave it
          asleep. Do not use it if the server speaks first, as with MySQL or SMTP. A list selects ports of `SlimFaas/Listen`.
      - name: SlimFaas/TcpProxyProtocol
        type: boolean or list of ports
        default: "false"
        example: "true"
        description: >-
          Starts each TCP connection to a replica with a PROXY protocol v2 header, which carries the client's address. The server
          must expect that header. A list selects ports of `SlimFaas/Listen`.

  - title: Events
    intro: See [Events](../guides/events.md).
    entries:
      - name: SlimFaas/SubscribeEvents
        type: list of events
        example: order-created,Private:cache-cleared
        dotnet: true
        description: >-
          Subscribes the function to these events. Each of its ready replicas receives them. The prefix `Public:` or `Private:`
          determines whether external callers may publish the event to this function. Without a prefix, `DefaultVisibility` applies,
          and so do [`RequireKey` and `Host`](../concepts/access-control.md#events-and-streams).
      - name: SlimFaas/EventsWake
        type: boolean
        default: "false"
        example: "true"
        description: Lets an event wake the function, which then receives it. Otherwise a sleeping function misses events.
      - name: SlimFaas/SubscribeStream
        type: list of streams
        example: orders,Private:audit
        dotnet: true
        description: >-
          Subscribes the function to these streams. SlimFaas stores their messages, wakes the function, and delivers each message to
          one replica as an async call. A name has 1 to 256 letters, digits, `-`, `_` and `.`. The prefix `Public:` or `Private:`
          determines whether external callers may publish to the stream, and all subscribers must agree on it. Without a prefix,
          `DefaultVisibility`, [`RequireKey` and `Host`](../concepts/access-control.md#events-and-streams) apply, and the function
          also joins a private stream of its namespace that exists already. After a name, `:BroadcastAll` or `:BroadcastAny` delivers each message to
          [every ready replica](../guides/streams.md#broadcast-to-every-replica), as in `news:BroadcastAll`. The default is
          `:Single`.
      - name: SlimFaas/StreamMaxAge
        type: duration
        default: 7d
        example: 30d
        dotnet: true
        description: >-
          How long the streams in `SubscribeStream` retain a message, whether or not it was delivered. If subscribers disagree, the
          largest value applies.
      - name: SlimFaas/StreamMaxLength
        type: integer
        default: "2147483647"
        example: "1000000"
        dotnet: true
        description: >-
          How many messages each stream in `SubscribeStream` retains. Beyond that, the oldest leaves, even if it is unprocessed. With the
          default, streams are limited by `QUEUE_STREAM_BYTES` instead, which refuses publishers. If subscribers disagree, the largest
          value applies.

  - title: Access control
    intro: See [Access control](../concepts/access-control.md).
    entries:
      - name: SlimFaas/DefaultVisibility
        values: [Public, Private]
        default: Public
        example: Private
        dotnet: true
        description: >-
          Who may call the function. A private function accepts only internal callers, such as other functions, and responds to
          external callers with 404. An invalid value means `Private`.
      - name: SlimFaas/PathsStartWithVisibility
        type: list of rules
        example: Public:/admin/help,Private:/admin
        dotnet: true
        description: |
          Overrides `DefaultVisibility` for paths that start with a prefix. The first matching rule applies, and case is ignored.

          `Private:/admin` may also be written as `Private=/admin`, `/admin:Private` or `Private:/admin/*`. A path without a keyword is public, unless it continues a private rule: `Private:/a,/b` closes both paths, with a warning. A prefix is literal: its segments may contain letters of any script, digits, percent escapes and `-._~!$&'()+,;=:@`. Route parameters (`{id}`, `:id`, `$id`), patterns, URLs and paths that contain another rule's keyword are invalid. Percent-encode such a character to match it literally. Invalid rules are reported and fail closed:

          | Invalid rule | Effect |
          |---|---|
          | `Private:/admin/{id}` | `/admin/` is private. |
          | `Private:/admin\|Private:/secret` | `/admin` and `/secret` are private. |
          | `Private:https://shop.example.com/admin` | `/admin` is private. |
          | `Private:/{tenant}/admin`, `Private:*.php` | Every path that no valid rule matches is private. |
          | `Public:/docs/{id}` | The rule is ignored. |
      - name: SlimFaas/RequireKey
        type: boolean, or list of key names
        default: "false"
        example: ci,partner
        description: >-
          Requires an API key from external callers. `true` accepts any valid key, and a list accepts only the keys issued to these
          names. An edge without `EDGE_API_KEYS_FILE` rejects all such calls. See [Security](../operations/security.md).
      - name: SlimFaas/DefaultTrust
        values: [Trusted, Untrusted]
        default: Trusted
        example: Untrusted
        dotnet: true
        description: >-
          Whether this function's replicas count as internal callers. Set `Untrusted` for code that must not reach private
          functions, jobs or data. An invalid value means `Untrusted`.
      - name: SlimFaas/CorsAllowOrigin
        type: list of origins
        unset: "`EDGE_CORS_ALLOW_ORIGIN`"
        example: http://localhost:5173
        description: >-
          The origins for which SlimFaas adds [CORS headers](../guides/routing.md#allow-requests-from-other-origins-cors) if
          the function sends none. `*` allows all, and `none` leaves CORS to the function. The annotation is enough by itself. If
          `EDGE_CORS_ALLOW_ORIGIN` is set, it must allow the origin too, except under `slimfaas up`.
      - name: SlimFaas/OwnHosts
        type: list of host names
        unset: "`EDGE_OWN_HOSTS` in the environment of `slimfaas up`, and otherwise none"
        example: laptop.example.org
        platforms: "`slimfaas up`"
        description: >-
          Host names besides `localhost` under which SlimFaas serves the function's routes, such as `/function/NAME/`.
          `slimfaas up` rejects unknown host names to prevent DNS rebinding.

  - title: Kubernetes
    intro: See [Running on Kubernetes](../operations/kubernetes.md).
    entries:
      - name: SlimFaas/WakeOnDeploy
        type: boolean
        default: "false"
        example: "true"
        platforms: Kubernetes
        description: >-
          Starts one replica of a sleeping function when its pod template changes, so that you see a broken release before a
          caller does.
      - name: SlimFaas/Autoscaler
        values: [external, slimfaas]
        example: external
        platforms: Kubernetes
        description: >-
          With `external`, SlimFaas only routes and queues calls, and never sets the replica count. Use it
          [with KEDA](../guides/autoscaling.md#keda). Beside a plain HorizontalPodAutoscaler, nothing then wakes the function.
          With `slimfaas`, SlimFaas scales to and from zero even if KEDA, or an HPA with
          `minReplicas: 0`, does so too, and each can stop pods that the other needs.
      - name: SlimFaas/AllowVolumeDeletion
        type: boolean
        default: "false"
        example: "true"
        platforms: Kubernetes
        description: >-
          Lets SlimFaas scale down a StatefulSet with `persistentVolumeClaimRetentionPolicy.whenScaled: Delete`. Kubernetes then
          deletes its volumes whenever it goes to sleep. Without this annotation, SlimFaas never scales such a StatefulSet down.

  - title: Docker
    intro: See [Docker](../guides/docker.md) and [Run SlimFaas on Docker](../operations/docker.md).
    entries:
      - name: SlimFaas/SleepMode
        values: [stop, pause]
        default: stop
        example: pause
        platforms: Docker
        description: >-
          How an idle container sleeps. With `pause`, it is frozen as by `docker pause`. It then keeps its memory, but wakes much
          faster than a stopped one. While it is frozen, `docker compose up` fails until you run `docker compose unpause`.
      - name: SlimFaas/StopTimeoutSeconds
        type: duration
        unset: the container's stop timeout, and otherwise 10 seconds
        example: "30"
        platforms: Docker
        description: The time between SIGTERM and SIGKILL when a container is stopped.
      - name: SlimFaas/CloneSharedVolumes
        type: boolean
        default: "false"
        example: "true"
        platforms: Docker
        description: Allows several replicas of a container that has a writable volume or bind mount. The replicas share it.
      - name: SlimFaas/Namespace
        type: string
        default: default
        example: staging
        platforms: Docker
        dotnet: true
        description: >-
          Assigns the container to an installation if several share one Docker engine. Each installation manages only the
          containers whose label matches its `SCALER_NAMESPACES`.

  - title: Jobs
    intro: >-
      Write these on a suspended CronJob, a Compose service, or an entry under `jobs` in a local manifest.
      See [Jobs](../guides/jobs.md).
    forJobs: true
    entries:
      - name: SlimFaas/Job
        type: boolean
        unset: "`false`, except under `jobs` in a local manifest"
        example: "true"
        dotnet: true
        description: Makes the workload a job, which runs to completion once for each request.
      - name: SlimFaas/DefaultVisibility
        values: [Public, Private]
        default: Private
        example: Public
        dotnet: true
        description: Who may start the job. Unlike functions, jobs are private by default.
      - name: SlimFaas/NumberParallelJob
        type: integer
        default: "1"
        example: "4"
        dotnet: true
        description: The maximum number of runs at once. Further runs wait in order.
      - name: SlimFaas/BackoffLimit
        type: integer
        unset: the job's own `backoffLimit` or restart policy, or else 1
        example: "0"
        description: How often a failed run is retried.
      - name: SlimFaas/DependsOn
        type: list of functions
        example: database
        dotnet: true
        description: Functions that are woken before a run starts, and stay awake until it ends.
      - name: SlimFaas/Schedules
        type: JSON array
        example: '[{"Schedule": "0 8 * * 1-5", "TimeZone": "Europe/Paris", "Args": ["daily"]}]'
        dotnet: true
        description: Starts runs on a cron schedule. An item also accepts the fields of a request that starts a run, such as `Args`.
        fields:
          - {name: Schedule, type: cron expression, unset: required, description: "Five fields, or `@hourly`, `@daily`, `@weekly`, `@monthly` or `@yearly`."}
          - {name: TimeZone, type: IANA time zone, default: UTC, description: The time zone of the expression.}
          - {name: ConcurrencyPolicy, values: [Allow, Forbid, Replace], default: Allow, description: "What happens if the previous run has not ended: the new one is queued, the new one is postponed for up to `StartingDeadlineSeconds`, or the previous one is cancelled."}
          - {name: StartingDeadlineSeconds, type: duration, unset: no limit, description: How late a run may start before it is skipped.}
      - name: SlimFaas/ActiveDeadlineSeconds
        type: duration
        unset: no limit
        example: 10m
        description: The time limit of a run, including its retries. A run that exceeds it is stopped and fails.
      - name: SlimFaas/JobCallbackFunction
        type: function and optional path
        example: shop/resized
        description: When a run ends, posts its result to this function as an async call. The function must be in the job's namespace.
      - name: SlimFaas/JobImagesWhitelist
        type: list of images
        unset: the job's own image
        example: registry.example.com/tools:*
        platforms: Kubernetes, Docker
        dotnet: true
        description: The images that a request may choose for a run. `*` is a wildcard.

  - title: Kubernetes Namespaces
    intro: |
      On a Namespace, `IdleTimeout`, `Schedule`, `ReplicasMin`, `ReplicasAtStart`, their other names, `WakeGroup`, `WaitingPage`, `NoWakeUserAgents` and `WakeOnDeploy` are the defaults of its functions, and `Host` replaces their host names. See [Preview environments](../guides/preview-environments.md).
    forOtherObjects: true
    entries:
      - name: SlimFaas/Preview
        type: boolean
        default: "false"
        example: "true"
        platforms: Kubernetes
        description: Makes the Namespace a preview. All that it has stored is erased once it is deleted, and it loses every host name and port that another namespace claims.
      - name: SlimFaas/SleepAll
        type: boolean
        default: "false"
        example: "true"
        platforms: Kubernetes
        description: Makes the Namespace's other Deployments and StatefulSets sleep and wake with its functions. A workload opts out by setting `SlimFaas/Function` to `"false"`. See [Put a whole namespace to sleep](../guides/sleeping-namespaces.md).

  - title: Kubernetes Services
    intro: |
      Set this annotation on a Service, not on a workload. See [Keep your Kubernetes Services](../guides/kubernetes-services.md).
    forOtherObjects: true
    entries:
      - name: SlimFaas/TargetFunction
        type: function
        unset: the Service is not routed
        example: backend
        platforms: Kubernetes
        description: Routes the Service through the edges to this function, which must be in the Service's namespace. The Service must have a cluster IP and no selector.

  - title: Value formats
    intro: |
      These formats apply to annotations, [settings](../configuration.md) and the local manifest. Surrounding quotes and whitespace, a byte order mark and Windows line endings are ignored.

      | Type | Examples | Notes |
      |---|---|---|
      | boolean | `true`, `false`, `yes`, `no`, `on`, `off`, `1`, `0` | Case is ignored. |
      | duration | `300`, `10s`, `1h30m`, `10 min`, `2d`, `1d12h`, `00:05:00` | A bare number means seconds, unless the name says milliseconds. In JSON, write `"5m"` or `300`. A value that is counted in seconds must be a whole number of them. Headers such as `SlimFaas-Delay` and command-line flags take the same forms, but a flag needs a unit. |
      | size | `500000`, `64Mi`, `64MiB`, `2G`, `2 GB` | A bare number means bytes. |
      | list | `a,b`, `a;b`, `["a", "b"]` | You can also write one item per line. |
      | host name | `shop.example.com` | Case, a scheme, a port and a trailing slash or dot are ignored. |

      Kubernetes requires annotation values to be strings, so put numbers and booleans in quotes. Within JSON, a number may have quotes too, and a field that is repeated causes a warning.
