sections:
- name: Data
  text: >-
    A replicated store for values (up to 1 MiB), counters and files. After a successful write, every edge returns the
    new content. Hashsets are a second, separate key space for values.
  operations:
  - route: POST /data/sets/{id}
    id: setValue
    summary: Write a value
    text: >-
      Creates or replaces a value. With `If-None-Match: *` and a `ttl`, this acquires a lock, which `If-Match` renews
      or releases.
    parameters: [ttl, namespace, ifMatch, ifAbsent, dataIdempotencyKey]
    body: &value {text: The value., media: ["*/*"], optional: true}
    responses: &written
      200: {text: "The ID, as a JSON string.", json: string, headers: [ETag]}
      400: &invalid
        text: An invalid ID or parameter. The body is a JSON string, as in SlimFaas for .NET, or a problem.
        json: string
        headers: [SlimFaas-Detail]
    problems: &writeProblems [bad-request, precondition-failed, too-large, idempotency-key-reused, full, unavailable,
      outcome-unknown]
    example: |
      curl -X POST 'http://127.0.0.1:30031/data/sets/session-1?ttl=600000' -d '{"step":2}'
  - route: GET /data/sets/{id}
    id: getValue
    summary: Read a value
    text: Returns a value or a counter. With `wait`, this is a long poll for the next change.
    parameters: &readParameters [waitForChange, namespace, ifChanged]
    responses: &read
      200: {text: The value as it was written., media: ["*/*"], headers: [ETag]}
      304: &unchanged {text: The item still has the ETag in `If-None-Match`., headers: [ETag]}
      400: *invalid
    problems: &readProblems [bad-request, unavailable]
    example: |
      curl http://127.0.0.1:30031/data/sets/session-1
  - route: DELETE /data/sets/{id}
    id: deleteValue
    summary: Delete a value
    text: Deletes a value or a counter. Deleting one that does not exist also succeeds.
    parameters: &deleteParameters [namespace, ifMatch, dataIdempotencyKey]
    responses: &deleted
      204: {text: The item no longer exists., headers: [ETag]}
      400: *invalid
    problems: &deleteProblems [bad-request, precondition-failed, unavailable, outcome-unknown]
  - route: POST /data/sets
    id: createValue
    summary: Write a value with a new ID
    text: Stores a value under a random ID, or under the ID in the query.
    parameters: &createParameters [newId, ttl, namespace, ifMatch, ifAbsent, dataIdempotencyKey]
    body: *value
    responses: *written
    problems: *writeProblems
  - route: GET /data/sets
    id: listValues
    summary: List values
    text: >-
      Lists the IDs of values and counters with their expiry times. The order is by ID if `prefix`, `after` or `limit`
      is given, and otherwise by expiry time.
    parameters: &listParameters [prefix, afterItem, itemLimit, details, namespace]
    responses: &listed
      200: {text: One page of items., json: "[]DataItem", headers: [Link]}
    problems: *readProblems
  - route: POST /data/sets/{id}/{operation}
    id: updateCounter
    summary: Update a counter
    text: >-
      Atomically adds to or subtracts from a number. A counter that does not exist starts at 0. If the value is not a
      number or would overflow, the response is 409.
    parameters: [by, counterTtl, ttlMode, namespace, dataIdempotencyKey]
    responses:
      200: {text: The new value., media: [text/plain], headers: [ETag, Warning]}
      400: *invalid
    problems: [bad-request, conflict, idempotency-key-reused, full, unavailable, outcome-unknown]
    example: |
      curl -X POST 'http://127.0.0.1:30031/data/sets/visits/incrby?by=5'
  - route: POST /data/hashsets
    id: createHashset
    summary: Write a hashset
    text: Stores a value in the hashset key space, under the ID in the query or a random ID.
    parameters: *createParameters
    body: *value
    responses: *written
    problems: *writeProblems
  - route: GET /data/hashsets
    id: listHashsets
    summary: List hashsets
    text: Lists the IDs of hashsets with their expiry times, in the same order as for values.
    parameters: *listParameters
    responses: *listed
    problems: *readProblems
  - route: GET /data/hashsets/{id}
    id: getHashset
    summary: Read a hashset
    text: Returns a value from the hashset key space.
    parameters: *readParameters
    responses: *read
    problems: *readProblems
  - route: DELETE /data/hashsets/{id}
    id: deleteHashset
    summary: Delete a hashset
    text: Deletes a value from the hashset key space.
    parameters: *deleteParameters
    responses: *deleted
    problems: *deleteProblems
  - route: PUT /data/files/{id}
    id: putFile
    summary: Upload a file
    text: >-
      Creates or replaces a file, with the request's content type, file name and encoding. The body is stored as it
      is sent, so send the file itself and not a multipart form. The file becomes visible when it is complete.
    parameters: [ttl, namespace, contentDisposition, contentEncoding, ifMatch, ifAbsent, dataIdempotencyKey]
    body: &file
      text: The file, up to 500 MiB by default (`EDGE_MAX_BODY_BYTES`).
      media: ["*/*"]
      optional: true
    responses: &uploaded
      200: {text: The file's ID., media: [text/plain], headers: [ETag]}
      400: *invalid
    problems: &uploadProblems [bad-request, precondition-failed, body-too-slow, body-too-large, too-large,
      idempotency-key-reused,
      full, unavailable, outcome-unknown]
    example: |
      curl -T report.pdf http://127.0.0.1:30031/data/files/report.pdf
  - route: GET,HEAD /data/files/{id}
    id: getFile
    summary: Download a file
    text: Returns a file with the content type, name and encoding of its upload. Use `Range` to resume a download.
    parameters: [waitForChange, namespace, range, ifRange, ifChanged]
    responses:
      200: {text: The whole file., media: ["*/*"], headers: [ETag, Accept-Ranges, Content-Disposition]}
      206:
        text: The requested range.
        media: ["*/*"]
        headers: [ETag, Accept-Ranges, Content-Disposition, Content-Range]
      304: *unchanged
      400: *invalid
    problems: [bad-request, range-not-satisfiable, full, unavailable]
    example: |
      curl -o copy.pdf http://127.0.0.1:30031/data/files/report.pdf
  - route: DELETE /data/files/{id}
    id: deleteFile
    summary: Delete a file
    text: Deletes a file. Downloads that are in progress still finish.
    parameters: *deleteParameters
    responses: *deleted
    problems: *deleteProblems
  - route: POST /data/files
    id: createFile
    summary: Upload a file with a new ID
    text: Stores a file under a random ID, or under the ID in the query. Pass the ID to another function to share it.
    parameters: [newId, ttl, namespace, contentDisposition, contentEncoding, ifMatch, ifAbsent, dataIdempotencyKey]
    body: *file
    responses: *uploaded
    problems: *uploadProblems
  - route: GET /data/files
    id: listFiles
    summary: List files
    text: Lists the IDs of files with their expiry times, ordered by ID.
    parameters: *listParameters
    responses: *listed
    problems: *readProblems
  - route: GET /data
    id: getDataUsage
    summary: Get the usage of the store
    text: Reports how much is stored across all namespaces, the quota, and the items that expire next.
    responses:
      200: {text: The usage., json: DataUsage}
    problems: [unavailable]

- name: Workers
  text: A worker is a process that connects to an edge by WebSocket and receives the calls of a function there.
  operations:
  - route: GET /ws
    id: connectWorker
    access: workers
    summary: Connect a worker
    text: >-
      Upgrades the connection to a WebSocket, on which the worker registers a function name and then receives calls
      and events. `EDGE_WORKERS_ON_PUBLIC=true` serves this route on the public port too.
    parameters: [key]
    responses:
      101: {text: The connection is now a WebSocket.}
    problems: [bad-request]
  - route: GET /workers
    id: listWorkerNames
    summary: List worker names
    text: Lists the function names that workers have registered, including names whose workers have disconnected.
    responses:
      200: {text: "The names, in alphabetical order.", json: "[]WorkerName"}
    problems: [unavailable]
  - route: DELETE /workers/{name}
    id: deleteWorkerNames
    summary: Delete worker names
    text: >-
      Deletes names that have neither connected workers nor stored calls. A single name that is in use gets 409,
      whereas a pattern skips such names.
    responses:
      200: {text: The number of names that were deleted and kept., json: DeleteNamesResult}
    problems: [bad-request, conflict, unavailable, outcome-unknown]
