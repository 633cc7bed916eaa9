package statusapi

import (
	"cmp"
	"net"
	"net/http"
	"slices"
	"strconv"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/shared/function"
)

// redirectToDashboard redirects a browser on this machine from the public port to the dashboard. For any
// other caller it writes nothing and returns false. The redirect grants no permission, because the internal
// listener authorizes each request itself.
func (h *Home) redirectToDashboard(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) bool {
	internalAddr, ok := h.Dashboard.Server.Addr().(*net.TCPAddr)
	if !ok || info.Caller.ViaTrustedProxy {
		return false
	}
	dashboardPort := h.PublishedPorts[internalAddr.Port]
	onInternalPort := access.Principal{Caller: h.api.AccessRules.Identify(access.Request{
		PeerAddr:       info.Caller.Addr,
		Host:           r.Host,
		OnInternalPort: true,
	})}
	switch {
	case info.Caller.May(access.SeeInternalPort):
		dashboardPort = cmp.Or(dashboardPort, internalAddr.Port)
	case dashboardPort == 0 || !usesLoopbackHost(r) || !onInternalPort.May(access.Operate):
		return false
	}
	host := function.NormalizeHost(r.Host)
	if host == "[::1]" && (h.PublishedPorts[internalAddr.Port] > 0 || internalAddr.IP.To4() != nil) {
		// The dashboard's port is published or bound only for IPv4.
		host = "127.0.0.1"
	}
	w.Header().Set("Cache-Control", "no-store")
	address := "http://" + host + ":" + strconv.Itoa(dashboardPort) + "/"
	http.Redirect(w, r, address, http.StatusTemporaryRedirect) //nolint:gosec // the host is one of this edge's own names
	return true
}

// usesLoopbackHost reports whether the request is addressed to a loopback host name. Forwarded requests do
// not count, because proxies may send such a name on behalf of any caller.
func usesLoopbackHost(r *http.Request) bool {
	return slices.Contains([]string{"localhost", "127.0.0.1", "[::1]"}, function.NormalizeHost(r.Host)) &&
		r.Header.Get("X-Forwarded-For") == "" && r.Header.Get("Forwarded") == ""
}
