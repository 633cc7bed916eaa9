# The routes of streams, with their parameters and schemas.
access:
  callers who may use streams:
    name: stream
    text: >-
      Operators, and internal callers for the streams of their namespace. With
      `EDGE_STREAMS_VISIBILITY=Public`, also external callers for public streams, who need an API key if the edge has
      keys.
    keys: true
    problems: [key-required, not-found, conflict]
  stream administrators:
    name: stream operator
    text: >-
      Operators. With `EDGE_STREAMS_VISIBILITY=Public`, every caller who may read the stream, also on the public port.
    server: internal
    keys: true
    problems: [key-required, not-found]

parameters:
  stream: {in: path, text: "The stream's name: 1 to 256 letters, digits, dots, underscores and hyphens. On Kubernetes, `@NAMESPACE` may follow."}
  messageId: {in: path, text: "The message's ID, from the response to its publisher or from the list of messages."}
  streamPrefix: {name: prefix, in: query, text: Lists only the streams whose names start with this text.}
  streamDetails: {name: details, in: query, type: boolean, text: Adds the subscriptions and the refused functions.}
  streamLimit: {name: limit, in: query, type: integer, text: "The page size, from 1 to 500. The default is 100."}
  streamCursor: {name: after, in: query, text: The `NextCursor` of the previous page of the same list.}
  afterMessage: {name: after, in: query, text: "Starts after the message with this ID, such as a `NextCursor`."}
  messageTail: {name: tail, in: query, type: integer, text: "Without `after`, starts with the last 1 to 500 messages."}
  peek:
    in: query
    type: boolean
    text: Inspects the stream without counting as its reader. Each described message gets a `Preview`.
  messageIdempotencyKey:
    name: Idempotency-Key
    in: header
    text: >-
      Makes retries safe. For 24h, the same request with the same key (up to 200 bytes) returns the first ID, if its
      publisher has the same namespace, API key and access.
  producerKey:
    name: SlimFaas-Idempotency-Key
    in: header
    text: >-
      Like `Idempotency-Key`, over which it takes precedence, with up to 256 characters. With a producer token, the
      key belongs to that token's attempt.
  producerToken:
    name: SlimFaas-Producer-Token
    in: header
    text: The token that the publishing function got with its async call. Subscribers learn which attempt it names.
  from:
    in: query
    required: true
    text: >-
      The first message to deliver: a duration such as `24h` for the messages of that period, a time in RFC 3339
      format, a message ID, or `earliest`.

