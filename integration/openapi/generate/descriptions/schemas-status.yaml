# The schemas of the status and operator routes.
schemas:
  FunctionStatus:
    go: shared/api/statusview.FunctionStatus
    text: The replica counts of a function.
    fields:
      NumberReady: &ready The number of ready replicas.
      NumberRequested: &desired The desired number of replicas.
      PodType: The kind of workload, such as `Deployment` or `StatefulSet`.
      Visibility: The function's default visibility, `Public` or `Private`.
      Name: &name The function's name.
  StateEvent:
    go: edge/internal/httpapi/statusapi.stateEvent
    text: The state of all functions, in the format of SlimFaas for .NET.
    fields:
      Functions: All functions.
      Queues: The backlog of each function. Empty for external callers, and if the queue does not respond.
  FunctionState:
    go: edge/internal/httpapi/statusapi.functionState
    text: A function in the status stream. External callers do not get the optional fields.
  FunctionDetails:
    go: edge/internal/httpapi/statusapi.functionDetails
    text: A function's settings and replicas.
    fields:
      Trust: "`Trusted` if the function's replicas count as internal callers, and otherwise `Untrusted`."
      ReplicasMin: &replicasMin The minimum number of replicas. With 0, the function can scale to zero.
      ReplicasAtStart: &replicasAtStart The number of replicas that a wake-up starts.
      TimeoutSecondBeforeSetReplicasMin: The idle timeout in seconds.
      NumberParallelRequest: &asyncLimit The maximum number of concurrent async calls.
      NumberParallelRequestPerPod: &asyncReplicaLimit The maximum number of concurrent async calls per replica.
      DependsOn: &dependencies The functions that must be ready before this one starts.
      Pods: &replicas The function's replicas.
  Pod:
    go: edge/internal/httpapi/statusapi.podState
    text: A replica in the status stream.
    fields:
      Name: The replica's name.
      Status: "`Starting`, `Running` or `Terminating`."
      Ready: Whether the replica is ready for calls.
  Backlog:
    go: edge/internal/httpapi/statusapi.queueState
    text: The backlog of a function.
    fields:
      Name: *name
      Length: The number of unfinished async calls.

  Overview:
    go: shared/api/statusview.Overview
    text: An overview of the installation.
    fields:
      Version: The edge's version. Hidden from external callers on the public port.
      Functions: All functions.
      Links: Other routes that this edge serves.
      Troubles: The current health issues. Only with `troubles`.
      Checks: The checks of `slimfaas doctor`. Only with `troubles` and `checks`.
      Now: The edge's time in Unix milliseconds, for comparison with `SleepsAt`. Only with `troubles`.
      Followers: The workloads that sleep and wake with the functions of their namespace. Only for operators.
  Follower:
    go: shared/api/statusview.Follower
    text: A Kubernetes workload that is no function, in a Namespace with `SlimFaas/SleepAll`.
    fields:
      Name: Its name and namespace, as in `db.staging`.
      Kind: "`Deployment` or `StatefulSet`."
      State: >-
        `Ready`, `Starting`, `Failing` (a pod cannot run), `Asleep`, or `Stopped` (its owner has it at 0 replicas).
      Ready: The number of ready replicas.
      Replicas: The replica count that it has, or returns to when it wakes.
      Reason: Why it is in this state.
  OverviewFunction:
    go: shared/api/statusview.ListedFunction
    text: A function in the overview. Health issues and the fields after them appear only with `troubles`.
    fields:
      State: >-
        `Ready`, `Starting` or `Asleep`. Callers who may see details can also get `Draining`, `Crashing` or `Broken`
        (invalid annotations).
      Reason: >-
        Why the function is in this state. Empty for callers who may not see details. It quotes a replica's output only
        for operators and for callers who are internal to the function.
      ReasonCode: &reasonCode >-
        A stable code for `Reason`, such as `Asleep`, `Idle` or `Calls`. Later releases may add codes.
      LastFailedStart: &failedStart >-
        Present until a start succeeds or the function changes. Hidden from external callers.
      Paused: &paused True if an operator has paused the function.
      Stopped: &stoppedByHand True if the function's container was stopped by hand, so that no call starts it.
      Trouble: &issueKind The kind of the function's most severe health issue.
      TroubleText: &issueText A description of that issue.
      Address: &address Where users reach the function.
      Ports: &edgePorts The function's own ports on the edges (`SlimFaas/Listen` and Kubernetes Services).
      TCPOnly: &tcpOnly True if the function has only TCP ports, and therefore no HTTP routes.
      Unreachable: &unreachable Why edges cannot call the function, such as a database on a private Docker network.
  FailedStart:
    go: shared/function.FailedStart
    text: The last start of a function that failed.
    fields:
      Cause: >-
        `Crashed`, `OOMKilled`, `ImageUnavailable`, `CannotRun`, `Unschedulable`, `PortClosed`, `Unhealthy` or
        `StartTimeout`. Later releases may add codes.
      Detail: What the orchestrator reported.
      At: When the scaler noticed the failure, in Unix milliseconds.
  EdgePort:
    go: shared/api/portview.Port
    text: A port on the edges whose traffic goes to one function.
    fields:
      Port: The port on which the edges listen.
      ReplicaPort: The replica's port that receives the traffic. Absent if it is the port that receives calls.
      Protocol: "`http` or `tcp`."
      Service: The name and port of the Kubernetes Service for which the port was allocated.
      AllowNamespace: True if a TCP port admits the pods of the function's Kubernetes namespace.
      AllowFrom: The CIDRs that a TCP port admits in addition to internal callers.
      WakeOnData: True if a TCP connection wakes the function only after the client's first byte.
      ProxyProtocol: True if the edge sends a PROXY protocol v2 header to the replica.
  EdgePortStatus:
    go: shared/api/statusview.PortStatus
    text: A function's port and its state on the edges.
    fields:
      OpenOn: The edges that listen on the port.
      ClosedOn: The edges that do not. The explanation's warnings give the reasons.
  FunctionSummary:
    go: shared/api/statusview.FunctionSummary
    text: Further facts about a function.
    fields:
      SleepsAt: &sleepsAt When the function will scale to zero if it gets no more calls, in Unix milliseconds.
      Blocked: &blocked The number of async calls that wait for their ordering keys.
      DeadLetters: &deadLetters The number of async calls that failed permanently.
      Connections: &tcpConnections The number of open TCP connections, across all edges.
      Warning: &warning The first warning about the function's annotations.
  Link:
    go: shared/api/statusview.Link
    text: A route that the overview links to.
    fields:
      Path: The route's path.
      About: What the route returns.
  PublicAddress:
    go: shared/api/statusview.Address
    text: Where users reach a function.
    fields:
      Port: &publicPort The public port, as seen from outside the edge's container.
      Host: The function's own host name (`SlimFaas/Host`).
      TLS: &publicTLS True if the public port serves HTTPS.
  HealthCheck:
    go: shared/function.Check
    text: The result of one check of `slimfaas doctor`.
    fields:
      Name: The check's name, such as `queue` or `certificates`.
      Summary: What was found to be in order. It applies only if there are no issues.
      Unchecked: The parts of the check that could not be made, one sentence each.
      Troubles: The issues that the check found.
      Notes: &notes Hints that do not count as problems. Their `Tone` is `note`.
  HealthIssue:
    go: shared/function.Issue
    text: A condition that needs an operator's attention.
    fields:
      Kind: A stable identifier, such as `crashing`, `stuck` or `dead-letters`.
      Tone: The severity, which is `bad` if callers are affected and otherwise `warn`.
      Function: The affected function, if any.
      Job: The affected job, if any.
      Text: What is wrong.
      Why: The cause.
      Do: What to do about it.

  Explanation:
    go: shared/api/statusview.Explanation
    text: Why a function has its current number of replicas.
    fields:
      Function: *name
      Replicas: The current replica counts.
      Decision: The number of replicas that the function should have.
      Reason: The reason for the decision.
      ReasonCode: *reasonCode
      AwakeReason: What keeps the function awake although an operator has asked for zero replicas.
      LastFailedStart: *failedStart
      LastWake: What woke the function last, as far as the leading scaler or an edge remembers.
      LastCall: A call from the last second in which the function had calls. Non-waking requests are left out.
      AwaitsOpenCalls: True if open calls or connections delay a drain.
      Facts: The inputs to the decision.
      Origins: Where the values come from that a Kubernetes Namespace can set, if it sets any.
      WhatWouldChangeIt: What would lead to a different decision.
      Command: The command line of a local process, without secrets.
      Images: The images of the function's containers.
      Restarting: True while the function's replicas are being replaced.
      Restart: The progress or result of the latest restart that the leading scaler knows.
      Pause: Present while the function is paused.
      IdleCheck: Present if the function has an idle check.
      ScaledBy: What scales the function instead of SlimFaas, such as a HorizontalPodAutoscaler.
      Scaling: The autoscaler's calculation. Present while a function with a target or triggers is awake.
      AsyncCalls: Describes the reduced async concurrency of a function that has reported being busy.
      Awaited: The dependencies, or the condition for draining, that the function is waiting for.
      DrainTimeoutSeconds: The `timeout` of the restart or pause in progress, if one was given.
      Cuts: The last five times that requests or connections were ended in order to stop a replica, oldest first.
      Port: The port on which replicas are called, and why. Empty if there was no choice.
      Ports: *edgePorts
      NotReady: Up to ten reasons why replicas are missing, not ready or unreachable.
      Problems: &annotationErrors Errors in the function's annotations.
      Warnings: Warnings about the function's configuration.
      Epoch: &epoch The election term of the leading scaler.
      Leader: The scaler that responded.
      Namespace: The function's namespace, on Kubernetes.
      RateLimit: The rate limit of async calls and when their backlog will be done, in words.
      OrderingKeys: Up to three ordering keys for which calls wait, each with the call that holds it, in words.
      Holders: Up to 50 clients with open WebSockets, event streams or TCP connections, the oldest first.
      Schedules: The function's scheduled calls.
  CallSchedule:
    go: shared/api/callview.Schedule
    text: An entry of a function's `SlimFaas/Schedules`.
    fields:
      Schedule: The cron expression.
      TimeZone: The IANA time zone of the expression.
      Method: The method of the call.
      Path: The path of the call, with its query.
      NextAt: The next due time, with the offset of the time zone.
      Problem: Why no call can be made now, or why the last result is unknown.
      Last: The latest call, if there was one.
  ScheduledCall:
    go: shared/api/callview.ScheduledCall
    text: The latest call of a schedule. It is kept after the call's own status has expired.
    fields:
      Id: The ID of the async call.
      DueAt: The due time, with the offset of the schedule's time zone.
      State: The state of the async call.
      LastStatus: The HTTP status of the latest attempt.
      LastError: Why the latest attempt failed.
  Cut:
    go: shared/api/statusview.Cut
    text: Work that was ended in order to stop a replica.
    fields:
      AgoMs: The time since then, in milliseconds.
      Detail: What was ended and why, and the setting that would have prevented it.
  FunctionExplanation:
    go: struct { Explanation }
    text: The scaler's explanation, and what the edges know about the function's clients.
  WakeActivity:
    go: shared/api/statusview.Activity
    text: Something that has woken a function or keeps it awake.
    fields:
      Kind: >-
        `Request`, `WakeRequest`, `Connection`, `Event`, `AsyncCall`, `Operator`, `Schedule`, `Dependent`, `Trigger`,
        `Minimum` or `Platform`. Later releases may add kinds.
      AgoMs: The time since then, in milliseconds.
      Text: The cause and its caller, in words.
      Address: The caller's IP address, behind any trusted proxy.
      Method: The method of the request.
      Path: The path that the function receives, without the query. It is cut after 256 bytes.
      UserAgent: The `User-Agent` of the request. It is cut after 256 bytes, and control characters are escaped.
  ConnectionHolder:
    go: shared/api/statusview.ConnectionHolder
    text: A client that holds connections to a function open.
    fields:
      Address: The client's IP address.
      Connections: The number of its connections, across all edges.
      OpenForMs: The age of its oldest connection, in milliseconds.
  ReplicaCounts:
    go: shared/api/statusview.ReplicaCounts
    text: A function's replicas by state.
    fields:
      Wanted: The number of replicas requested from the orchestrator.
      Ready: *ready
      Starting: The number of replicas that are starting.
      Draining: The number of replicas that are finishing their requests before they stop.
  DecisionInputs:
    go: shared/api/statusview.DecisionInputs
    text: The load and the settings from which the scaler decides.
    fields:
      InFlight: &inFlight The number of calls in progress, across all edges.
      Streams: &streams How many of the calls in progress are open streams or upgraded connections.
      Connections: *tcpConnections
      Parked: &pending The number of requests that are waiting for a replica.
      Deliveries: The number of deliveries that the edges have in progress.
      Queued: The number of async calls that are due and waiting for a replica.
      Running: The number of async calls with an attempt in progress.
      Awaiting: The number of async calls that are waiting for their callback.
      Waiting: The number of async calls that are waiting for their delay or a retry.
      NextTryInMs: The time until the next waiting call is due, in milliseconds, or null.
      AtOnce: The reduced limit on concurrent async calls, if the function has reported being busy.
      LastActiveAgoMs: The time since the function was last in use, in milliseconds, or null if unknown.
      IdleTimeoutSeconds: &idleTimeout The idle timeout that currently applies, in seconds.
      ReplicasMin: *replicasMin
      ReplicasAtStart: *replicasAtStart
      DependsOn: *dependencies
      WakeGroup: The function's wake group, if it has one.
      WakeSchedule: The times and days at which its schedule wakes it, as text, if there are any.
      Override: The replica count that an operator has set, or null.
      LiveEdges: The edges that are reporting their load.
      QueueReadAgoMs: The age of the scaler's copy of the queue's state, in milliseconds, or null if it has none.
      RememberedDependsOn: The entries of `DependsOn` that only a replaced Compose container has named, if there are any.
  Origin:
    go: shared/function.Origin
    text: The source of an annotation's value.
    fields:
      Annotation: The annotation's name.
      Value: Its value.
      From: "`Workload` or `Namespace`."
      Skipped: Why the Namespace's default does not apply, if it does not.
  Override:
    go: shared/api/statusview.Override
    text: A replica count that was set with `PUT /scale/{function}`.
    fields:
      Replicas: The number of replicas.
      ForMs: The remaining time, in milliseconds.
  Restart:
    go: shared/api/statusview.Restart
    text: The progress of a restart, or its state when it ended.
    enums: {State: [Running, Succeeded, Failed]}
    fields:
      State: A restart succeeds when all new replicas are ready, or when the function goes to sleep.
      Wanted: The number of replicas at the end of the restart.
      NewReady: The number of new replicas that are ready.
      OldReady: The number of old replicas that are still ready.
      Cause: The code for `Detail`.
      Detail: Why a new replica is not ready, or why the restart failed.
  Pause:
    go: shared/api/statusview.Pause
    text: The progress of a pause.
    fields: {Stopped: "True once no replica is left, not even a terminating one."}
  Scaling:
    go: shared/api/statusview.ScalingExplanation
    text: The autoscaler's calculation.
    fields:
      Wanted: The number of replicas that the signals ask for.
      Replicas: The number of replicas after applying the limits.
      Suggested: True if the autoscaler only suggests a count and changes nothing.
      Signals: The measurements that the autoscaler follows.
      Limits: The limits that changed the count.
      Changes: The latest changes, oldest first.
  ScalingSignal:
    go: shared/api/statusview.Signal
    text: A measurement that the autoscaler follows.
    fields:
      Name: The name of the target or trigger.
      Value: The measured value.
      Target: The target value.
      Formula: The calculation, as text.
      Replicas: The number of replicas that this signal asks for.
      Unknown: Why the signal has no value.
  ScalingLimit:
    go: shared/api/statusview.Limit
    text: A limit that the autoscaler applied.
    fields:
      Name: The limit's name.
      Replicas: The number of replicas after applying the limit.
      Words: A description of the limit.
  ScalingChange:
    go: shared/api/statusview.Change
    text: A past change of the replica count.
    fields:
      AgoMs: The time since the change, in milliseconds.
      From: The number of replicas before.
      To: The number of replicas after.
      Reason: The reason for the change.
  EdgeView:
    go: edge/internal/httpapi/operatorapi.localFunctionState
    text: What an edge knows about a function when no scaler responds.
    fields:
      Function: *name
      Wanted: *desired
      Reason: The reason that the scaler last gave for that number.
      Epoch: The election term of the scaler that published this information.
      Seq: The sequence number of this information within the term.
      Replicas: *replicas
      Problems: *annotationErrors
  Replica:
    go: edge/internal/httpapi/operatorapi.replicaJSON
    text: A replica, as an edge sees it.
    fields:
      Name: The replica's name.
      State: "`Pending`, `Starting`, `Ready`, `Draining` or `Gone`."
      Detail: The orchestrator's explanation of the state, if any.
      Usable: Whether this edge would send calls to the replica now.
  Activity:
    go: edge/internal/httpapi/operatorapi.activityResponse
    text: A function's replicas, settings and recent deliveries.
    fields:
      Replicas: *replicas
      Hears: The events that the function subscribes to.
      Events: Recent deliveries of events, newest first.
      Calls: Recent attempts of async calls, newest first.
      Public: *address
      Settings: The function's effective settings.
  FunctionSettings:
    go: edge/internal/httpapi/operatorapi.effectiveSettings
    text: A function's effective settings, from its annotations and the defaults.
    fields:
      IdleTimeoutSeconds: *idleTimeout
      StreamIdleTimeoutSeconds: How long an idle stream keeps the function awake, in seconds. 0 means indefinitely.
      ReplicasMin: *replicasMin
      ReplicasAtStart: *replicasAtStart
      ReplicasMax: The maximum number of replicas, if one is set.
      DependsOn: *dependencies
      Hosts: The function's own host names.
      Port: The port from `SlimFaas/Port`.
      HealthPath: The path from `SlimFaas/Health`.
      Private: True if only internal callers may call the function, unless a path rule says otherwise.
      PathRules: Exceptions to the default visibility. The first matching rule applies.
      RequireKey: True if external callers need an API key.
      SyncTimeoutSeconds: The timeout of a sync call, in seconds.
      AsyncTimeoutSeconds: The timeout of one attempt of an async call, in seconds.
      RetryDelaysSeconds: The delay before each retry of an async call, in seconds.
      RateLimit: The most async attempts per period, such as `100/1m`.
      RetryStatuses: The HTTP statuses after which an async call is retried.
      BusyStatuses: Those of `RetryStatuses` that mean that the function is busy, and use no attempt.
      AsyncConcurrency: *asyncLimit
      AsyncConcurrencyPerReplica: *asyncReplicaLimit
      SyncConcurrency: The maximum number of concurrent sync calls. Absent if there is no limit.
      SyncConcurrencyPerReplica: The maximum number of concurrent sync calls per replica. Absent if there is no limit.
  PathRule:
    go: edge/internal/httpapi/operatorapi.pathRule
    text: The visibility of a group of paths.
    fields:
      Path: The prefix of the paths.
      Private: True if only internal callers may call these paths.
  ScaleRequest:
    go: edge/internal/httpapi/operatorapi.scaleRequest
    text: A replica count, and how long it applies.
    required: [Replicas]
    fields:
      Replicas: The number of replicas, between the function's minimum and maximum.
      ForSeconds: How long the count applies, in seconds. The default is 60, and the maximum is 30 days.
      Force: Stops replicas without waiting for the function's idle check. Running calls still finish.
  IdleCheckStatus:
    go: shared/api/statusview.IdleCheckStatus
    text: A function's idle check and its latest results.
    fields:
      Rule: When a replica counts as idle.
      Busy: True if a result of the check keeps the function awake.
      Pending: True if the function stays awake only until the first results arrive.
      Results: The latest result for each of up to ten replicas. It is empty unless replicas are to be stopped.
  KeepAwakeRequest:
    go: edge/internal/httpapi/operatorapi.keepAwakeRequest
    text: The duration for which all functions stay awake.
    required: []
    fields: {TimeoutSeconds: "The duration in seconds. The default is 90, and the maximum is 24 hours."}
  KeepAwakeProgress:
    go: shared/wire/override.Progress
    text: How far waking all functions has progressed.
    fields:
      Ready: The number of functions that have a ready replica.
      Pending: The functions that are not ready yet.
      Skipped: The functions that will not be woken, because they are paused or not scaled by SlimFaas.
      Services: The Kubernetes Services that are routed through the edges and need their selector back before an uninstall, as `namespace/name`. Absent if there are none.
  UnreadyFunction:
    go: shared/wire/override.Function
    text: A function that has no ready replica.
    fields:
      Name: *name
      Wanted: *desired
      Reason: Why the function is not ready.

  Cluster:
    go: shared/api/statusview.Cluster
    text: The components of an installation.
    nullable: [Edges]
    fields:
      Installation: The installation's ID.
      Queue: The queue's Raft cluster.
      Scaler: The leading scaler.
      Edges: The connected edges, or null if the queue has no leader to ask.
  ClusterQueue:
    go: shared/api/statusview.ClusterQueue
    text: The queue's Raft cluster, as one node sees it.
    fields:
      Node: The queue node that responded.
      Leader: &queueLeader The queue's leader. Empty if unknown.
      Term: The current Raft term.
      AppliedIndex: The index of the last log entry that the node has applied.
      CommitIndex: The index of the last committed log entry.
      Members: The queue nodes.
  ClusterMember:
    go: shared/api/statusview.ClusterMember
    text: A queue node.
    fields:
      Name: The node's name.
      RaftAddress: The address at which other queue nodes reach it.
      ApiAddress: The address at which edges and scalers reach it.
      Voter: Whether the node votes in elections.
  ClusterScaler:
    go: shared/api/statusview.ClusterScaler
    text: The leading scaler.
    fields:
      Leader: &scalerLeader The name of the leading scaler. Empty if unknown.
      Epoch: *epoch
  ClusterEdge:
    go: shared/api/statusview.ClusterEdge
    text: An edge that is connected to the queue.
    fields:
      Name: The edge's name.
      Session: The ID of the edge's session in the queue.
      Address: The edge's address.

  Period:
    go: shared/api/stats.Period
    text: The period that statistics cover.
    enums: {Range: [hour, week]}
    fields:
      Range: The requested period.
      Now: The end of the period, in Unix milliseconds.
      Since: The time from which data exists, in Unix milliseconds.
  History:
    go: shared/api/stats.History
    text: >-
      Statistics over time. Each array has one value per step, oldest first. Percentiles are estimates within 12%.
      They are 0 for a step without samples, and absent if the whole period has none.
    fields:
      From: The start of the first step, in Unix milliseconds.
      Step: The length of a step, in milliseconds.
      Calls: &calls The number of calls.
      Errors: &errors The number of failed calls.
      Wakes: &coldStarts The number of cold starts.
      CallMs: &callMs The mean duration of a call, in milliseconds.
      Replicas: &meanReplicas The mean number of replicas.
      WakeMs: &coldStartMs The mean duration of a cold start, in milliseconds.
      Backlog: The highest number of async calls and stream messages that waited, sampled once a second.
      BacklogSince: The backlog is unknown before this time, because a queue node keeps it only in memory.
      CallP50Ms: &callP50 The median duration of a call, in milliseconds.
      CallP95Ms: &callP95 The 95th percentile of the duration of a call, in milliseconds.
      WakeP50Ms: &coldStartP50 The median duration of a cold start, in milliseconds.
      WakeP95Ms: &coldStartP95 The 95th percentile of the duration of a cold start, in milliseconds.
      Total: The same figures for the whole period.
  HistoryTotals:
    go: shared/api/stats.Totals
    text: Statistics for a whole period.
    fields:
      Calls: *calls
      Errors: *errors
      Wakes: *coldStarts
      CallMs: *callMs
      Replicas: *meanReplicas
      WakeMs: *coldStartMs
      CallP50Ms: *callP50
      CallP95Ms: *callP95
      WakeP50Ms: *coldStartP50
      WakeP95Ms: *coldStartP95
      CallSamples: The number of calls that the percentiles cover.
      WakeSamples: The number of cold starts that the percentiles cover.
  Savings:
    go: shared/api/stats.Savings
    text: An estimate of what scaling to zero has saved.
    fields:
      Text: A summary in one sentence.
      Basis: How the figures were obtained.
      Total: The saving of all selected functions together.
      Own: The resources that SlimFaas itself uses.
      Namespaces: The saving of each namespace.
      Functions: The saving of each function.
  Saving:
    go: shared/api/stats.Saving
    text: >-
      The saving of a function or a group of functions. `Memory` and `Cores` are the average amounts saved, and are
      negative if more replicas ran than the baseline.
    fields:
      Name: The name of the function or namespace. Empty for the total.
      Namespace: The namespace.
      Seconds: How long the function existed while SlimFaas was running, in seconds.
      Asleep: The fraction of that time spent asleep, from 0 to 1.
      Replicas: *meanReplicas
      ReplicasAtStart: The baseline, which is the number of replicas assumed to run all the time without SlimFaas.
      ReplicaMemory: The memory of one replica, in bytes. 0 for a group.
      ReplicaCores: The CPU cores of one replica. 0 for a group.
  ResourceUsage:
    go: shared/api/stats.Resources
    text: An amount of memory and CPU.
    fields:
      Memory: Memory in bytes.
      Cores: CPU cores.
      Source: Where the figures come from, which is `measured`, `requests` or `mixed`. Empty if unknown.

  QueryRequest:
    go: struct { Query, Deployment, Source string; NowUnixSeconds *int64 }
    text: A PromQL query on the scraped metrics.
    required: [Query]
    fields:
      Query: The PromQL expression.
      Deployment: The function whose metrics the query reads.
      Source: The name of one of the function's external metric sources.
      NowUnixSeconds: The time at which to evaluate the query, in Unix seconds. The default is now.
  QueryResult:
    go: struct { Value float64 `json:"value"` }
    text: The result of a PromQL query.
    fields: {value: The query's value.}
  QueryError:
    go: struct { Error string `json:"error"` }
    text: A failed PromQL query, in the error format of SlimFaas for .NET.
    fields: {error: Why the query failed.}
  MetricsStore:
    go: scaler/internal/triggers.StoreStats
    text: The size of the scaler's store of scraped metrics.
    fields:
      requestedMetricNames: The metrics that the scaler collects.
      timestampBuckets: The number of distinct timestamps.
      seriesCount: The number of time series.
      totalPoints: The number of samples.

  Snapshot:
    go: edge/internal/dashboard.Snapshot
    text: The complete state that the dashboard shows.
    fields:
      Now: &edgeTime The edge's time, in Unix milliseconds.
      System: The state of the SlimFaas components.
      Troubles: The current health issues, one of each kind, most severe first.
      Functions: All functions.
      Hosts: The host name (`SlimFaas/Host`) of each function that has one, by function name.
      Addresses: Where an operator can call each function, by function name.
      Notes: *notes
      Followers: All followers.
  SnapshotChange:
    go: shared/api/statusview.SnapshotDelta
    text: What has changed since the previous event.
    fields:
      Now: *edgeTime
      System: The state of the SlimFaas components, if it has changed.
      Functions: The functions that were added or changed.
      Gone: The names of the functions that were removed.
      Hosts: The host names that have changed, by function name. An empty one was removed.
      Addresses: The addresses that have changed, by function name. An empty one was removed.
      Troubles: The complete list of health issues, if it has changed.
      Notes: The complete list of notes, if it has changed.
      Followers: The complete list of followers, if it has changed.
  SnapshotSystem:
    go: shared/api/statusview.System
    text: The state of the SlimFaas components.
    fields:
      Edge: The name of this edge.
      Version: The version of this edge.
      AmbiguousNames: On a laptop, the names that mean another function or job in the directory of some project.
      Edges: The number of edges, including this one.
      Scaler: *scalerLeader
      Queue: *queueLeader
      Asked: True if the queue was polled recently. Otherwise `Queue` may be out of date.
      Nodes: The number of queue nodes.
      Synced: True if the edge has the complete list of functions.
      Port: *publicPort
      TLS: *publicTLS
  SnapshotFunction:
    go: shared/api/statusview.FunctionRow
    text: A function on the dashboard. Optional fields are left out when they are zero, false or empty.
    fields:
      Name: *name
      State: "`Ready`, `Starting`, `Asleep`, `Draining`, `Crashing` or `Broken` (invalid annotations)."
      Why: Why the function is in this state.
      Paused: *paused
      Stopped: *stoppedByHand
      LastFailedStart: *failedStart
      Idle: True if the function is awake only because its idle timeout has not expired.
      Trouble: *issueKind
      TroubleText: *issueText
      Warning: *warning
      SleepsAt: *sleepsAt
      Takes: While the function starts, its usual cold start time in milliseconds.
      Running: *ready
      Wanted: *desired
      InFlight: *inFlight
      Parked: *pending
      Streams: *streams
      Connections: *tcpConnections
      TCPOnly: *tcpOnly
      Ports: The ports of a function that has only TCP ports, as text.
      Unreachable: *unreachable
      Calls: Finished calls per second.
      Errors: Failed calls per second.
      Queued: The number of async calls that are waiting for their first attempt or a retry.
      Blocked: *blocked
      WaitsSince: When the oldest async call that is due began to wait, in Unix milliseconds.
      Dead: *deadLetters
