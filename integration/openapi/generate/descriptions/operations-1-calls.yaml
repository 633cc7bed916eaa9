sections:
- name: Functions
  text: Call a function and wait for its response, or wake it ahead of time.
  operations:
  - route: POST,GET,PUT,PATCH,DELETE,HEAD,OPTIONS /function/{function}/{path}
    id: callFunction
    summary: Call a function
    text: >-
      Forwards the request to a replica and streams the response back. If the function is asleep, SlimFaas starts it
      and holds the request until a replica is ready. The method, path, query, headers and body are passed on, and so
      are protocol upgrades such as WebSocket. Every method except CONNECT and TRACE is accepted.
    parameters: [preferWait]
    body: {text: The body that the function receives., media: ["*/*"], optional: true}
    responses:
      200: {text: The function's response., media: ["*/*"], headers: [Server-Timing, SlimFaas-Asleep]}
      202:
        text: With `Preference-Applied`, the request was stored as an async call. Otherwise, the function's response.
        media: ["*/*"]
        headers: [Preference-Applied, SlimFaas-Element-Id, SlimFaas-Duplicate, SlimFaas-Call-State, SlimFaas-Ordering-Key]
      default: {text: "The function's response, with whatever status it chose.", media: ["*/*"]}
    problems: [body-too-large, caller-limit, bad-gateway, no-replica, full 503, paused, asleep, broken-function,
      unreachable, timeout, loop, conflict]
    example: |
      curl http://127.0.0.1:30021/function/shop/hello/you
  - route: POST,GET /wake-function/{function}
    id: wakeFunction
    summary: Wake a function
    text: >-
      Starts a sleeping function without calling it, so that a later call has no cold start. Only an operator's request
      starts a container that was stopped with Docker.
    parameters: [waitForReplica]
    responses:
      204: {text: "The function is awake or starting. With `wait`, a replica is ready."}
    problems: [bad-request, not-found, no-replica, paused]
    example: |
      curl -X POST 'http://127.0.0.1:30021/wake-function/shop?wait=30s'
  - route: POST,GET /wake-functions
    id: wakeAllFunctions
    summary: Wake all functions
    text: >-
      Starts every sleeping function, and responds without waiting for them. It skips the members of exclusive groups,
      and the functions that wait for another member's turn to end.
    responses:
      204: {text: The functions are awake or starting.}

- name: Async calls
  text: An async call is stored before it is acknowledged, and SlimFaas retries it if the function fails.
  operations:
  - route: POST,GET,PUT,PATCH,DELETE,HEAD,OPTIONS /async-function/{function}/{path}
    id: submitCall
    summary: Submit an async call
    text: >-
      Stores the request and delivers it to the function later, waking the function if necessary. Delivery is at
      least once, so the function may receive a call twice. Each attempt has the headers `SlimFaas-Element-Id`,
      `SlimFaas-Try-Number` and `SlimFaas-Last-Try`. Every method except CONNECT and TRACE is accepted.
    parameters: [keepResult, delay, maxAge, callIdempotencyKey, orderingKey]
    body:
      text: The body that the function receives, up to 64 MiB by default (`EDGE_MAX_ASYNC_BODY`).
      media: ["*/*"]
      optional: true
    responses:
      202:
        text: The call is stored on a majority of the queue nodes.
        headers: [SlimFaas-Element-Id, SlimFaas-Duplicate, SlimFaas-Call-State, SlimFaas-Ordering-Key]
    problems: [bad-request, body-too-slow, body-too-large, too-large, idempotency-key-reused, full, caller-limit,
      accepted-for-other-credentials, unavailable, outcome-unknown, conflict]
    example: |
      id=$(curl -s -X POST http://127.0.0.1:30021/async-function/shop/hello/you \
        -H 'SlimFaas-Keep-Result: 1h' -w '%header{SlimFaas-Element-Id}')
  - route: GET /async-calls/{callId}
    id: getCall
    access: callers of the function
    summary: Get the state of a call
    text: Returns the state of an async call. With `wait`, the response is delayed until the call has finished.
    parameters: [waitForEnd]
    responses:
      200: {text: The call's state., json: CallStatus}
    problems: [bad-request, caller-limit, unavailable]
    example: |
      curl "http://127.0.0.1:30021/async-calls/$id?wait=30s"
  - route: DELETE /async-calls/{callId}
    id: cancelCall
    access: callers of the function
    summary: Cancel a call
    text: Cancels a call before its first attempt or between two attempts. A running or finished call gets 409.
    responses:
      204: {text: The call is cancelled.}
    problems: [conflict, unavailable]
  - route: GET /async-calls/{callId}/result
    id: getCallResult
    access: callers of the function
    summary: Get the result of a call
    text: >-
      Replays the function's response to a call that was submitted with `SlimFaas-Keep-Result`, with its status,
      headers and body. A gzip body is unpacked unless the request accepts gzip. Until the call has finished, the
      response is 409.
    responses:
      200: {text: The function's response., media: ["*/*"]}
      default: {text: "The function's response, with whatever status it chose.", media: ["*/*"]}
    problems: [no-result, conflict, unavailable]
    example: |
      curl "http://127.0.0.1:30021/async-calls/$id/result"
  - route: POST /async-function-callback/{function}/{callId}/{status}
    id: completeCall
    summary: Complete a call later
    text: >-
      For long work, a function responds to an attempt with 202 and reports the outcome here. If no report arrives
      within `HttpTimeout`, SlimFaas retries the call. Repeating a report of success is harmless. The call's ID is the
      only permission needed, so keep it secret.
    responses:
      200: {text: "The report was recorded, or ignored because the call is unknown or has finished.", headers: [Warning]}
    problems: [bad-request, unavailable]
    example: |
      curl -X POST "http://127.0.0.1:30021/async-function-callback/shop/$id/success"
  - route: GET /async-calls/{callId}/details
    id: getCallDetails
    summary: Inspect a call
    text: Returns a call with its request, its stored response and its recent attempts. Credentials are redacted.
    responses:
      200: {text: The call's details., json: CallDetails}
    problems: [unavailable]
  - route: GET /async-calls
    id: listCalls
    summary: List calls
    text: >-
      Lists unfinished calls, oldest first. With `state=Dead` or `state=Finished`, it lists the newest first. Finished
      calls have a method and path only while an edge remembers them, and do not include stream deliveries.
    parameters: [functionFilter, stateFilter, sameKeyAs, shortId, callLimit, afterCall, countCalls]
    responses:
      200:
        text: One page of calls.
        json: "[]CallSummary"
        headers: [SlimFaas-Retention, SlimFaas-Count, SlimFaas-Counted]
    problems: [bad-request, unavailable]
    example: |
      curl 'http://127.0.0.1:30031/async-calls?function=shop&state=Waiting'
  - route: DELETE /async-calls
    id: cancelCalls
    summary: Cancel many calls
    text: Cancels the calls of a function that are not running. After a 503, repeat the request to finish the work.
    parameters: [functionRequired, stateToCancel, cancelLimit, afterCall, counted]
    responses:
      200: {text: The calls are cancelled., json: CancelResult}
    problems: [bad-request, conflict, unavailable, outcome-unknown]
  - route: POST /async-calls/retry
    id: retryCalls
    summary: Retry waiting calls now
    text: >-
      Gives an extra attempt to one call that waits for a retry, or to all such calls of a function. Set either `id` or
      `function`. Ordering keys and the delays that callers asked for still apply.
    parameters: [callToRetry, functionFilter]
    responses:
      200: {text: The calls are due., json: RetryResult}
    problems: [bad-request, conflict, unavailable, outcome-unknown]
    example: |
      curl -X POST 'http://127.0.0.1:30031/async-calls/retry?function=shop'
  - route: GET /dead-letters
    id: countDeadLetters
    summary: Count dead letters
    text: Counts the calls that failed permanently, for each function that has any, including removed functions.
    responses:
      200: {text: The counts., json: "[]DeadLetterCount"}
    problems: [unavailable]
  - route: GET /dead-letters/{function}
    id: listDeadLetters
    summary: List dead letters
    text: Lists a function's calls that failed permanently, newest first.
    parameters: [callLimit, afterCall]
    responses:
      200: {text: One page of dead letters., json: "[]CallSummary"}
    problems: [bad-request, unavailable]
    example: |
      curl http://127.0.0.1:30031/dead-letters/shop
  - route: DELETE /dead-letters/{function}
    id: purgeDeadLetters
    summary: Delete dead letters
    text: Deletes one or all of a function's dead letters. This cannot be undone.
    parameters: [deadLetter, counted]
    responses:
      200: {text: The dead letters are deleted., json: PurgeResult}
    problems: [bad-request, conflict, unavailable, outcome-unknown]
  - route: POST /dead-letters/{function}/redrive
    id: redriveDeadLetters
    summary: Retry dead letters
    text: >-
      Puts one or all of a function's dead letters back into the queue. Each call keeps its ID, gets a full set of
      attempts, and loses its maximum age.
    parameters: [deadLetter, counted]
    responses:
      200: {text: The calls are queued again., json: RedriveResult}
    problems: [bad-request, conflict, unavailable, outcome-unknown]
    example: |
      curl -X POST http://127.0.0.1:30031/dead-letters/shop/redrive

- name: Events
  text: An event goes to every ready replica of every function that subscribes to it with `SlimFaas/SubscribeEvents`.
  operations:
  - route: POST,GET,PUT,PATCH,DELETE,HEAD,OPTIONS /publish-event/{event}/{path}
    id: publishEvent
    summary: Publish an event
    text: >-
      Sends the request to all ready replicas of the subscribers at once, and responds when the last delivery has
      finished. Events are not stored, so a function that is asleep misses them unless it has
      `SlimFaas/EventsWake`. The response is 404 if the event has no subscriber that the caller may reach.
      Every method except CONNECT and TRACE is accepted.
    parameters: [preferResults, forwardCredentials]
    body: {text: The body that each replica receives., media: ["*/*"], optional: true}
    responses:
      200:
        text: "With `Prefer: return=representation`, the result for each replica."
        json: "[]EventResult"
        headers: [Preference-Applied]
      204: {text: "All deliveries have finished, whether or not they succeeded."}
    problems: [not-found, conflict, body-too-slow, body-too-large, caller-limit, unavailable]
    example: |
      curl -X POST http://127.0.0.1:30021/publish-event/price-changed/events -d '{"sku":42}'

- name: Jobs
  text: A job is a command or container that runs to completion, on request or on a schedule.
  operations:
  - route: POST /job/{job}
    id: submitJobRun
    summary: Start a job run
    text: >-
      Stores a run and starts it as soon as `SlimFaas/NumberParallelJob` allows. The request needs
      `Content-Type: application/json`, and the body may be `{}`.
    parameters: [callIdempotencyKey]
    body: {text: What differs from the job's configuration., json: JobRequest}
    responses:
      202: {text: The run is stored., json: Created, headers: [Location, SlimFaas-Element-Id, SlimFaas-Duplicate, Warning]}
    problems: [bad-request, invalid, not-found, body-too-large, not-json, idempotency-key-reused, full, unavailable,
      outcome-unknown, conflict]
    example: |
      curl -X POST http://127.0.0.1:30021/job/report -H 'Content-Type: application/json' -d '{"Args":["42"]}'
  - route: GET /job/{job}
    id: listJobRuns
    summary: List the runs of a job
    text: Lists up to 1,000 runs that have started, newest first, and then the next 1,000 queued runs.
    responses:
      200: {text: The runs., json: "[]JobRunSummary"}
    problems: [bad-request, not-found, conflict, unavailable]
  - route: GET /job/{job}/{runId}
    id: getJobRun
    summary: Get the state of a job run
    text: Returns the state of a run. With `wait`, the response is delayed until the run has finished.
    parameters: [waitForEnd]
    responses:
      200: {text: The run's state., json: JobRun}
    problems: [bad-request, not-found, caller-limit, unavailable]
    example: |
      curl "http://127.0.0.1:30031/job/report/$id?wait=30s"
  - route: POST /job/{job}/{runId}/cancel
    id: cancelJobRun
    summary: Cancel a job run
    text: >-
      Cancels a queued run, or sends a running one SIGTERM. The run keeps its record and its output. A run that has
      finished gets 409.
    responses:
      200: {text: "The run is cancelled, or is being stopped."}
    problems: [bad-request, not-found, conflict, unavailable, outcome-unknown]
  - route: DELETE /job/{job}/{runId}
    id: deleteJobRun
    summary: Cancel or delete a job run
    text: Cancels a queued or running run. If the run has finished, its record is deleted.
    responses:
      200: {text: The run is cancelled or deleted.}
    problems: [bad-request, not-found, unavailable, outcome-unknown]
  - route: GET /job/{job}/{runId}/logs
    id: getJobRunLogs
    summary: Read the output of a job run
    text: Returns what the run wrote to standard output and standard error.
    parameters: [tail, since, timestamps, follow]
    responses:
      200: {text: The output., media: [text/plain], headers: [SlimFaas-Log-Times-Applied]}
    problems: [bad-request, no-output, log-times-unsupported, output-refused, unavailable]
  - route: POST /job-schedules/{job}
    id: createJobSchedule
    summary: Add a schedule
    text: >-
      Adds one cron schedule, or an array of schedules atomically. Each request adds new schedules unless it has an
      `Idempotency-Key`, so an application that registers its schedules at every start should send one.
      An unknown field is an error.
    parameters: [scheduleIdempotencyKey]
    body: {text: One schedule or several., json: "ScheduleRequest | []ScheduleRequest"}
    responses:
      201:
        text: The ID, or an array of IDs if the body was an array.
        json: Created | []Created
    problems: [invalid, bad-request, not-found, conflict, not-json, full, unavailable, outcome-unknown]
    example: |
      curl -X POST http://127.0.0.1:30021/job-schedules/report -H 'Content-Type: application/json' \
        -d '{"Schedule":"0 8 * * 1-5","TimeZone":"Europe/Paris"}'
  - route: GET /job-schedules/{job}
    id: listJobSchedules
    summary: List the schedules of a job
    text: >-
      Lists the schedules that were added through this API, in a form that can be posted back. Schedules from
      annotations appear only in `/jobs/status`.
    responses:
      200: {text: The schedules., json: "[]Schedule"}
    problems: [bad-request, not-found, conflict, unavailable]
  - route: DELETE /job-schedules/{job}/{scheduleId}
    id: deleteJobSchedule
    summary: Delete a schedule
    text: Deletes a schedule. Runs that it has already started continue.
    responses:
      204: {text: The schedule is deleted.}
    problems: [bad-request, not-found, unavailable, outcome-unknown]
  - route: GET /jobs/status
    id: listJobs
    summary: List jobs
    text: Lists the jobs that the caller may see, each with its unfinished runs and its first 100 schedules.
    responses:
      200: {text: The jobs., json: "[]Job"}
    problems: [unavailable]
  - route: GET /status-jobs
    id: listJobsAlias
    summary: List jobs at the alternative path
    text: The same as `/jobs/status`. SlimFaas for .NET has both paths.
    responses:
      200: {text: The jobs., json: "[]Job"}
    problems: [unavailable]
  - route: GET /explain/job/{job}
    id: explainJob
    summary: Explain a job
    text: Says why the runs of a job are running or waiting.
    responses:
      200: {text: The leading scaler's explanation., json: JobExplanation}
    problems: [unavailable]
