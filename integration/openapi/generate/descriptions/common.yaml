# What all operations share. descriptions.go defines the format of the files in this directory.
introduction: |
  An edge listens on up to three ports. The public port (30021 on a laptop and with Docker Compose, 5000 inside a
  container) serves callers. The internal port (30031 and 5001) serves the same routes, plus the operator routes and
  the dashboard. Workers connect to a port of their own (5003). The examples are for a laptop, where they use the
  internal port for all that is not public. They assume a function named `shop` and a job named `report`.

  Where an API key is required, send it as `SlimFaas-Api-Key: KEY` or `Authorization: Bearer KEY`. Internal callers,
  such as the replicas of trusted functions, are recognized by their address and need no key. A caller who may not
  use a route or a private function gets 404, as if it did not exist.

  Errors from SlimFaas have the media type `application/problem+json` and a stable `type`. The OpenAPI document
  lists each route's typical errors. Any route can also fail because the request is malformed or too large, or because the edge is
  starting or overloaded. Later releases may add JSON fields, so clients should ignore fields that they do not know.

servers:
  public:
    url: http://127.0.0.1:30021
    description: The public port of an edge.
  internal:
    url: http://127.0.0.1:5001
    description: The internal port of an edge. On a laptop, it is 30031.
  workers:
    url: http://127.0.0.1:5003
    description: The port of an edge for workers.

access:
  everybody:
    name: anyone
    text: Every caller, without a key. Some responses show external callers fewer details.
  callers of the function:
    name: function
    text: >-
      Every caller if the function or the path is public, and otherwise only internal callers. If the function has
      `SlimFaas/RequireKey`, external callers need an API key. Without that annotation, they can call a function that has
      a host name or a routed Service only there.
    keys: true
    problems: [key-required, key-not-for-this, not-found]
  callers with a key, where keys are asked for:
    name: key
    text: >-
      Internal callers, and external callers with an API key. If the edge has no keys (`EDGE_API_KEYS_FILE`), every
      caller. Private jobs and private event subscriptions are only for internal callers.
    keys: true
    problems: [key-required]
  internal callers:
    name: internal
    text: On the public port, only internal callers. On the internal port, every caller.
    problems: [not-found]
  callers who may use data:
    name: data
    text: >-
      Internal callers. With `EDGE_DATA_VISIBILITY=Public`, also external callers, who need an API key if the edge
      has keys.
    keys: true
    problems: [key-required, not-found]
  operators:
    name: operator
    text: >-
      Callers on the internal port who connect from 127.0.0.1, ::1 or `EDGE_OPERATOR_CIDRS`, or who send a key from
      `EDGE_OPERATOR_KEYS_FILE`. `EDGE_INTERNAL_ON_PUBLIC=true` serves these routes on the public port too.
    server: internal
    keys: true
    problems: [not-found]
  workers:
    name: worker
    text: >-
      Internal callers, and external callers with an API key, who may register the names that `EDGE_WORKERS` gives
      them. With `EDGE_WORKERS_OPEN=true`, every caller.
    server: workers
    keys: true
    problems: [key-required]
  internal port:
    name: internal port
    text: Every caller who can reach the internal port.
    server: internal
    problems: [not-found]

