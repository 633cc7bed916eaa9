// Package httpserver runs an http.Server with SlimFaas's limits, and shuts it down without losing a request.
//
// A new connection may be silent for 60 s, and a request header must arrive within 5 s of its first byte. By
// default it may have 16 KiB, and idle connections stay open for 60 s. The total time to write a response is not
// limited, because responses may stream for hours. The server speaks HTTP/1.1 and HTTP/2, the latter also without
// TLS (by prior knowledge).
//
// With Options.Plain, the server has a fast path that serves simple HTTP/1.1 requests (see package http1)
// without net/http's server. A fast path connection can also be detached: removed from Go's network poller
// and served by an EventLoop.
//
// # The fast path
//
// The server of net/http would take most of the edge's own CPU time. Public connections therefore start on the fast
// path, which calls the same handler. A request is simple if it is unambiguous HTTP/1 with a common method, has a known
// length of at most 16 KiB including its header, and asks for no upgrade or 100 Continue.
//
// A request that exceeds its connection's buffer is assembled in one from a pool. Its handler gets a copy of the body,
// so that no handler can see a buffer that another connection uses.
//
// Any other request moves the connection to net/http. The second simple request in a row brings it back through Hijack,
// which is the only way to learn what net/http has read ahead. FuzzFastPathMatchesNetHTTP compares the two servers, and
// EDGE_FAST_LANE=false disables the fast path.
//
// With TLS, the fast path runs on top of crypto/tls, and its connections never move to the event loop. After a call
// that the loop could have served, the connection reuses the memory of the request and of the response header, as the
// loop does. The fast path performs the handshake, and passes HTTP/2 connections to net/http. Below TLS, batchingConn
// combines the records of one write, and over HTTP/2 those of the writes that are ready at the same time.
//
// The price is a second server to maintain. It can go when Go's is as fast, and must go if fuzzing finds a difference
// that cannot be fixed. These alternatives were rejected:
//
//   - Profile-guided optimization gains nothing, and makes the first build much longer.
//   - Calling runtime.Gosched before reading slows a single caller down.
//   - A read deadline for each request would duplicate the sweep that runs every 50 ms.
package httpserver
