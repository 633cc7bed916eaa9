// Package eventloop serves sync calls to running functions on epoll loops, without a goroutine per connection.
// The first loop accepts the listener's connections. The HTTP server also detaches a connection and passes it
// here after a call that a loop could have served.
//
// A loop only does socket I/O. It shares all routing, access checks and header logic with the goroutine path (the
// ordinary handler, with one goroutine per connection) through package httpapi, package synccall and proxy.CallCodec.
// Anything unusual or blocking is handed off to a goroutine, up to the moment when the response header is relayed.
//
// An upload is a request that exceeds httpserver.MaxFastPathRequestBytes. It is admitted by its header, and its body is
// streamed. The loop only peeks at the body, and removes from the caller's socket what the replica's socket has taken.
// So it holds none of it, and net/http can take over at any byte.
//
// A connection returns to a loop at increasing intervals after two short stays. A request that the function already has
// is not authorized again after a hand-off. A response that has begun stays in its loop, also during a shutdown. Its
// chunks are decoded and framed again, so a replica's framing never reaches the caller, and what one read returns is
// sent in one write.
//
// Both paths share one pool of idle connections, or the loop's idle connection would block a server that handles one
// connection at a time. A busy loop shares its connections with another, because a single loop would leave part of two
// CPUs unused. With up to two CPUs that raises GOMAXPROCS, unless the variable is set, and Go then adapts to a changed
// CPU limit only after a restart.
//
// FuzzFastPathMatchesNetHTTP, FuzzLargeRequestsMatchNetHTTP, FuzzUploadsMatchNetHTTP and FuzzOneValueChanges compare
// the loop with net/http for requests, and FuzzRelayMatchesNetHTTP and FuzzChunkDecoder for responses.
//
// # Design
//
// With one goroutine per connection, even a proxy without any rules is slower than nginx, because of thread switches
// and reads that find no data. The loops run on Linux, for a public port without TLS, unless EDGE_EVENT_LOOP=false.
// A loop serves a sync call if the request is simple enough for the fast path apart from its size, a replica is ready,
// and the response header arrives promptly. A hand-off includes the bytes that were already read.
//
// A request of more than 4 KiB borrows a buffer until its response begins, so idle connections and long responses hold
// none. An upload passes to net/http, which applies its usual rules, after 500 ms, an early response or a disconnect.
//
// Each rule is implemented once: the loop calls the same functions as the ordinary handler for every request, with a
// cancelled context so that none of them blocks.
//
// The price is a third way of serving requests to maintain, and that a busy loop hides waits of up to 5 ms from Go's
// scheduler. A connection whose first request the loop cannot serve costs a few more system calls, and a long stream
// cannot move to another loop. These alternatives were rejected:
//
//   - A list of the headers that the rules read would let the loop skip more work, but an omission from that list would
//     bypass access control.
//   - A cache of repeated requests helps only byte-identical ones, which benchmarks send and applications do not.
//   - gnet and netpoll cannot hand a connection and its buffered bytes to net/http.
//   - Container runtimes forbid io_uring.
package eventloop
