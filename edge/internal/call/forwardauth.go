package call

import "net/http"

// isForwardAuth reports whether a proxy asks the function if it may admit a visitor. Such a proxy passes on the
// visitor's headers and takes any 2xx status for a yes, so the edge must not give one in the function's place.
//
// The header is read from every caller, because it only takes something away.
func isForwardAuth(r *http.Request) bool { return r.Header["X-Forwarded-Method"] != nil }

// mayRespondAsync reports whether the edge may apply Prefer: respond-async. It must not for GET and HEAD, because nginx
// asks a login service with a GET that nothing marks as forward auth.
func mayRespondAsync(r *http.Request) bool {
	return r.Method != http.MethodGet && r.Method != http.MethodHead && !isForwardAuth(r)
}
