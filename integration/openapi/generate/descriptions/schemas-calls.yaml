# The schemas of errors, async calls, events, jobs, data and workers.
schemas:
  Problem:
    # shared/api/problem builds this object as a map.
    go: >-
      struct { Type string `json:"type"`; Title string `json:"title"`; Status int32 `json:"status"`;
      Detail string `json:"detail,omitempty"`; Outcome string `json:"outcome,omitempty"`;
      IDs []Created `json:"ids,omitempty"`; Output string `json:"output,omitempty"`;
      Error string `json:"error,omitempty"`; Message string `json:"message,omitempty"`;
      Known EdgeView `json:"Known,omitempty"`; StreamError string `json:"Error,omitempty"`;
      EarliestMessageID string `json:"EarliestMessageId,omitempty"` }
    nullable: [EarliestMessageId]
    text: An error response from SlimFaas, in the format of RFC 9457.
    enums: {outcome: [none, unknown]}
    fields:
      type: The kind of problem, such as `urn:slimfaas:not-found`. Programs should match on this field.
      title: A short summary for people. The wording may change.
      status: The HTTP status of the response.
      detail: What happened in this case, and what to do about it. The wording may change.
      output: The function's last lines of output. Only internal callers get them, and only with `EDGE_SHOW_OUTPUT`.
      outcome: For a failed write, `none` if nothing was changed, and `unknown` if the write may have been applied.
      ids: If the outcome of adding schedules is unknown, the IDs that they have if they were stored.
      error: "`invalid_timezone` for a schedule with an unknown time zone, as in SlimFaas for .NET."
      message: A sentence that accompanies `error`.
      Known: If no scaler responds to `/explain/{function}`, what the edge itself knows about the function.
      Error: On the routes of streams, the error's text, as in SlimFaas for .NET.
      EarliestMessageId: On the routes of streams, null, or with 410 the ID of the oldest message that is left.

  CallStatus:
    go: shared/api/callview.Status
    text: The state of an async call. Times are in RFC 3339 format.
    enums: {State: [Waiting, Queued, Running, Succeeded, Dead, Cancelled]}
    fields:
      Id: The call's ID.
      Function: The function that receives the call.
      State: >-
        A call is `Waiting` for its delay or a retry, and `Queued` for a replica. It is `Running` during an attempt
        and until its callback. `Dead` means that it failed permanently.
      Tries: The number of attempts so far.
      MaxTries: The maximum number of attempts.
      EnqueuedAt: When the call was accepted.
      StartedAt: When delivery started, or null if it has not.
      NextTryAt: When the next attempt is due, or null if none is scheduled.
      FinishedAt: When the call reached a final state, or null if it has not.
      LastStatus: The HTTP status of the latest attempt, or null if there was no response.
      LastError: Why the latest attempt failed, or null.
      Stream: The stream whose message the call delivers. Absent for any other call.
      MessageId: The ID of that message.
      WaitsForOrderingKey: Whether another call with the same ordering key has to finish first.
      Paused: Whether no attempt can start, because the function or one of its dependencies is paused.
  CallSummary:
    go: shared/api/callview.Line
    text: An async call in a list. Times are in RFC 3339 format.
    fields:
      Method: The request's method. For a finished call, it is empty unless an edge still has a record of an attempt.
      Path: The request's path. For a finished call, it lacks the query, and is empty if `Method` is.
      Size: The size of the request in bytes, including its headers.
      Replica: The replica that is processing the call, if any.
      OrderingKey: The call's `SlimFaas-Ordering-Key`, while its request is stored.
      BlockedBy: The ID of the call that holds the ordering key for which this call waits.
      LastResponse: The first KiB of the last response to a dead letter or a call that is being retried, if it is kept.
  CallDetails:
    go: edge/internal/httpapi/operatorapi.callDetails
    text: An async call with its request, response and attempts.
    fields:
      Request: The request, or null if it is no longer stored.
      Answer: The function's response, or null if it was not stored.
      Attempts: The recent attempts that the edges still remember, newest first.
  Message:
    go: edge/internal/httpapi/operatorapi.messageJSON
    text: A stored HTTP request or response, as text.
    fields:
      Line: The method and path of a request, or the status of a response.
      Headers: "The headers, each as `name: value`. Credentials are redacted."
      Body: The first 64 KiB of the body. Empty if the body is not text.
      Omitted: Why the body is missing or truncated.
  Attempt:
    go: edge/internal/httpapi/operatorapi.attemptJSON
    text: One delivery of an async call or an event to a replica.
    fields:
      Event: The event's name. Absent for an async call.
      Call: The call's ID. Absent for an event.
      Method: The call's method. Absent for an event.
      Path: The call's path, without the query. Absent for an event.
      Edge: The edge that sent the request.
      Replica: The replica that received the request.
      Number: For a call, the number of the attempt. For an event, the total number of attempts.
      At: When the attempt started, in RFC 3339 format.
      DurationMs: How long the attempt took, in milliseconds.
      Status: The HTTP status, or 0 if there was no response.
      Error: Why the attempt failed.
      Postponed: True if the function responded that it is busy.
  CancelResult:
    go: shared/api/callview.CancelResult
    text: The result of cancelling calls.
    fields: {Cancelled: The number of calls that were cancelled.}
  PurgeResult:
    go: shared/api/callview.PurgeResult
    text: The result of deleting dead letters.
    fields: {Purged: The number of dead letters that were deleted.}
  RedriveResult:
    go: shared/api/callview.RedriveResult
    text: The result of retrying dead letters.
    fields: {Redriven: The number of calls that were queued again.}
  RetryResult:
    go: shared/api/callview.RetryResult
    text: The result of retrying waiting calls.
    fields: {Retried: The number of calls that are now due.}
  DeadLetterCount:
    go: shared/api/callview.DeadLetterCount
    text: The number of dead letters of one function.
    fields:
      Function: The function's name.
      Dead: The number of calls that failed permanently.
  EventResult:
    go: shared/api/callview.EventResult
    text: The result of delivering an event to one replica.
    fields:
      Function: The subscribing function.
      Replica: The replica's name.
      Status: The HTTP status, or 0 if there was no response.
      Tries: The number of attempts.
      Error: Why the delivery failed. Empty if it succeeded.
      DurationMs: How long the delivery took, in milliseconds.

  Created:
    go: edge/internal/httpapi/jobapi.idResponse
    text: A job run or a schedule that was stored.
    fields: {Id: The ID of the run or schedule.}
  JobRequest:
    go: shared/job.Request
    text: The settings of one job run. Fields that are left out take their values from the job's configuration.
    required: []
    fields: &runSettings
      Args: The arguments for the job's command. They replace `args` on Kubernetes and `command` with Docker. An external caller gets 400 if they would choose the program.
      Image: The container image, which must be the job's own or match its `ImagesWhitelist`.
      BackoffLimit: How many times a failed run is retried.
      TtlSecondsAfterFinished: How long the pod or container is kept after the run has finished, in seconds.
      RestartPolicy: "`Never` or `OnFailure`, as for a Kubernetes Job."
      ActiveDeadlineSeconds: The time limit for all attempts together, in seconds. It can only lower the job's limit.
      Resources: The CPU and memory of the run.
      Environments: Environment variables. Callers with an API key may only change variables that the job already has, and anonymous callers none.
      DependsOn: Functions to wake before the run starts and to keep awake until it ends.
  ScheduleRequest:
    go: shared/job.Schedule
    text: A schedule, with the settings of the runs that it starts.
    required: [Schedule]
    fields: &scheduleSettings
      Schedule: A cron expression with five fields, or a shortcut such as `@daily`.
      TimeZone: An IANA time zone, such as `Europe/Paris`. The default is UTC.
      ConcurrencyPolicy: >-
        What happens if the previous run has not finished: `Allow` (the default) queues another run, `Forbid` postpones
        it, and `Replace` cancels the previous run.
      StartingDeadlineSeconds: How late a run may still start, in seconds. By default there is no limit.
      Since: >-
        When the schedule takes effect, in RFC 3339 format. The default is now. If it is in the past, the latest
        missed run starts immediately.
  Schedule:
    go: edge/internal/httpapi/jobapi.listedSchedule
    text: A stored schedule.
    fields:
      <<: [*runSettings, *scheduleSettings]
      Id: The schedule's ID.
      Problem: Why the schedule is currently unable to start a run.
  JobResources:
    go: shared/job.Resources
    text: 'Resource quantities as in Kubernetes, such as `{"cpu": "100m", "memory": "128Mi"}`.'
    fields:
      Requests: The resources that are reserved for the run.
      Limits: The most that the run may use.
  EnvironmentVariable:
    go: shared/job.Variable
    text: An environment variable of a job run. It has either a value or one reference.
    fields:
      Name: The variable's name.
      Value: The literal value.
      SecretRef: Takes the value from a Kubernetes Secret.
      ConfigMapRef: Takes the value from a Kubernetes ConfigMap.
      FieldRef: Takes the value from a field of the pod.
      ResourceFieldRef: Takes the value from a container's resource request or limit.
  KeyRef:
    go: shared/job.KeyRef
    text: One key of a Secret or a ConfigMap.
    fields:
      Name: The name of the Secret or ConfigMap.
      Key: The key in it.
  FieldRef:
    go: shared/job.FieldRef
    text: A field of the pod.
    fields: {FieldPath: "The field's path, such as `metadata.name`."}
  ResourceFieldRef:
    go: shared/job.ResourceFieldRef
    text: A resource request or limit of a container.
    required: [Resource]
    fields:
      ContainerName: The container's name.
      Resource: The resource, such as `limits.memory`.
      Divisor: The unit in which the value is given, such as `1Mi`.
  JobRun:
    go: shared/job.Status
    text: The state of a job run. Times are in RFC 3339 format.
    enums: {State: [Queued, Pending, Running, Succeeded, Failed, Cancelled]}
    fields:
      Id: &runId The run's ID.
      Name: &runName The name of the run's process, container or Kubernetes Job.
      Job: The job's name.
      State: A run is `Queued` until it is its turn, and `Pending` while it is being started.
      Attempts: How many times the command was started.
      ExitCode: The command's exit code. Null until the run has finished, and if the command never started.
      Reason: An explanation of the state, such as why the run failed, or null.
      QueuedAt: When the run was accepted.
      StartedAt: When the run started, or null if it has not.
      FinishedAt: When the run finished, or null if it has not.
      Output: The last 8 KiB that a finished run printed. Only for operators.
  JobRunSummary:
    go: shared/api/statusview.ListedRun
    text: A job run in a list. Timestamps are .NET ticks, which count 100 ns intervals since the year 1.
    fields:
      Name: *runName
      Status: &runState The run's state, with the same values as `State` in JobRun.
      Id: *runId
      PositionInQueue: Counts up from 0 for queued runs, and down from -1 for runs that have started.
      InQueueTimestamp: When the run was accepted.
      StartTimestamp: When the run started, or -1 if it is queued.
      EndTimestamp: When the run finished.
      Reason: Why the run failed, or what it is waiting for.
  Job:
    go: shared/api/statusview.JobStatus
    text: A job's configuration, schedules and unfinished runs.
    fields:
      Name: The job's name.
      Visibility: "`Public` if external callers may start the job, and otherwise `Private`."
      Image: The job's container image.
      ImagesWhitelist: Other images that a request may choose.
      NumberParallelJob: &parallelRuns The maximum number of concurrent runs.
      Resources: The CPU and memory of a run, or null if none are configured.
      DependsOn: &jobDependencies The functions that a run needs.
      Schedules: The first 100 schedules, from annotations and from the API.
      RunningJobs: The runs that have started and not finished.
      QueueLength: The number of queued runs.
      Problems: &jobProblems Errors and warnings about the job's configuration.
      LastRun: >-
        The newest finished run, without its output. If the edge has API keys, it is shown only to callers with a key,
        operators, and callers that are internal to all namespaces.
      ConsecutiveFailures: How many stored runs have failed since the last success. It is shown together with `LastRun`.
      ScheduleFailure: Why one of the job's schedules is failing. It is shown to callers that may see `LastRun`.
  RunningJob:
    go: shared/api/statusview.RunningJob
    text: A job run that has started. Timestamps are .NET ticks, which count 100 ns intervals since the year 1.
    fields:
      Name: *runName
      Status: *runState
      ElementId: *runId
      InQueueTimestamp: When the run was accepted.
      StartTimestamp: When the run started.
  ScheduleStatus:
    go: shared/api/statusview.JobSchedule
    text: A schedule and the time of its next run.
    fields:
      Id: The schedule's ID. A schedule from an annotation has a short ID and cannot be deleted through the API.
      Schedule: The cron expression.
      Image: The container image of the runs.
      NextExecutionTimestamp: When the next run is due, in Unix seconds, or null if there is none.
      Resources: The CPU and memory of the runs, or null if the schedule sets none.
      DependsOn: *jobDependencies
      TimeZone: The IANA time zone, or null for UTC.
      Problem: Why the schedule is currently unable to start a run.
  JobExplanation:
    go: shared/api/statusview.JobExplanation
    text: Why the runs of a job are running or waiting.
    fields:
      Job: The job's name.
      Running: The number of runs in progress.
      Queued: The number of queued runs that the scaler has read. The queue may be longer.
      NumberParallelJob: *parallelRuns
      Reason: The job's situation in one sentence.
      DependsOn: *jobDependencies
      Awaited: The dependencies that are not ready.
      Runs: The running and then the queued runs, oldest first.
      Problems: *jobProblems
      Leader: The scaler that responded.
  ExplainedRun:
    go: shared/api/statusview.ExplainedRun
    text: One run in the explanation of a job.
    fields:
      Id: *runId
      Name: *runName
      State: "`Running` or `Queued`."
      Why: What the run is waiting for, or its status in the orchestrator.

  DataItem:
    go: shared/api/data.ListEntry
    text: A value, hashset or file in a list.
    fields:
      id: The item's ID.
      expireAtUtcTicks: >-
        When the item expires, in .NET ticks: subtract 621355968000000000 and divide by 10000 to get Unix
        milliseconds. If it never expires, -1, or null for a hashset.
      size: The item's size in bytes. Only with `details=true`.
      contentType: A file's content type. Only with `details=true`.
      fileName: A file's name, if the upload had one. Only with `details=true`.
  DataUsage:
    go: shared/api/data.Summary
    text: The usage of the data store.
    fields:
      Sets: Values and counters.
      Hashsets: Hashsets.
      Files: Files.
      UsedBytes: The usage that counts against the quota. Each item counts as at least 1 KiB.
      LimitBytes: The quota (`QUEUE_STORE_BYTES`), or less if the disk is nearly full.
      EndingSoon: The items that expire next.
  TableUsage:
    go: shared/api/data.TableUsage
    text: The usage of one kind of item.
    fields:
      Count: The number of items.
      Bytes: Their total size in bytes.
  ExpiringItem:
    go: shared/api/data.ExpiringItem
    text: An item that has a TTL.
    fields:
      Table: "`sets`, `hashsets` or `files`."
      Namespace: The item's namespace. Empty for the namespace of SlimFaas itself.
      Id: The item's ID.
      Bytes: The item's size in bytes.
      EndsAt: When the item expires.

  NameRelease:
    go: shared/api/statusview.NameRelease
    text: The result of releasing a short name.
    fields:
      Released: False if no project had the name.
      Project: The project that has it now. If empty, the next such service gets it.
  Namespace:
    go: shared/api/statusview.Namespace
    text: What the queue stores for a Kubernetes namespace.
    fields:
      Name: The namespace's name.
      Preview: True if it is erased after its deletion.
      Functions: The number of its functions, including those of connected workers.
      Jobs: The number of its jobs.
      Calls: The number of unfinished async calls.
      DeadLetters: The number of dead letters.
      Streams: The number of its own streams, and of the shared ones to which it subscribes.
      DataItems: The number of values, hashsets and files.
      DataBytes: Their total size.
      Schedules: The number of scheduled calls, and of job schedules that were added over HTTP.
      Runs: The number of job runs, including finished ones.
      WorkerNames: The number of worker names without a connected worker.
      Overrides: The number of pauses and manual replica counts.
  ReservedHost:
    go: shared/api/statusview.ReservedHost
    text: A host name under which the edge serves none of its own routes.
    fields:
      Host: The name or wildcard.
      Function: The function that has or had it.
      State: "`Claimed`, `Vanished`, or `Ignored` if another workload has the function's name."
  WorkerName:
    go: shared/api/statusview.WorkerName
    text: A function name that workers have registered.
    fields:
      Name: The function's name.
      Holder: Whose quota the name counts against, such as a named API key.
      Workers: The number of connected workers.
      HasCalls: Whether unfinished calls or dead letters are stored under the name.
  DeleteNamesResult:
    go: shared/api/statusview.DeletedWorkerNames
    text: The result of deleting worker names.
    fields:
      Forgotten: The number of names that were deleted.
      Kept: The number of matching names that were kept because they have workers or stored calls.