parameters:
  function:
    in: path
    text: The function's name, which on Kubernetes means the one in the caller's namespace, or `NAME.NAMESPACE`.
  path:
    in: path
    text: >-
      The path that the function receives. It may be empty or contain slashes, and is forwarded byte for byte, so
      turn off the escaping of slashes in a generated client.
  event: {in: path, text: "The event's name, as listed in the subscribers' `SlimFaas/SubscribeEvents`, or on Kubernetes `NAME@NAMESPACE`."}
  callId: {in: path, text: "The call's ID, from the `SlimFaas-Element-Id` header."}
  status: {in: path, text: "`success` if the work succeeded. Any other value, such as `error`, fails the attempt."}
  job: {in: path, text: "The job's name, or on Kubernetes `NAME.NAMESPACE`."}
  runId: {in: path, text: The ID of the job run.}
  scheduleId: {in: path, text: The schedule's ID.}
  id: {in: path, text: "The item's ID: 1 to 200 letters, digits, dots, underscores and hyphens."}
  operation:
    in: path
    enum: [incr, decr, incrby, decrby, incrbyfloat]
    text: "`incr` and `decr` count by 1, and the others by the parameter `by`."
  name: {in: path, text: "A function name that workers registered. A trailing `*` matches any suffix."}
  namespaceName: {in: path, text: "A Kubernetes namespace, as `GET /namespaces` lists it."}
  host: {in: path, text: "A host name or wildcard, as `GET /hosts` lists it."}
  file: {in: path, text: "The file's name, such as `style.css`."}

  nextOwner:
    name: to
    in: query
    text: The project that gets the name. It is required if several projects have such a service.
  waitForReplica:
    name: wait
    in: query
    text: How long to wait for a ready replica, such as `30s`. The maximum is 60s. By default the request does not wait.
  waitForEnd:
    name: wait
    in: query
    text: >-
      How long to wait for a final state, such as `30s` or `500ms`. The maximum is 60s. When the time is up, the
      response has the current state.
  waitForChange:
    name: wait
    in: query
    text: >-
      How long to wait, such as `30s` (at most 60s). With `If-None-Match`, the request waits until the item changes
      or is deleted. Without it, the request waits until the item exists.
  functionFilter: {name: function, in: query, text: Selects the calls of one function.}
  functionRequired: {name: function, in: query, required: true, text: The function whose calls are cancelled. Required.}
  stateFilter:
    name: state
    in: query
    enum: [Queued, Running, Waiting, Retrying, Delayed, Finished, Dead]
    text: >-
      Selects calls by state. `Retrying` selects the `Waiting` calls that have had an attempt, and `Delayed` the others.
      `Finished` selects succeeded and cancelled calls, and `Dead` requires `function`. The default is all unfinished
      calls.
  shortId:
    in: query
    text: Selects the calls in any state whose ID ends with these 8 characters. It can be combined only with `limit`.
  sameKeyAs: {in: query, text: Selects the unfinished calls that share the ordering key of the call with this ID.}
  callToRetry: {name: id, in: query, text: The ID of one call.}
  stateToCancel:
    name: state
    in: query
    enum: [Queued, Waiting, Retrying, Delayed]
    text: Selects calls by state. The default is all that are not running.
  callLimit: {name: limit, in: query, type: integer, text: "The page size, from 1 to 1000. The default is 100."}
  cancelLimit:
    {name: limit, in: query, type: integer, text: "Cancels at most this many calls (1 to 1000) instead of all."}
  afterCall: {name: after, in: query, text: "Starts after the call with this ID, such as the last on a page."}
  countCalls:
    name: count
    in: query
    type: boolean
    text: >-
      With `true` and a function, counts the dead letters or the calls that can be cancelled in this state, on all pages.
  counted:
    in: query
    text: >-
      The `SlimFaas-Counted` header of a list. Calls that have arrived or reached the state since then are left alone.
      A count of waiting calls lasts for at most 15 minutes, and ends when the queue's leader changes. It then gets 409.
  deadLetter: {name: id, in: query, text: The ID of one dead letter. The default is all of the function's.}
  tail:
    in: query
    type: integer
    text: How many of the latest lines to show, from 0 to 10000. The default is 100.
  since:
    in: query
    text: Shows only lines that are newer than a duration, such as `10m`, or than a time in RFC 3339 format.
  timestamps: {in: query, type: boolean, text: Starts each line with its time in RFC 3339 format.}
  follow: {in: query, type: boolean, text: Keeps the response open and streams new output.}
  replica:
    in: query
    text: >-
      The name of one replica. The default is all current replicas, and `*` also follows replicas that start later.
  historyRange: {name: range, in: query, enum: [hour, week], text: The period. The default is the last hour.}
  step:
    in: query
    type: integer
    text: >-
      The length of a step in seconds: a multiple of 10 for the hour, or of 600 for the week. Use it instead of
      averaging percentiles yourself. The default is the shortest step.
  savingsRange: {name: range, in: query, enum: [hour, week], text: The period. The default is the last week.}
  total: {in: query, text: "If present, the response leaves out the figures for each namespace and function."}
  troubles: {in: query, text: "If present, the response includes the current health issues. Only for operators."}
  checks: {in: query, text: "Together with `troubles`, returns the checks of `slimfaas doctor` instead."}
  program: {in: query, text: "Together with `troubles`, the program that the suggested commands name, such as `edge`. The default is `slimfaas`."}
  once: {in: query, text: "If present, the stream ends after the first event."}
  key: {in: query, text: "An API key, for WebSocket clients that cannot set headers."}
  namespace:
    in: query
    text: The namespace whose data to use, for internal callers. The default is the caller's own namespace.
  newId: {name: id, in: query, text: The item's ID. The default is a new random ID.}
  ttl:
    in: query
    type: integer
    text: The time until the item expires, in milliseconds, from 1. An item that is written without `ttl` does not expire.
  counterTtl:
    name: ttl
    in: query
    type: integer
    text: The time until the counter expires, in milliseconds. Without `ttl`, the counter keeps its expiry time.
  ttlMode:
    in: query
    enum: [reset, create]
    text: >-
      With `create`, `ttl` applies only when the counter is created, which suits rate limits. By default each write
      restarts it.
  by: {in: query, type: number, text: "The amount for `incrby`, `decrby` (integers) and `incrbyfloat`."}
  prefix: {in: query, text: Lists only the IDs that start with this text.}
  details: {in: query, type: boolean, text: "Adds each item's size, and a file's content type and name."}
  afterItem: {name: after, in: query, text: Starts after this ID. The `Link` header has the URL of the next page.}
  itemLimit: {name: limit, in: query, type: integer, text: The page size. The default and the maximum are 10000.}

  preferWait:
    name: Prefer
    in: header
    text: >-
      `wait=N` limits the wait for a ready replica to N seconds. `respond-async` turns the request into an async
      call if no replica is ready, either immediately or after `wait`. It is ignored on GET and HEAD, and with
      `X-Forwarded-Method`. SlimFaas applies neither if the function sets `SlimFaas/ForwardPrefer`.
  preferResults: {name: Prefer, in: header, text: "`return=representation` asks for the result of each delivery."}
  forwardCredentials:
    name: SlimFaas-Forward-Credentials
    in: header
    type: boolean
    text: Forwards `Authorization` and `Cookie` to subscribers in other namespaces too.
  delay:
    name: SlimFaas-Delay
    in: header
    text: Delays the first attempt, as in `90s` or `1h30m`. A plain number means seconds. The maximum is 720h.
  maxAge:
    name: SlimFaas-Max-Age
    in: header
    text: No attempt starts after the call has reached this age, and it becomes a dead letter. The maximum is 8760h.
  keepResult:
    name: SlimFaas-Keep-Result
    in: header
    text: Stores the function's response (up to 1 MiB) for this long, as in `1h`. The maximum is 168h.
  orderingKey:
    name: SlimFaas-Ordering-Key
    in: header
    text: Requests with the same key (up to 200 bytes) are delivered one at a time, in the order of their acceptance.
  callIdempotencyKey:
    name: Idempotency-Key
    in: header
    text: Makes retries safe. For 24h, the same request with the same key (up to 200 bytes) returns the first ID.
  scheduleIdempotencyKey:
    name: Idempotency-Key
    in: header
    text: Names the schedules of this request. A later request with the same key replaces them instead of adding more.
  dataIdempotencyKey:
    name: Idempotency-Key
    in: header
    text: Makes retries safe. For 10 minutes, the same write with the same key is applied only once.
  ifMatch: {name: If-Match, in: header, text: "Proceeds only if the item has this ETag, or for `*` if it exists."}
  ifAbsent: {name: If-None-Match, in: header, text: "With `*`, writes only if the item does not exist."}
  ifChanged: {name: If-None-Match, in: header, text: Responds with 304 if the item still has this ETag.}
  range: {name: Range, in: header, text: "One byte range, such as `bytes=1000-`."}
  ifRange: {name: If-Range, in: header, text: "An ETag. If the file has been replaced, the whole file is sent."}
  contentDisposition:
    {name: Content-Disposition, in: header, text: "The file's name, as in `attachment; filename=report.pdf`."}
  contentEncoding:
    {name: Content-Encoding, in: header, text: "The encoding of the body, such as `gzip`. It is stored, not decoded."}

headers:
  Accept-Ranges: Always `bytes`, because downloads support `Range`.
  Content-Disposition: The file's name.
  Content-Range: The byte range in the body, and the size of the whole file.
  ETag: The item's version, a quoted number that grows with each write. For a stream message, its quoted ID.
  Link: The URL of the next page, with `rel="next"`. It is absent on the last page.
  Location: The path at which to read the state of the job run, or the message.
  Preference-Applied: The preference from the `Prefer` header that SlimFaas applied.
  Retry-After: The number of seconds to wait before retrying.
  Server-Timing: After a cold start, how long each of its phases took.
  SlimFaas-Asleep: "`true` if the edge responded to an uptime monitor on behalf of a sleeping function."
  SlimFaas-Call-State: For a duplicate, the state of the first call, or `Unknown` if it is no longer available.
  SlimFaas-Detail: The rule that an invalid ID violates.
  SlimFaas-Count: >-
    With `count=true`, the number of calls on all pages. Queued calls include the stream messages that are not listed yet.
  SlimFaas-Counted: With `count=true`, the value for the `counted` parameter of a request that changes these calls.
  SlimFaas-Duplicate: "`true` if the request repeated an `Idempotency-Key`, so that nothing new was stored."
  SlimFaas-Element-Id: The ID of the async call or job run.
  SlimFaas-Log-Times-Applied: "`true` if the edge applied `since` or `timestamps`, and absent if it did not."
  SlimFaas-Ordering-Key: Repeats the request's ordering key, to confirm that it applies.
  SlimFaas-Retention: With `state=Finished`, for how many seconds the queue keeps a finished call.
  Warning: Names a part of the request that was ignored, such as an unknown JSON field.
  WWW-Authenticate: '`Bearer realm="slimfaas"`, which asks for an API key.'
