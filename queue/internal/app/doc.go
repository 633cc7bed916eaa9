// Package app assembles one queue node from its parts: the embedded NATS server (the bus), the Raft node, a
// copy of the function table (the list of deployed functions and their replicas), the dispatcher of async
// calls and the RPC API. It defines the node's settings and the order in which the parts start and stop.
//
// The queue's clients are edges, which are the reverse proxies, and scalers, which start and stop replicas.
// The scalers elect a leader of their own, which publishes the function table.
//
// The dispatcher works only on the leader. This package connects it to the Raft node, so that it need not import that.
// For each committed entry, the Raft node calls the state machine's Apply, then the state store's Commit, and then each
// listener's OnApplied, which must not block.
//
// The state machine and the dispatcher use stored names. A naming.Resolver translates them from and to those of the
// function table wherever a name enters or leaves the queue: in accepts, callbacks, grants, demand reports, lists and
// metrics (ADR 55).
//
// # Locks
//
// Take locks in the following order. Hold none while reading a payload or writing to a stream.
//
//  1. The Raft node's applier takes commitMu and then mu while it applies an entry. View takes mu for reading.
//  2. Dispatcher.mu guards the assigner. It is taken inside View when leadership begins, and on its own otherwise.
//     Never call View or Propose while holding it.
//  3. The mutex of the API's longPollWaiters is never held together with another lock.
//
// # Starting and stopping
//
// A node is ready when its bus accepts clients and it has heard from a leader. A stopping node reports that it is not
// ready, transfers leadership, and redirects the edges. Open requests get 3 s. A node that cannot apply a log entry
// exits.
//
// # Addresses that lead to another node
//
// Clients need not check which node they have reached, because any node may redirect them. A node ends a client's
// connection after the response if the request names another member's address or has a wrong token, so that the client
// looks up the name again.
//
// The bus gives up a route whose address has led to itself. A node therefore redials each member that has been in
// contact through Raft for 3 s without a route.
//
// # An idle queue
//
// An idle queue writes nothing to the log. Every timer and message wakes several threads, so an idle node also avoids
// those where it can:
//
//   - When another live session holds a lock, the leader rejects a request for it after a read barrier, without a log
//     entry. A lock is only ever granted through the log. The bus tells the scalers when a lock becomes free.
//   - The scaler saves the activity of a busy function every 5 s, but not while calls or stream messages wait for an
//     absent worker or a paused function.
//   - The response to a scaler's heartbeat says whether the lock is held and whether calls are waiting. An idle scaler
//     therefore asks for either only every 10 s.
//   - The leader's Raft messages are rare, and share their timers.
//   - Periodic work is aligned to whole seconds with AlignedDeadline, as in edges and scalers.
//   - Status exchanges, reads of the membership and checks for hanging writes are rarer while nothing changes.
package app
