package synccall

import (
	"net/http"
	"slices"

	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/function"
)

// isForwardAuth reports whether a proxy asks the function if it may admit a visitor. Such a proxy passes on the
// visitor's headers and takes any 2xx status for a yes, so the edge must not give one in the function's place.
//
// The header is read from every caller, because it only takes something away.
func isForwardAuth(r *http.Request) bool { return r.Header["X-Forwarded-Method"] != nil }

// isVisitorsOwnRequest reports whether the headers of forward auth describe r itself, because the proxy sets them on
// every request, as SWAG does. A login check describes a request for another function, so f must have the host name to
// itself.
func isVisitorsOwnRequest(r *http.Request, f *replica.Function) bool {
	isOtherHost := func(host string) bool { return function.NormalizeHost(host) != function.NormalizeHost(r.Host) }
	return slices.Equal(r.Header["X-Forwarded-Method"], []string{r.Method}) &&
		slices.Equal(r.Header["X-Forwarded-Uri"], []string{r.RequestURI}) &&
		!slices.ContainsFunc(r.Header["X-Forwarded-Host"], isOtherHost) &&
		f.IsAloneUnderHost(r.Host)
}

// mayRespondAsync reports whether the edge may apply Prefer: respond-async. It must not for GET and HEAD, because nginx
// asks a login service with a GET that nothing marks as forward auth.
func mayRespondAsync(r *http.Request) bool {
	return r.Method != http.MethodGet && r.Method != http.MethodHead && !isForwardAuth(r)
}
