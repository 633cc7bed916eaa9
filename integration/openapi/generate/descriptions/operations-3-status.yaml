parameters:
  drainTimeout:
    name: timeout
    in: query
    type: number
    text: >-
      How many seconds running calls and open connections may delay the stop of a replica, from 0 to 86400. By default,
      the scaler's drain timeouts apply.
  scaleUntil:
    name: until
    in: query
    type: string
    text: >-
      With the value `called`, a count of zero ends at the next call or wake request, as for `slimfaas sleep`. Otherwise
      the function returns to zero after each call.

sections:
- name: Status
  text: Find out what is running. None of these routes wakes a function.
  operations:
  - route: GET,HEAD /status-functions
    id: listFunctions
    summary: List functions
    text: Returns the replica counts of all functions. For a private function, external callers see only 0 or 1.
    responses:
      200: {text: The functions., json: "[]FunctionStatus"}
    example: |
      curl http://127.0.0.1:30021/status-functions
  - route: GET,HEAD /status-function/{function}
    id: getFunction
    summary: Get the status of a function
    text: Returns the replica counts of one function.
    responses:
      200: {text: The function's status., json: FunctionStatus}
    problems: [not-found, no-table]
  - route: GET /status-functions-stream
    id: streamFunctions
    summary: Stream the status of all functions
    text: Sends the state of all functions as a server-sent event, immediately and then once a second.
    responses:
      200: {text: A stream of server-sent events., events: {state: StateEvent}}
    problems: [full, no-table]
  - route: GET,HEAD /
    id: getOverview
    summary: Get an overview
    text: >-
      Returns each function's state and the reason for it. A browser gets an HTML page instead, which on the internal
      port is the dashboard.
    parameters: [troubles, checks, program]
    responses:
      200: {text: The overview., json: Overview, media: [text/html]}
  - route: GET,HEAD,POST,PUT,PATCH,DELETE,OPTIONS /health
    id: checkHealth
    summary: Check liveness
    text: Succeeds as long as the edge is running. It says nothing about the queue, the scalers or the functions.
    responses:
      200: {text: The text `OK`., media: [text/plain]}
  - route: GET,HEAD,POST,PUT,PATCH,DELETE,OPTIONS /ready
    id: checkReady
    summary: Check readiness
    text: Tells a load balancer whether to send requests to this edge.
    responses:
      200: {text: The text `READY`., media: [text/plain]}
      503: {text: "The text `NOT_READY`, while the edge starts or shuts down.", media: [text/plain]}
  - route: GET,HEAD /metrics
    id: getMetrics
    summary: Scrape metrics
    text: Returns this edge's Prometheus metrics. `EDGE_PUBLIC_METRICS=false` turns this route off.
    responses:
      200: {text: Metrics in the Prometheus text format., media: [text/plain]}
    problems: [not-found]

- name: Operations
  text: Inspect and control an installation. The `slimfaas` command and the dashboard use these routes.
  operations:
  - route: GET,HEAD /explain/{function}
    id: explainFunction
    summary: Explain a function
    text: Says why a function has its current number of replicas, and what would change that number.
    responses:
      200: {text: The leading scaler's explanation., json: FunctionExplanation}
    problems: [not-a-function, unavailable]
    example: |
      curl http://127.0.0.1:30031/explain/shop
  - route: GET /logs/{function}
    id: getFunctionLogs
    summary: Read the output of a function
    text: Returns what the function's replicas wrote to standard output and standard error.
    parameters: [tail, since, timestamps, follow, replica]
    responses:
      200: {text: The output., media: [text/plain], headers: [SlimFaas-Log-Times-Applied]}
    problems: [bad-request, no-output, log-times-unsupported, output-refused, unavailable]
    example: |
      curl 'http://127.0.0.1:30031/logs/shop?tail=20'
  - route: GET /activity/{function}
    id: getActivity
    summary: Get recent activity
    text: Returns a function's replicas, its subscriptions, and the latest deliveries of async calls and events.
    responses:
      200: {text: The function's activity., json: Activity}
  - route: PUT /scale/{function}
    id: scaleFunction
    summary: Scale a function
    text: Sets the number of replicas for `ForSeconds`, which is 60 seconds by default, after which automatic scaling resumes.
    parameters: [scaleUntil]
    body: {text: The number of replicas and the duration., json: ScaleRequest}
    responses:
      200:
        text: The request is stored. If no scaler responds in time, the body is this edge's view of the function.
        json: Explanation | EdgeView
    problems: [bad-request, not-scaled-down, paused 409, unavailable]
    example: |
      curl -X PUT http://127.0.0.1:30031/scale/shop -d '{"Replicas":1,"ForSeconds":600}'
  - route: POST /restart/{function}
    id: restartFunction
    summary: Restart a function
    text: Begins to replace all replicas. `Restart` in `/explain/{function}` has the progress and the result.
    parameters: [drainTimeout]
    responses:
      200: {text: The restart has begun., json: Explanation}
    problems: [bad-request, not-restarted, paused 409, not-yet, unavailable]
  - route: PUT /pause/{function}
    id: pauseFunction
    summary: Pause a function
    text: >-
      Stops a function and keeps it at zero replicas, for example during maintenance. Sync calls get 503, and async
      calls wait in the queue.
    parameters: [drainTimeout]
    responses:
      202: &stored {text: "The change is stored, but no scaler has applied it yet."}
      204: {text: The function is paused. Its replicas may still be stopping.}
    problems: [bad-request, not-paused, unavailable]
  - route: DELETE /pause/{function}
    id: resumeFunction
    summary: Resume a function
    text: Ends a pause, so that calls wake the function again.
    responses:
      202: *stored
      204: {text: The function is not paused.}
    problems: [unavailable]
  - route: PUT /keep-awake
    id: keepAwake
    summary: Keep all functions awake
    text: Wakes every function and stops it from scaling to zero, for example before you remove SlimFaas.
    body: {text: How long to keep the functions awake., json: KeepAwakeRequest, optional: true}
    responses:
      204: {text: The request is stored.}
    problems: [bad-request, unavailable]
  - route: GET /keep-awake
    id: getKeepAwakeProgress
    summary: Check whether all functions are awake
    text: Reports the progress of `PUT /keep-awake`.
    responses:
      200: {text: The progress., json: KeepAwakeProgress}
  - route: DELETE /keep-awake
    id: allowSleep
    summary: Let functions sleep again
    text: Ends the effect of `PUT /keep-awake`.
    responses:
      204: {text: Functions may scale to zero again.}
    problems: [unavailable]
  - route: GET,HEAD /cluster
    id: getCluster
    summary: Get the cluster status
    text: Lists the queue nodes, the leading scaler and the connected edges.
    responses:
      200: {text: The cluster's status., json: Cluster}
    problems: [unavailable]
  - route: GET /hosts
    id: listHosts
    summary: List reserved hosts
    text: Lists the host names of functions, including those of functions that have vanished or are ignored.
    responses:
      200: {text: "The hosts, in alphabetical order.", json: "[]ReservedHost"}
    problems: [unavailable]
  - route: DELETE /hosts/{host}
    id: releaseHost
    summary: Release a host
    text: >-
      Releases the host name of a function that has vanished, so that the edge serves its own routes under it. A name
      that a workload still declares gets 409.
    responses:
      200: {text: The host that was released., json: ReservedHost}
    problems: [conflict, unavailable, outcome-unknown]
  - route: GET /namespaces
    id: listNamespaces
    summary: List namespaces
    text: Lists the Kubernetes namespaces that have a function, a job or anything stored.
    responses:
      200: {text: "The namespaces, in alphabetical order.", json: "[]Namespace"}
    problems: [unavailable]
  - route: DELETE /namespaces/{namespaceName}
    id: eraseNamespace
    summary: Erase a namespace
    text: >-
      Erases all that a namespace has stored. One that has a function or a job, or is not watched, gets 409, and so does
      that of SlimFaas. If the request is interrupted, repeat it.
    responses:
      200: {text: What the namespace had stored., json: Namespace}
    problems: [conflict, unavailable, outcome-unknown]
  - route: DELETE /names/{function}
    id: releaseName
    summary: Release a short name
    text: >-
      Passes the short name of a Compose service to another project. The response is 409 while its owner has a
      container, or while unfinished calls or dead letters are stored under the name.
    parameters: [nextOwner]
    responses:
      200: {text: The name has no owner or a new one., json: NameRelease}
    problems: [conflict, unavailable]
  - route: GET /history
    id: getHistory
    summary: Get statistics
    text: Returns time series of calls, errors, cold starts, latency and replicas for all functions together.
    parameters: &historyParameters [historyRange, step]
    responses: &history
      200: {text: The time series., json: History}
    problems: &statisticsProblems [bad-request, conflict, unavailable]
  - route: GET /history/{function}
    id: getFunctionHistory
    summary: Get the statistics of a function
    text: Returns the same time series as `/history`, for one function.
    parameters: *historyParameters
    responses: *history
    problems: *statisticsProblems
    example: |
      curl 'http://127.0.0.1:30031/history/shop?range=week'
  - route: GET /savings
    id: getSavings
    summary: Get savings
    text: Estimates the memory and CPU that scaling to zero has saved, in total and for each namespace and function.
    parameters: [savingsRange, total]
    responses: &savings
      200: {text: The estimate., json: Savings}
    problems: *statisticsProblems
  - route: GET /savings/{function}
    id: getFunctionSavings
    summary: Get the savings of a function
    text: Returns the same estimate as `/savings`, for one function.
    parameters: [savingsRange, total]
    responses: *savings
    problems: *statisticsProblems
  - route: POST /debug/promql/eval
    id: evaluateQuery
    summary: Evaluate a scaling query
    text: Evaluates a PromQL query on the metrics that the scaler has scraped, so that you can test a scaling trigger.
    body: {text: The query., json: QueryRequest}
    responses:
      200: {text: The query's value., json: QueryResult}
      400: {text: The query is invalid or has no value., json: QueryError}
    problems: [unavailable]
  - route: GET /debug/store
    id: getMetricsStore
    summary: Inspect the scraped metrics
    text: Reports which metrics the scaler collects for scaling triggers, and how many samples it holds.
    responses:
      200: {text: The size of the scaler's metrics store., json: MetricsStore}
    problems: [unavailable]
  - route: GET /live
    id: streamDashboard
    summary: Stream dashboard updates
    text: Sends a complete snapshot as a server-sent event, and then only the changes.
    parameters: [once]
    responses:
      200: {text: A stream of server-sent events., events: {whole: Snapshot, change: SnapshotChange}}
  - route: GET,HEAD /front/{file}
    id: getDashboardFile
    access: internal port
    summary: Get a dashboard file
    text: Serves the dashboard's scripts, styles and icon. The set of files may change with any release.
    responses:
      200: {text: The file., media: ["*/*"], headers: [ETag, Accept-Ranges]}
