package httpapi

import (
	"net/http"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/header"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
)

// describePort adds the function's port, if the request arrived on one, to what the access rules know. It reports
// whether the peer is a replica whose forwarding headers are expected there.
func (a *API) describePort(request *access.Request, portConn *PortConn) (isFromRelay bool) {
	if portConn == nil {
		return false
	}
	request.OnPort = true
	f, ok := a.Functions.Get(portConn.Function)
	if !ok {
		return false
	}
	if port := f.Port(portConn.Number); port != nil {
		request.ServiceHost = port.ServiceHost
	}
	return f.TrustsRelay(request.PeerAddr)
}

// noteRelay sets info.IsFromRelay for a call on a port of f.
func noteRelay(r *http.Request, info *RequestInfo, f *replica.Function) {
	info.IsFromRelay = info.Caller.MayFor(access.Relay, f)
	if info.IsFromRelay {
		info.Caller.MarkIfRelaying(hasProxyMarks(r)) // so that its users share no NTLM login
	}
}

// hasProxyMarks reports whether a request looks as if a proxy sent it. Unless it is configured to, nginx adds no
// header, but most of its versions use HTTP/1.0.
func hasProxyMarks(r *http.Request) bool {
	for name := range r.Header {
		if name == "Via" || header.IsForwardingHeader(name) {
			return true
		}
	}
	return !r.ProtoAtLeast(1, 1)
}
