// Package stream implements the pluggable state machine (see fsm.Kind) that stores streams: named sequences of
// messages, each of which every subscribing function receives as an async call.
//
// A message's payload is stored once. A subscription is a position in its stream, and only the messages just behind
// that position are calls, here called deliveries. A message leaves its stream by age or by the stream's length,
// whoever has received it, and for lack of space only if no subscriber loses it. Its payload stays for as long as a
// delivery needs it, such as a dead letter.
//
// ADR 66 gives the reasons for this design. All streams together have at most 5,000 subscriptions.
//
// # From a message to a call
//
//  1. A message joins the batch of a Submit request, like a call. The leader first checks it against the current state,
//     so a refused message does not enter the log. The edge's ID identifies a repeated message among the stream's last
//     32,768.
//  2. The payload is stored as a reference to the log until compaction copies it. A large body is uploaded first. A
//     retained message takes less than 64 bytes of memory (TestBacklogTakesLittleMemory), because the index packs each
//     256 messages by their differences.
//  3. At the end of every log entry, each affected subscription turns its next messages into calls, until its window is
//     full. Neither a new message nor a finished call needs another entry for that. Deliveries that are blocked by an
//     ordering key have their own limit in the window.
//
// A delivery has an origin, which names the kind, the shared payload and the message. It counts against no quota, and
// is dropped as soon as it has succeeded or was cancelled. Its ID is a UUID of version 8, derived from a secret of the
// subscription. By that version, an edge knows to write the ID as "stream_" and 32 digits.
//
// # When a message leaves
//
// The leader proposes a sweep only when a message has expired. What becomes of each of its deliveries depends on the
// delivery's state:
//
//   - If it is not created yet, is queued or waits for a retry, the subscriber loses the message, which is counted.
//   - If it is running or waits for a callback, the loss is counted. The attempt may end, or a subscriber that lags by
//     the whole stream would never finish a message, but it is not retried.
//   - A dead letter stays, keeps the payload, and can be retried. The payloads that only dead letters keep still count
//     towards their stream's size.
//
// # Eviction
//
// Each stream keeps a running total of its backlog: the messages that some subscription has not reached, and those with
// an unfinished call. A message is admitted by the backlogs alone, because everything else can be evicted. A tenth of
// the capacity is reserved, and a stream may use it while its backlog is at most an eighth of what is left of it.
//
// Messages leave only from the front. If processed messages lie behind one that is still being retried, that one leaves
// too, but its call goes on with the payload, like a redriven dead letter. It then no longer counts as lag.
//
// Messages do not record whether their publisher was anonymous. Each stream stores an upper bound of those bytes
// instead, which is exact if it has only one kind of publisher.
//
// # After a restore
//
// A restore sets the message numbers back. The leader's sequence floor therefore starts a new era in each stream, whose
// messages have another generation in their IDs. Each restored node has its own floor, so the first changes of leader
// can start further eras.
//
// # Stored formats
//
// Nothing about streams is written until every node supports the kind, and a function subscribes or a message is
// published. From then on, a node without the kind refuses the log and the state, so going back to one needs a backup.
// The first delivery raises the state file to version 6.
//
// The eviction rules above are those of commands from Version2, which are proposed once every node supports them. A
// node of version 1 refuses these commands in the log, but can load the resulting state: it ignores the new fields, and
// takes the idempotency keys of messages for those of calls.
package stream
