// Package access is the edge's access policy.
//
// Rules.Identify finds out what a request's address grants, NewPrincipal adds its API keys, and Decide says whether
// that principal may perform an action on a resource. testdata/decisions.txt shows the result for every route.
//
// An internal caller may call private functions, and an operator may inspect and control the installation. Any web
// page can make a browser send requests from the browser's address, so requests from web pages get neither
// permission. The package does no I/O.
//
// # Addresses of replicas
//
// A replica or job run is internal from its first instruction until it has exited or its grace period is over. That
// includes init containers and preStop hooks, and its IPv4 and IPv6 addresses on every network that it shares with
// SlimFaas. It stays internal while it stops, even if its Deployment, Job or original container has been deleted. A pod
// that is orphaned with --cascade=orphan stays internal for 10 s.
//
// An address grants nothing once the platform reports the exit, or reports that another pod in a watched namespace has
// it. Nor does the address of a pod on the host's network, because other programs share it. Package addresswait holds
// the calls that a replica makes before the platform has reported its address.
//
// # Loopback
//
// On the internal port, only 127.0.0.1 and ::1 have permissions, because a mesh's sidecar connects from another
// loopback address, such as 127.0.0.6. A caller on loopback has none while it forwards another machine's request.
//
// Behind trusted proxies, the caller is the rightmost address in X-Forwarded-For that is not one of them. If that is a
// loopback address, it has no more permissions than the proxy's own address, and none if the request also names
// another machine.
//
// On the public port of a local stack, a function or job run is recognized by the process that holds the connection.
// The edge looks that up only when a request lacks a permission, and then once for each connection. Until then the
// function counts as external, also for the limits per caller and for what the status routes show. On Linux a lookup
// takes about a millisecond, and grows only with the processes and open files of the stack's own programs. On macOS it
// runs lsof, for at most a fifth of the edge's time. An untrusted function is never recognized in this way.
//
// # Browsers
//
// Sec-Fetch-Site and Origin show that a web page has made a request. A URL that the user has typed keeps the
// permissions of its address. Over plain HTTP to another machine, browsers do not reveal who made a request, so every
// client whose User-Agent starts with "Mozilla/" is external there. The exceptions are operators on the internal port,
// and the programs in EDGE_PROGRAM_USER_AGENTS. A browser that uses 0.0.0.0, [::] or an IPv4-mapped address is always
// external, because any page can reach the machine that way.
//
// A trusted replica may relay a browser's request to a private backend. That works only on the backend's port or routed
// Service, and only from a pod or container with an address of its own. A local process calls from loopback, so its
// call is external if it passes on a browser's headers.
//
// # Host names
//
// With DNS rebinding, a web page can point its own host name at any address. Callers on this machine or in the
// configured networks therefore have their permissions only if they address the edge by one of these names:
//
//   - an IP address, localhost, or a name without dots;
//   - a cluster name, such as slimfaas.slimfaas-system.svc.cluster.local, which for browsers and for callers on
//     127.0.0.1 must end in .local;
//   - NAME.NAMESPACE of a routed Service, on that Service's port, if the client is not a browser;
//   - a name in EDGE_OWN_HOSTS.
package access
