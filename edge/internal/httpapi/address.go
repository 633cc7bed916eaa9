package httpapi

import (
	"cmp"
	"net"
	"net/http"
	"slices"
	"strconv"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/dashboard"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/function"
)

// redirectToDashboard redirects a browser on this machine from the public listener to the dashboard. For any
// other caller it writes nothing and returns false. The redirect grants no permission, because the internal
// listener authorizes each request itself.
func (a *API) redirectToDashboard(w http.ResponseWriter, r *http.Request, info *RequestInfo) bool {
	internalAddr, ok := a.dashboard.InternalAddr().(*net.TCPAddr)
	if !ok || info.Caller.ViaTrustedProxy {
		return false
	}
	dashboardPort := a.PublishedPorts[internalAddr.Port]
	onInternalListener := access.Principal{Caller: a.AccessRules.Identify(access.Request{
		PeerAddr: info.Caller.Addr, Host: r.Host, OnInternalListener: true,
	})}
	switch {
	case info.Caller.May(access.SeeInternalPort):
		dashboardPort = cmp.Or(dashboardPort, internalAddr.Port)
	case dashboardPort == 0 || !usesLoopbackHost(r) || !onInternalListener.May(access.Operate):
		return false
	}
	host := function.NormalizeHost(r.Host)
	if host == "[::1]" && (a.PublishedPorts[internalAddr.Port] > 0 || internalAddr.IP.To4() != nil) {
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

// publicAddress is the address at which users reach a function, as far as the edge knows.
type publicAddress struct {
	Port int    `json:"Port,omitempty"` // the public listener's port as seen from outside its container
	Host string `json:"Host,omitempty"` // from the annotation SlimFaas/Host
	TLS  bool   `json:"TLS,omitempty"`  // the port serves HTTPS
}

func (a *API) publicAddressOf(f *replica.Function) publicAddress {
	return publicAddress{Port: a.PublishedPorts[a.PublicPort], Host: dashboard.HostOf(f), TLS: a.PublicTLS}
}
