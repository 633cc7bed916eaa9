package httpapi

import (
	"net/http"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/shared/serve"
)

// callerIdentity is the result of applying the access rules to a request's caller and host name.
type callerIdentity struct {
	host       string
	isEdgeHost bool // host names the edge itself, so no function can own it
	caller     access.Caller
}

// identifyCaller determines who the caller is and which host name the caller used. For most requests both
// depend only on the connection and Host, so the result is cached for the connection's next
// request.
func (a *API) identifyCaller(r *http.Request, in *Request) *callerIdentity {
	forwarded, site, origin := r.Header["X-Forwarded-For"], r.Header["Sec-Fetch-Site"], r.Header["Origin"]
	request := access.Request{
		ForwardedFor: forwarded, Host: r.Host, FetchSite: firstValue(site), Origin: firstValue(origin),
		UserAgent: firstValue(r.Header["User-Agent"]), OnInternalListener: in.OnInternalListener,
	}
	if a.ProgramAgents.Match(request.UserAgent) {
		request.UserAgent = ""
	}
	cacheable := len(forwarded)+len(site)+len(origin) == 0 && !access.IsUnattributedBrowser(request)
	rules := a.Access
	if in.exception.host != "" { // valid for this request's route only, so it must not be cached
		rules.OwnHosts, cacheable = []string{in.exception.host}, false
	}
	memo := serve.ConnCache(r)
	if cacheable && memo != nil {
		if last, ok := memo.Load().(*callerIdentity); ok && last.host == r.Host {
			return last
		}
	}
	request.Peer = access.ParsePeer(r.RemoteAddr)
	identity := &callerIdentity{host: r.Host, isEdgeHost: rules.IsEdgeHost(r.Host), caller: rules.Identify(request)}
	a.proxyWarner.checkRequest(r, &identity.caller)
	if cacheable && memo != nil {
		memo.Store(identity)
	}
	return identity
}

func firstValue(values []string) string {
	if len(values) == 0 {
		return ""
	}
	return values[0]
}
