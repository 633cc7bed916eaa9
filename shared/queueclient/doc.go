// Package queueclient is the client that edges (the proxies) and scalers use to talk to the queue. It finds
// the Raft leader, follows leader changes, and groups operations into batches.
//
// An operation ends in one of three ways: with a result, with ErrNotApplied (it was not applied and never
// will be), or with ErrOutcomeUnknown (it may have been applied).
//
// # Connections
//
// With Options.Pool, the RPCs to the leader that do not wait use HTTP/1.1, and the goroutine that makes one also writes
// and reads it. Long polls, logs, the bodies of calls and the RPCs to other nodes use HTTP/2, whose pings tell a quiet
// node from a dead one. The delivery stream has a connection of its own; see package deliverconn.
//
// HTTP/1.1 cannot tell whether a node has read a request before it closed the connection. A write that crosses the
// shutdown of the leader therefore has an unknown outcome.
//
// # Even batches
//
// A client has two batches in flight. If the first took nearly all pending operations, the client, the nodes and the
// disks would work one after another instead of in parallel. A batch therefore takes at most an even share of the
// pending operations. That limit is never below 128, because smaller batches are slower.
//
// Each batch costs three disk syncs, however small it is. When a batch has finished, the next ones therefore wait for
// half as many operations as were outstanding then, up to 128. They wait at most as long as that batch took, and at
// most 10 ms. With three callers or fewer, nothing waits.
//
// The price is that operations beyond the share wait for the next batch, and that one batch waits in vain when the load
// drops. These alternatives were rejected:
//
//   - Making the leader wait for fuller log entries saves less CPU time, and lowers the rate.
//   - Three or four batches in flight gain nothing.
//   - Letting followers write in parallel with the leader gains nothing on a shared disk.
//
// # Encoding
//
// Batches are encoded with the protobuf library, like all messages, although it allocates several times for each
// operation. A hand-written codec for the two batch messages was faster, but made almost no difference to any benchmark
// of the queue. vtprotobuf generates code for all messages, although only two matter.
package queueclient