sections:
- name: Streams
  text: >-
    A stream stores its messages, and delivers each one as an async call to every function that subscribes with
    `SlimFaas/SubscribeStream`. A private stream responds with 404 to external callers and to other namespaces. Errors
    also have the fields `Error` and `EarliestMessageId`.
  operations:
  - route: POST /publish-stream/{stream}/{path}
    id: publishMessage
    summary: Publish a message
    text: >-
      Stores the request as a message. Each subscriber receives a `POST` with this path, query, headers and body. A
      stream that does not exist is created with the visibility of `EDGE_DATA_VISIBILITY`.
    parameters: [forwardCredentials, messageIdempotencyKey, producerKey, producerToken, orderingKey]
    body: &message {text: "The message, up to 14 MiB.", media: ["*/*"], optional: true}
    responses: &published
      202:
        text: The message is on disk.
        json: PublishedMessage
        headers: [Location, SlimFaas-Duplicate, SlimFaas-Ordering-Key, Warning]
    problems: &publishProblems [bad-request, not-found, body-too-slow, body-too-large, caller-limit, full, unavailable,
      outcome-unknown, conflict]
    example: |
      curl -X POST http://127.0.0.1:30021/publish-stream/orders/new -d '{"id":42}'
  - route: POST /data/streams/{stream}
    id: appendMessage
    summary: Publish a message without a path
    text: Stores the request as a message, which subscribers receive as `POST /`.
    access: callers with a key, where keys are asked for
    parameters: [forwardCredentials, messageIdempotencyKey, producerKey, producerToken, orderingKey]
    body: *message
    responses: *published
    problems: *publishProblems
  - route: GET,HEAD /data/streams
    id: listStreams
    summary: List streams
    text: Lists the streams that the caller may read, by name.
    parameters: [streamPrefix, streamDetails, streamLimit, streamCursor]
    responses:
      200: {text: One page of streams., json: StreamPage}
    problems: &readProblems [bad-request, unavailable]
    example: |
      curl http://127.0.0.1:30031/data/streams
  - route: GET,HEAD /data/streams/{stream}/metadata
    id: getStream
    summary: Describe a stream
    text: Returns a stream's policy, its size, and its oldest and newest message.
    parameters: [streamDetails]
    responses:
      200: {text: The stream., json: Stream}
    problems: *readProblems
  - route: GET,HEAD /data/streams/{stream}/messages
    id: listMessages
    summary: List messages
    text: Lists the retained messages, oldest first, without consuming them.
    parameters: [streamLimit, afterMessage, messageTail, peek]
    responses: &messages
      200: {text: One page of messages., json: MessagePage}
    problems: &messageProblems [bad-request, message-expired, unavailable]
  - route: GET,HEAD /data/streams/{stream}
    id: readStream
    summary: List messages by the short path
    text: The same as `GET /data/streams/{stream}/messages`.
    parameters: [streamLimit, afterMessage, messageTail, peek]
    responses: *messages
    problems: *messageProblems
  - route: GET,HEAD /data/streams/{stream}/messages/{messageId}
    id: getMessage
    summary: Describe a message
    text: Returns the time, content type and size of a message.
    parameters: [peek]
    responses:
      200: {text: The message without its body., json: StreamMessage}
    problems: *messageProblems
  - route: GET,HEAD /data/streams/{stream}/messages/{messageId}/body
    id: getMessageBody
    summary: Download the body of a message
    text: Returns the body as an attachment, whatever its content type. The publisher's headers cannot be read.
    parameters: [range, peek]
    responses:
      200:
        text: The whole body.
        media: [application/octet-stream]
        headers: [ETag, Accept-Ranges, Content-Disposition]
      206:
        text: The requested range.
        media: [application/octet-stream]
        headers: [ETag, Accept-Ranges, Content-Disposition, Content-Range]
    problems: [bad-request, message-expired, range-not-satisfiable, full, unavailable]
  - route: GET,HEAD /data/streams/{stream}/functions
    id: listSubscriptions
    summary: List subscriptions
    text: Lists the subscribed functions by name, each with its position and lag.
    parameters: [streamLimit, streamCursor]
    responses:
      200: {text: One page of subscriptions., json: SubscriptionPage}
    problems: *readProblems
  - route: GET,HEAD /data/streams/{stream}/functions/{function}
    id: getSubscription
    summary: Describe a subscription
    text: Returns one function's position and lag.
    responses:
      200: {text: The subscription., json: Subscription}
    problems: *readProblems
  - route: POST /data/streams/{stream}/functions/{function}
    id: subscribe
    summary: Subscribe a function
    text: >-
      Subscribes a function after the stream's last message. An existing subscription stays as it is. The response is
      409 if the function could not subscribe with an annotation either, such as a private function to a public stream.
    access: stream administrators
    responses:
      204: {text: The function is subscribed.}
    problems: &changeProblems [bad-request, conflict, unavailable, outcome-unknown]
  - route: DELETE /data/streams/{stream}/functions/{function}
    id: unsubscribe
    summary: End a subscription
    text: >-
      Ends a subscription, and drops the messages that wait for the function. If the function still has the annotation,
      a new subscription begins after the last message.
    access: stream administrators
    responses:
      204: {text: The subscription has ended.}
    problems: *changeProblems
  - route: POST /data/streams/{stream}/functions/{function}/replay
    id: replay
    summary: Deliver messages again
    text: >-
      Restarts a subscription at an earlier message. Deliveries that are running may finish, but their messages are
      delivered again.
    access: stream administrators
    parameters: [from]
    responses:
      200: {text: "The subscription. `Lag` is the number of messages to deliver.", json: Subscription}
    problems: [bad-request, conflict, message-expired, unavailable, outcome-unknown]
  - route: GET,HEAD /data/streams/{stream}/functions/{function}/replay
    id: previewReplay
    summary: Preview a replay
    text: Returns what a replay would return, and changes nothing.
    parameters: [from]
    responses:
      200: {text: The subscription as it would be., json: Subscription}
    problems: [bad-request, conflict, message-expired, unavailable]
  - route: DELETE /data/streams/{stream}
    id: deleteStream
    summary: Delete a stream
    text: >-
      Deletes a stream with its messages and subscriptions. The response is 409 while a delivery is running or waiting
      for a callback. If a function still has the annotation, the stream is created again, empty.
    access: stream administrators
    responses:
      204: {text: The stream is deleted.}
    problems: *changeProblems

