package httpapi

import (
	"cmp"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/function"
)

// redirectToDashboard redirects a browser on this machine from the public listener to the dashboard, and
// returns false for any other caller. The redirect grants no permission, because the internal listener
// authorizes each request itself.
func (a *API) redirectToDashboard(w http.ResponseWriter, r *http.Request, in *Request) bool {
	internalAddr, ok := a.dashboard.InternalAddr().(*net.TCPAddr)
	if !ok || in.Caller.ViaProxy {
		return false
	}
	port := a.Published[internalAddr.Port]
	internalCaller := a.Access.Identify(access.Request{Peer: in.Caller.Addr, Host: r.Host, OnInternalListener: true})
	switch {
	case in.Caller.Operator && in.Caller.Addr.IsLoopback():
		port = cmp.Or(port, internalAddr.Port)
	case port == 0 || !usesLoopbackHost(r) || !internalCaller.Operator:
		return false
	}
	host := function.HostName(r.Host)
	if host == "[::1]" && (a.Published[internalAddr.Port] > 0 || internalAddr.IP.To4() != nil) {
		// the dashboard is IPv4-only
		host = "127.0.0.1"
	}
	w.Header().Set("Cache-Control", "no-store")
	address := "http://" + host + ":" + strconv.Itoa(port) + "/"
	http.Redirect(w, r, address, http.StatusTemporaryRedirect) //nolint:gosec // the host is one of this edge's own names
	return true
}

// usesLoopbackHost reports whether the request is addressed to a loopback host name. Forwarded requests do
// not count, because proxies may send such a name on behalf of any caller.
func usesLoopbackHost(r *http.Request) bool {
	return slices.Contains([]string{"localhost", "127.0.0.1", "[::1]"}, function.HostName(r.Host)) &&
		r.Header.Get("X-Forwarded-For") == "" && r.Header.Get("Forwarded") == ""
}

// publicAddress is the address at which users reach a function, as far as the edge knows.
type publicAddress struct {
	Port int    `json:"Port,omitempty"` // the published port of the public listener
	Host string `json:"Host,omitempty"` // the function's own host name
	TLS  bool   `json:"TLS,omitempty"`  // the port serves HTTPS
}

func (a *API) publicAddress(f *replica.Function) publicAddress {
	address := publicAddress{Port: a.Published[a.PublicPort], TLS: a.PublicTLS}
	hosts := f.Spec().Hosts
	if i := slices.IndexFunc(hosts, func(host string) bool { return !strings.HasPrefix(host, "*") }); i >= 0 {
		address.Host = hosts[i]
	}
	return address
}
