problemsIntroduction: |
  When SlimFaas itself rejects a request, the response has the media type `application/problem+json` (RFC 9457):

  ```text
  $ curl -i http://127.0.0.1:30021/function/no-such-function
  HTTP/1.1 404 Not Found
  Content-Type: application/problem+json

  {"detail":"…","status":404,"title":"Not found","type":"urn:slimfaas:not-found"}
  ```

  Programs should match on `type`, which never changes. `title` and `detail` are for people, and `detail` usually
  names the setting or command that solves the problem. If a retry may help, the response has a `Retry-After` header.
  A failed write may have the field `outcome`: `none` means that nothing was changed, and `unknown` means that the
  write may have been applied. The schema `Problem` of the [OpenAPI document](openapi.json) lists all fields.

  Errors that your function returns are passed on unchanged. Browsers get an HTML page for some problems. For
  compatibility with SlimFaas for .NET, an invalid ID under `/data` gets a JSON string instead of a problem, and an
  invalid query to `/debug/promql/eval` gets `{"error": "…"}`.

problems:
  accepted-for-other-credentials:
    statuses: [422]
    meaning: >-
      The same request with this `Idempotency-Key` was already accepted, and keeps its result for another API key,
      `Authorization`, `X-Api-Key`, `Api-Key` or `X-Auth-Token` header, or cookie.
    action: >-
      Do not send your call again under a new key, or it runs twice. If different users send the same request, let
      each use keys of their own, such as random UUIDs.
  asleep:
    title: Function is asleep
    statuses: [503]
    meaning: >-
      The function has no ready replica, and this request does not wake it because it matches `SlimFaas/NoWakePaths`
      or `SlimFaas/NoWakeUserAgents`.
    action: This is the intended response for crawlers. If the request should wake the function, narrow the annotation.
  bad-gateway:
    statuses: [502]
    meaning: The replica closed the connection or sent an invalid response. It may have processed the request.
    action: Look for a crash with `slimfaas logs FUNCTION`. Retry only if the request is safe to repeat.
  bad-request:
    statuses: [400]
    meaning: A query parameter, a header or the body is invalid, or the body was cut off.
    action: Correct the part that `detail` names. Repeating the same request does not help.
  body-too-large:
    statuses: [413]
    meaning: The request body exceeds the limit of the route or the function.
    action: Send less, or raise the setting that `detail` names, such as `EDGE_MAX_BODY_BYTES`.
  body-too-slow:
    statuses: [408]
    meaning: The caller sent the request body too slowly.
    action: Check the caller's connection and retry. Send the body without long pauses.
  broken-function:
    statuses: [503]
    meaning: The function's configuration is invalid, or its container [lacks a path that it mounts](diagnostics.md#a-mounted-path-is-missing), or is on no network that SlimFaas can reach. On a laptop, its project may be stopping.
    action: Run `slimfaas explain FUNCTION`, which names each problem, and correct them.
  caller-limit:
    statuses: [429]
    meaning: >-
      This caller already uses its full share of one of the edge's resources, such as waiting requests or upgraded
      connections.
    action: >-
      Retry after `Retry-After` with less concurrency, or raise `EDGE_CALLER_PERCENT`. Behind a reverse proxy, set
      `EDGE_TRUSTED_PROXIES` so that all users are not counted as one caller.
  conflict:
    statuses: [409]
    meaning: >-
      The current state does not allow the request. For example, the call to cancel is already running, its result
      does not exist yet, a counter holds text, or several Kubernetes namespaces have a short name.
    action: >-
      Read the current state and decide again. To wait for a call's result, use `GET /async-calls/{id}?wait=30s`. For a
      name, use the full form that the detail shows.
  full:
    statuses: [429, 503]
    meaning: >-
      A quota or capacity limit is reached. The status is 429 for limits of the queue and the data store, and 503 if
      too many sync calls are waiting for a function.
    action: Retry after `Retry-After`. If it persists, add replicas or raise the limit that `detail` names.
  headers-too-large:
    statuses: [431]
    meaning: The request has too many headers, or they are too large.
    action: Send fewer or smaller headers (cookies are the usual cause), or raise the setting that `detail` names.
  host-not-allowed:
    statuses: [403]
    meaning: Under `slimfaas up`, the request used an unknown host name. The check protects against DNS rebinding.
    action: Use `localhost`, or add the name to the function's `SlimFaas/Host`. To call it by path under that name, use `SlimFaas/OwnHosts`.
  idempotency-key-reused:
    statuses: [422]
    meaning: The `Idempotency-Key` was recently used for a different request. Nothing was changed.
    action: Use a new key for each new request, and repeat a request exactly when you retry it.
  internal:
    statuses: [500]
    meaning: SlimFaas hit an unexpected error.
    action: Read the edge's log, and check that all components run the same release. If they do, report a bug.
  invalid:
    statuses: [400]
    meaning: A job request or a schedule has an invalid field, or asks for something that the job does not allow.
    action: Correct the field that `detail` names.
  key-not-for-this:
    statuses: [403]
    meaning: The API key is valid, but the function accepts only keys with other names.
    action: Use another key, or add this key's name to the function's `SlimFaas/RequireKey`.
  key-required:
    statuses: [401, 403]
    meaning: >-
      The route needs an API key, and the request has none or an unknown one. The status is 403 if a caller without a
      key asks for a longer `SlimFaas-Delay` than `EDGE_KEYLESS_MAX_DELAY` allows.
    action: Send a key from `EDGE_API_KEYS_FILE` in the `SlimFaas-Api-Key` header, or as a bearer token.
  log-times-unsupported:
    statuses: [501]
    meaning: >-
      The request has `since` or `timestamps`, but the log has no times, as when only the stored end of a finished job
      run is left.
    action: Leave out these parameters.
  loop:
    statuses: [508]
    meaning: >-
      A sync request has passed SlimFaas 32 times, as counted in its `SlimFaas-Hops` header. Usually a function proxies
      it back to SlimFaas with the `Host` unchanged, so that it returns to the same function.
    action: "Make that proxy send the `Host` of its target, for example with `changeOrigin: true` in Vite or webpack."
  message-expired:
    statuses: [410]
    meaning: >-
      The message, or the position after which to list messages, is no longer in its stream. It has expired, or the
      stream was deleted and created again.
    action: >-
      Continue with `EarliestMessageId`. To retain messages longer, raise `SlimFaas/StreamMaxAge` or
      `SlimFaas/StreamMaxLength`.
  method-not-allowed:
    statuses: [405]
    meaning: The route exists but does not accept this method.
    action: Use one of the methods in the `Allow` header.
  no-output:
    statuses: [404]
    meaning: The replica or job run has no stored output, usually because its pod or container was removed.
    action: Read logs while the function is awake, or collect them with your platform's log system.
  no-replica:
    statuses: [503]
    meaning: No replica became ready in time, the function keeps crashing at startup, or its container or that of a dependency was stopped or removed with Docker. The request was not delivered.
    action: >-
      Run `slimfaas explain FUNCTION` and `slimfaas logs FUNCTION`. If the function just starts slowly, raise
      `DefaultSync.HttpTimeout` in `SlimFaas/Configuration`, or retry after `Retry-After`. That header estimates the
      remaining start time from earlier cold starts. It is 5 seconds if there is no estimate, and at most 60.
  no-result:
    statuses: [404]
    meaning: >-
      The call has finished, but no response is stored. It was submitted without `SlimFaas-Keep-Result`, the result
      has expired or was too large, or the function never responded.
    action: "Submit calls with a header such as `SlimFaas-Keep-Result: 1h`. Return large results through `/data/files`."
  no-table:
    statuses: [503]
    meaning: The edge has just started and has not yet received the list of functions.
    action: >-
      Retry in a second, and let your load balancer check `/ready`. If it persists, check that the edge reaches the
      queue and that a scaler is running.
  not-a-function:
    statuses: [404]
    meaning: A workload with this name exists, but SlimFaas does not treat it as a function.
    action: 'Follow `detail`, which gives the reason. A function needs the annotation `SlimFaas/Function: "true"`.'
  not-found:
    statuses: [404]
    meaning: >-
      The route, function, call, job or item does not exist, or the caller may not use it. SlimFaas responds the same
      way in both cases, so that external callers cannot discover private resources.
    action: >-
      Check the name, for example with `slimfaas ls`. If it is correct, check the route's
      [access rule](http-api.md#access). Operator routes are on the internal port.
  not-json:
    statuses: [415]
    meaning: A request to start or schedule a job has the wrong content type.
    action: "Send `Content-Type: application/json` and a JSON body, at least `{}`."
  not-paused:
    statuses: [409]
    meaning: The function cannot be paused, for example because SlimFaas does not control its replicas.
    action: Resolve the reason in `detail`, or stop the workload with the tool that scales it.
  not-restarted:
    statuses: [409]
    meaning: SlimFaas cannot replace this function's replicas.
    action: Resolve the reason in `detail`, or restart the workload with your orchestrator.
  not-scaled-down:
    statuses: [409]
    meaning: The request would remove replicas from a function that SlimFaas must not scale down.
    action: Resolve the reason in `detail`, which `slimfaas explain FUNCTION` also shows.
  not-yet:
    statuses: [501]
    meaning: >-
      The route exists in SlimFaas for .NET but is not implemented here, or it needs a component that has not been
      upgraded yet.
    action: Use the alternative that `detail` names, or finish the upgrade.
  origin-not-allowed:
    statuses: [403]
    meaning: A web page from another origin sent the request, and that origin is not allowed.
    action: Add the origin to `EDGE_CORS_ALLOW_ORIGIN`, or under `slimfaas up` to `SlimFaas/CorsAllowOrigin`.
  outcome-unknown:
    statuses: [503]
    meaning: The queue did not confirm a write, for example during a leader election. It may or may not be stored.
    action: >-
      Retry with the same `Idempotency-Key`, which applies the write at most once. Without a key, first look up the ID
      from the `SlimFaas-Element-Id` header, or read the item.
  output-refused:
    statuses: [503]
    meaning: The scaler does not have permission to read the output of replicas or job runs.
    action: Grant the permission that `detail` names. On Kubernetes, the scaler's role needs `get` on `pods/log`.
  overloaded:
    statuses: [429]
    meaning: The edge is rejecting requests on the public port because its CPU usage is too high.
    action: Retry after `Retry-After`. If it persists, add edges or give them more CPU.
  paused:
    statuses: [503, 409]
    meaning: >-
      An operator has paused the function or one of its dependencies. Sync calls get 503, and requests to scale or
      restart the function get 409. Async calls are still accepted.
    action: Run `slimfaas resume FUNCTION` when the maintenance is over.
  precondition-failed:
    statuses: [412]
    meaning: The item does not satisfy `If-Match` or `If-None-Match`. For a lock, someone else holds it.
    action: Read the item again and decide whether to retry. Do not use another holder's ETag to release a lock.
  range-not-satisfiable:
    statuses: [416]
    meaning: The requested range lies beyond the end of the file.
    action: Choose a range within the size in `Content-Range`. For a resumed download, the file is already complete.
  stale:
    statuses: [409]
    meaning: The queue rejected a change because a newer one has superseded it.
    action: Read the current state, and repeat the request only if it is still needed.
  timeout:
    statuses: [504]
    meaning: The replica did not respond in time. It may still be processing the request.
    action: Raise `DefaultSync.HttpTimeout` in `SlimFaas/Configuration`, or use an async call for long work.
  too-large:
    statuses: [413]
    meaning: A value exceeds 1 MiB, the data store is full, or an async call's headers are too large for the queue.
    action: Store large values as files. If the store is full, delete items or raise `QUEUE_STORE_BYTES`.
  unauthorized:
    statuses: [401]
    meaning: The request went to a port that is only for communication between SlimFaas components.
    action: Send it to an edge instead. If a component gets this error, check that all have the same secrets.
  unavailable:
    statuses: [503]
    meaning: A component that the request needs did not respond, such as the queue's leader or the leading scaler.
    action: Retry after `Retry-After`. If it persists, run `slimfaas cluster` to find the missing component.
  unknown-caller:
    statuses: [503]
    meaning: >-
      The request has a short name, and may come from a [new pod](../guides/kubernetes-namespaces.md#new-pods) whose
      address Kubernetes has not reported yet. Nothing was done, because the name could reach the wrong environment.
      This happens only to an unknown address that could be a pod's. A running pod of a watched namespace, its node, a
      request with `X-Forwarded-For`, and a caller that has used this edge before the new pod was scheduled are served,
      after up to 5 seconds. An edge forgets its earlier callers when it restarts.
    action: Retry, or write the full name, such as `api.production` or `paid@production`.
  unreachable:
    statuses: [503]
    meaning: The function has replicas, but the edge could not connect to any. The request was not delivered.
    action: >-
      Run `slimfaas explain FUNCTION`. Check that the function listens on the expected port and on all interfaces,
      and that no network policy blocks the edge.
  uri-too-long:
    statuses: [414]
    meaning: The path and query together exceed `EDGE_MAX_URI_BYTES`.
    action: Move the data into the request body, or raise the limit.
