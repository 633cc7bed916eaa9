// Package supervisor runs a local stack: the components of SlimFaas and the user's functions, jobs and
// processes, all on one machine. The components are the edge (the proxy), the queue (which stores async
// calls) and the scaler (which decides on replica counts). The supervisor locks the state directory, kills
// what an earlier run left behind, starts and restarts every process, and stops them in order. It also serves
// the agent API, through which the scalers start replicas and job runs.
//
// A stack either runs one manifest, or accepts clients. A client is a `slimfaas up` command that adds a
// project directory to the stack for as long as it stays connected.
//
// This package only connects the others: components runs the three programs, replicas the functions, jobs the job runs
// and helpers the processes. projects serves the clients, and shutdown stops everything in order.
//
// # One owner of all processes
//
// A scaler that owned the functions' processes would orphan them when it died. The supervisor therefore owns every
// process, and scalers send it requests over a Unix socket. Each child is started from a locked thread, because its
// parent-death signal is tied to the thread. PIDs and start times are written to disk, so that the next start can kill
// leftovers. On macOS, these run until then.
//
// The process that SlimFaas starts is often a wrapper, such as `sh -c`, npm or `go run`, that exits before its
// children, so a shutdown waits for the whole process tree. A server's children get SIGTERM only after it has exited,
// because servers such as PostgreSQL must stop their own children in order. The price is that a wake during a slow
// shutdown has to wait for it.
//
// # One stack for all projects
//
// A stack for each project directory would slow down each start, and need a different port each time. A shared stack
// that belonged to one terminal would die with that terminal. So the first `slimfaas up` starts a supervisor in the
// background. Each `up` holds a request to POST /v1/join open on a Unix socket, and the project's functions exist for
// as long as that request does. Ctrl-C, a closed terminal and `kill -9` therefore have the same effect.
//
// Clients restart a supervisor that has died. Both sides ignore unknown JSON fields, so different releases work
// together. A function name stays with its directory, because async calls are queued by name. The price is that
// only the first `up` supplies the settings.
//
// # A port for each function
//
// Many clients cannot resolve NAME.localhost, and a path prefix breaks many applications. The supervisor therefore adds
// an HTTP port to each function's SlimFaas/Listen, so the scaler and the edge need no special case. It starts the
// search at a hash of the function's name, which keeps separate stacks apart, and remembers the result. The price is a
// listener for each application, and that an application with a fixed port cannot keep that number for its clients.
//
// The edge, the functions and every other program share one address, so a replica port in SlimFaas/Listen could lead to
// any of them. Only the supervisor knows which process owns a socket, so it withholds a replica's address until every
// replica port is a socket of that replica. It checks that once per probe period, so a port that a running replica
// closes and another program takes can receive connections until the next check.
//
// A database opens its port before it is ready, while a TCP connection cannot be replayed, so a function can have a
// health.command. That is a field of the local manifest and not of the Health type that annotations set, so that
// whoever may write an annotation cannot make SlimFaas run a program. It starts a process for every check, so a ready
// replica gets it only every 30 seconds.
package supervisor
