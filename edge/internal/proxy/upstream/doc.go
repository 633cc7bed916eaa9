// Package upstream owns the connections to functions. Sync calls, async calls and events all reach a replica
// through a Transport, and each request with its response is an Exchange. Pool is the Transport for replicas
// that listen on a network address.
//
// Pool has its own HTTP/1.1 client, in which the goroutine that serves the caller also does the upstream I/O.
// http.Transport needs two more goroutines and a dozen channel operations, which are a large part of the cost of a
// proxied call. Only HTTP/2, for gRPC and for functions that declare h2c, uses net/http.
//
// The standard httputil.ReverseProxy has the same cost, rewrites some paths, and has to guess whether a request was
// sent. Here, http.ReadResponse parses only the unusual response headers. The price is that we maintain an HTTP/1.1
// client, and undo a few changes that net/http makes to headers. Setting fewer read deadlines and visiting the poller
// only once saves nothing.
//
// # Reusing connections
//
// Idle connections are kept for 1.5 s, which is shorter than servers keep theirs, and are checked before use. Without
// that check, calls fail if their function closes the connection right after responding. For an hour after a server has
// closed a used connection as a request arrived, each request that is unsafe to repeat gets a new connection.
//
// The pool never takes back a connection that has carried NTLM or Negotiate credentials, because these log in the
// connection. The check is where the request is encoded, so it covers every kind of call. A sync call binds such a
// connection to its caller's instead, since closing it at once would break the handshake. That caller then stays out of
// the event loop.
//
// Nor does the pool reuse a connection whose request body may be unread (see [BodyExchange]), because a completed
// write does not show that the server has read it. After a 2xx it keeps that connection as spent, until it expires or
// the next request would take it, because Node.js drops what it has received of a body when its caller disconnects.
// Closing all of these normally would use up the local ports at 470 a second, and some servers log every reset. So
// after a burst of 1,000, only those beyond 100 a second are reset.
//
// # HTTP/2
//
// HTTP/2 connections have a pool of our own, because http.Transport hides why a call failed and repeats some calls that
// may have run. A connection carries the calls of one client connection at a time, since one unread request can use up
// the window that the replica grants to the whole connection. An Exchange shares its connection with no other call.
//
// A gRPC call's body is read only after the replica's SETTINGS frame has arrived. That first read ends the default
// timeouts, so a gRPC content type lifts no limit for a function that does not speak HTTP/2. A GOAWAY is recognized by
// the text of Go's error, which a test checks.
//
// # Connections that are closed
//
// A connection is closed instead of being reused in these cases:
//
//   - A request with a body got a status of 300 or above, so the server may have left the body unread.
//   - A request had a body over 64 KiB. Node.js stops reading from a connection whose handler has left such a body
//     unfinished.
//   - A request with a body went to Python's http.server, as its Server header shows. It takes an unread body for the
//     next request.
//   - The response was complete before the request's body.
//   - The server sent surplus bytes, such as more than its Content-Length or a body after HEAD.
//
// Another server that ignores a smaller body and responds with 2xx cannot be detected, and neither can a surplus that
// arrives after the connection has been reused.
package upstream