schemas:
  PublishedMessage:
    go: shared/api/streams.Published
    text: A stored message.
    fields:
      Stream: The stream's name.
      MessageId: The stream's generation, an underscore, and the message's number with 20 digits.
  StreamSnapshot:
    go: shared/api/streams.Snapshot
    text: When a response was read from the queue's state.
    fields:
      CapturedAt: &capturedAt When the response was read from the queue's state, in RFC 3339 format.
      Revision: &revision A number that increases whenever the queue's state changes.
  StreamPage:
    go: struct { Items []Stream; NextCursor *string; CapturedAt string; Revision uint64 }
    text: One page of streams.
    fields: &page
      Items: The items of this page.
      NextCursor: The parameter `after` for the next page, or null on the last page.
      CapturedAt: *capturedAt
      Revision: *revision
  MessagePage:
    go: struct { Items []StreamMessage; NextCursor *string; CapturedAt string; Revision uint64 }
    text: One page of messages.
    fields: *page
  SubscriptionPage:
    go: struct { Items []Subscription; NextCursor *string; CapturedAt string; Revision uint64 }
    text: One page of subscriptions.
    fields: *page
  Stream:
    go: shared/api/streams.Stream
    text: A stream. The times and message IDs are null while it has no messages.
    enums: {Visibility: [Public, Private], Availability: [Available]}
    fields:
      Name: The stream's name.
      Visibility: Whether external callers may publish to it.
      RetainedMessageCount: The number of messages in the stream.
      VisibleFunctionCount: The number of subscriptions that the caller may see.
      OldestAppendedAt: When the oldest message was published.
      NewestAppendedAt: When the newest message was published.
      MaxAgeSeconds: How long messages are retained.
      MaxLength: How many messages are retained.
      EarliestMessageId: The ID of the oldest message.
      LatestMessageId: The ID of the newest message.
      Generation: >-
        The first part of the newest message's ID. It changes when the stream is deleted and created again, and with
        the first message after a restore.
      Availability: Always `Available`.
      Namespace: The namespace of a private stream. It is empty for SlimFaas's own namespace and for a public stream.
      RetainedBytes: What the messages count against `QUEUE_STREAM_BYTES`.
      Functions: The subscriptions. Only with `details=true`.
      Refused: The functions that ask for the stream but are not subscribed. Only with `details=true`.
      Unread: >-
        True if the stream has no subscriber, and has had messages but no reader in the last 24 hours. Only with
        `details=true`, for operators and callers that are internal to all namespaces.
      SimilarName: For an unread stream, a stream with a similar name that the publisher may have meant.
  StreamRefusal:
    go: shared/api/streams.Refusal
    text: A function that asks for a stream but is not subscribed to it.
    fields:
      Function: The function's name.
      Reason: Why it was refused, and what to do.
  StreamMessage:
    go: shared/api/streams.Message
    text: A message, without its body.
    fields:
      Id: The message's ID.
      AppendedAt: When it was published.
      ContentType: The publisher's `Content-Type`, or null.
      PayloadSize: The size of the body in bytes.
      Preview: Up to 1 KiB of the body, or empty if that is not text. Only with `peek=true`.
  Subscription:
    go: shared/api/streams.Subscription
    text: A function's position in a stream.
    fields:
      Stream: The stream's name.
      Function: The function's name.
      Active: Whether the subscription is in effect.
      DeliveryMode: Which replicas get a message, as `Single`, `BroadcastAny` or `BroadcastAll`.
      Generation: Distinguishes this subscription from the function's earlier ones.
      StartSequence: The number of the last message before the subscription began.
      AcknowledgedThrough: The number up to which every message is done or has left the stream.
      LastAcknowledged: The number of the message that the function has acknowledged most recently.
      RetentionGapCount: The number of messages that left the stream before the function had them.
      Lag: The number of retained messages that the function has not acknowledged.
      PendingCount: The part of `Lag` that has had an attempt.
      WaitingForCallbackCount: The part of `PendingCount` that waits for a callback.
      RetryScheduledCount: The part of `PendingCount` that waits for a retry.
      FailedCount: The part of `PendingCount` that has failed permanently and is a dead letter.
      RunnableCount: "`Lag` without `FailedCount`."
      LastStatus: The status of the function's latest response, or null.
      ExpiredByAgeCount: The part of `RetentionGapCount` that `SlimFaas/StreamMaxAge` has caused.
      ExpiredByLengthCount: The part of `RetentionGapCount` that `SlimFaas/StreamMaxLength` has caused.
      EvictedCount: The part of `RetentionGapCount` that consists of dead letters evicted for lack of space.
      BlockedCount: The part of `Lag` that cannot start, because 1,000 earlier messages are unfinished.
      DroppedCount: The number of unprocessed messages that a replay skips. Only in the response to a replay.
