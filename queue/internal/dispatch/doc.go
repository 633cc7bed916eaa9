// Package dispatch runs on the queue's leader and decides which edge (proxy process) delivers which async
// call to which replica of a function. It manages concurrency slots, retries and session timeouts, and
// reports demand (the number of unfinished calls of each function) to the scalers, which start and stop
// replicas. A session is the registration of one edge or scaler process, kept alive by heartbeats. A grant is
// the permission for one edge to make one attempt. The package proposes commands to the Raft log, but never
// changes the state machine directly.
//
// The package has two layers, in separate files. The assigner makes all decisions, takes the time as an
// argument, and never blocks. The Dispatcher wraps it with streams, timers and proposals. TestAssignerIsPure
// enforces the separation.
//
// # Delivering a call
//
//  1. A function's due calls take 24 bytes each, and are ordered by acceptance. Its delayed calls are ordered by the
//     time at which they become due.
//  2. The assigner first proposes the ends of attempts and sessions, and then new grants, taking the functions in turn.
//     A grant needs a complete function table, a concurrency slot, a ready replica and an edge with spare capacity. The
//     least busy replica and edge are chosen.
//  3. The committed grant is written to the edge's stream. Every message to an edge results from a committed change, so
//     a grant never overtakes an acknowledgement.
//  4. The stream's writer reads the payload just before it sends the grant. If the replica has disappeared by then, the
//     attempt is not counted.
//  5. The edge's TryResult is proposed together with the next grant for that slot.
//  6. If the function responds with 202 to a call that takes a callback, the attempt is detached from the edge's
//     session, and awaits that callback.
//
// When eight or more attempts of a function start together, the edge also sends their results together, so that they
// share a log entry. A result waits for the others for at most the latency of the latest acknowledgement, up to 10 ms.
// The results of smaller groups are sent at once.
//
// An edge holds at most 8,192 grants, and its stream is closed when more than 16,384 messages wait for it. A running
// call that exceeds its maximum age gets no further attempt.
//
// # The first attempt
//
// A separate grant would often send the payload back to the edge that has just submitted it. The accept and the first
// grant therefore share one log entry if no other call of the function is due, no function is waiting for an edge, and
// both the replica and the edge have capacity. These conditions preserve the order of calls. The edge delivers the call
// from memory, so a call takes two log operations instead of three.
//
// While the edge waits for the queue's response, for up to 5 s, it lists the call as possibly held. If the response is
// lost, the leader releases the attempt like any grant that has not arrived. Delayed calls, large bodies and edges with
// EDGE_DELIVER turned off do not benefit.
//
// If such a call is submitted before the previous one has finished, its success waits up to 3 ms to share the log entry
// of the next submission. A caller that submits calls in a series then needs one commit for each, instead of two.
// Failures, stream messages, and calls with an ordering key or a kept result never wait.
//
// # Recovering from failures
//
//   - When an edge's session ends, its attempts end with the error "edge lost". An edge that has sent no heartbeat for
//     4 s starts no attempt until it has reconnected.
//   - Edges regularly list the calls that they hold. A grant that is missing from two consecutive lists is released,
//     and the attempt is not counted. An edge that lists a call which is not assigned to it is told to drop it.
//   - The unsent grants of a stream that ends are sent on the next stream, or released.
//   - An attempt for which no result arrives ends 5 s after the function's timeout.
//   - A leader without a complete function table keeps results and error callbacks in memory, and times out no attempt.
//     Edges keep their results until they are acknowledged.
//   - If a success arrives while its call waits for a retry, MarkSucceeded completes the call. An edge's late response
//     is ignored if the caller asked to keep the result.
//   - A proposal that fails, or whose outcome is unknown, is proposed again. The fence makes duplicates harmless.
//   - The calls of a function that has disappeared become dead letters after a day. The state machine ends calls only
//     through attempts, so the leader records a final attempt that no edge receives.
//
// # Refused and lost calls
//
// A function's due calls wait in three lanes: those that must be retried apart after a crash, those that got a busy
// response, and all others. pickLane applies the rules for crashes and busy functions, and serves another lane while
// one has to wait.
//
// Two calls were lost together if the replica dropped both within a second while both were running, or the second
// within 200 ms and without responding in between. A call that has outlasted one wait of five seconds is not waited for
// again.
//
// The lanes are not replicated. A new leader rebuilds them from the last result of each call, and takes every dropped
// connection for a crash. It does not know of a crash if the call has had another result since, or was awaiting its
// callback.
//
// A busy response is not counted as an attempt, because functions that shed load would lose their calls. The price is
// that a call without a maximum age is kept forever if its function always responds with Retry-After. Other busy
// responses are tolerated for an hour, and a new leader restarts that hour.
//
// A delayed call waits in a heap, and a separate queue would do no more than that. Waiting at the edge would occupy a
// concurrency slot, and would not survive the edge. Calls that are blocked by an ordering key are in no lane, and are
// reported to the scaler as waiting.
//
// # The rate limit
//
// The leader grants a function's attempts one interval apart, and never together with a submission. An attempt that is
// up to 5 ms late does not delay the next, and one that was never sent does not count. Nothing is stored: a new leader
// continues from the last grant that it has applied, and first waits one interval, up to a second.
//
// The scaler sees the backlog as delayed calls, so a function can sleep between rare attempts. Only while the replicas
// cannot keep up with the rate does one second's worth count as queued.
//
// # Stream messages
//
// A stream's message is delivered like any other call, and gets the stream's headers when its grant is sent.
// A broadcast is one attempt too, with a slot of one replica. Its edge also sends it to the others, and reports one
// result.
//
// A dead letter outlives its subscription, and its function's name can pass to another namespace. The leader therefore
// checks the namespace again before it sends a private message, or any message for a worker, and ends the attempt with
// 403 if it differs. For a public stream, it knows the publisher's namespace only while the message is retained. It
// ends the attempt in the same way if an external publisher's message has an explicitly private path, which the edge
// checks too.
//
// # What a crash costs
//
// Every call that a crashed replica was running loses an attempt. Any of them may have caused the crash, so their later
// attempts run one at a time, and their last attempt waits for up to 5 s to have the replica to itself.
//
// A leader has no complete function table if all queue nodes have restarted and no scaler has run since. If it loses
// its leadership while it holds an error callback in memory, that attempt ends at HttpTimeout instead.
package dispatch
