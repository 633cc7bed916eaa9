package httpapi

import (
	"net/http"
	"net/netip"
	"strings"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/projects"
	"github.com/slimfaas/slimfaas/shared/httpserver"
)

// callerIdentity is the result of applying the access rules to a request's caller and host name.
type callerIdentity struct {
	inputs     identityInputs
	isEdgeHost bool // the Host header names the edge itself, so it never routes to a function
	// mayBePublicHost is set if the Host header may only look like a name of the edge.
	mayBePublicHost bool
	caller          access.Caller
}

// identityInputs holds all that the access rules learn of a request without forwarding headers, apart from its
// connection.
type identityInputs struct{ host, fetchSite, origin, userAgent string }

// identifyCaller determines who the caller is and which host name the caller used. The inputs rarely change
// between a client's requests, so the result is cached for the connection's next request.
func (a *API) identifyCaller(r *http.Request, info *RequestInfo) *callerIdentity {
	forwardedFor, fetchSite, origin := r.Header["X-Forwarded-For"], r.Header["Sec-Fetch-Site"], r.Header["Origin"]
	request := access.Request{
		ForwardedFor:   forwardedFor,
		RealIP:         r.Header["X-Real-Ip"],
		HasForwarded:   r.Header["Forwarded"] != nil,
		Host:           r.Host,
		FetchSite:      firstValue(fetchSite),
		Origin:         firstValue(origin),
		UserAgent:      firstValue(r.Header["User-Agent"]),
		OnInternalPort: info.OnInternalPort,
		OnStackPort:    info.ProjectPort.AdmitsAsInternal(),
	}
	if a.NonBrowserAgents.Match(request.UserAgent) {
		request.UserAgent = ""
	}
	inputs := identityInputs{request.Host, request.FetchSite, request.Origin, request.UserAgent}
	rules := a.AccessRules
	request.HasForwardingHeaders = rules.NamedProxies != nil && findForwardingHeader(r) != ""
	namesClient := len(forwardedFor) > 0 || len(request.RealIP) > 0 || request.HasForwarded
	isCacheable := !namesClient && !request.HasForwardingHeaders
	if info.strictOriginsExemption.host != "" { // annotations allow this host name for this route only, so do not cache
		rules.EdgeHostNames = []string{info.strictOriginsExemption.host}
		isCacheable = false
	}
	connCache := httpserver.ConnCache(r)
	if isCacheable && connCache != nil {
		cached, ok := connCache.Load().(*callerIdentity)
		if ok && cached.inputs == inputs && rules.IsCurrent(&cached.caller) {
			return cached
		}
	}
	if isCacheable && connCache != nil {
		// On the fast path these are parts of one string, so the cache would keep the whole header in memory.
		request.Host = strings.Clone(request.Host)
		request.FetchSite = strings.Clone(request.FetchSite)
		request.Origin = strings.Clone(request.Origin)
		request.UserAgent = strings.Clone(request.UserAgent)
		inputs = identityInputs{request.Host, request.FetchSite, request.Origin, request.UserAgent}
	}
	request.PeerAddr = access.ParsePeer(r.RemoteAddr)
	if _, isAlias := httpserver.ConnTag(r).(projects.IPv6Alias); isAlias {
		request.PeerAddr = netip.AddrFrom4([4]byte{127, 0, 0, 1})
	}
	isFromRelay := a.describePort(&request, info.portConn)
	identity := &callerIdentity{inputs: inputs, isEdgeHost: rules.IsEdgeHost(r.Host), caller: rules.Identify(request)}
	identity.mayBePublicHost = identity.isEdgeHost && mayBePublicHost(r.Host)
	if !isFromRelay {
		a.proxyWarner.warnIfForwardedByUntrusted(r, &identity.caller)
	}
	if isCacheable && connCache != nil {
		connCache.Store(identity)
	}
	return identity
}

// authenticate removes the API keys from a request, and returns its principal.
func (a *API) authenticate(r *http.Request, caller access.Caller) access.Principal {
	var keys access.Keys
	keys.Holder, _ = a.CallerKeys.AuthenticateAndStripKey(r.Header)
	_, keys.IsOperator = a.OperatorKeys.AuthenticateAndStripKey(r.Header)
	return access.NewPrincipal(caller, keys, access.Settings{
		HasKeys:                a.CallerKeys != nil,
		PublicData:             a.PublicData,
		PublicStreams:          a.PublicStreams,
		OpenWorkers:            a.OpenWorkers,
		OperatorRoutesOnPublic: a.OperatorRoutesOnPublic,
	}, a.Functions)
}

func firstValue(values []string) string {
	if len(values) == 0 {
		return ""
	}
	return values[0]
}
