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

// lead redirects a person on this machine from the public listener to the live page, and returns
// false for any other caller. The redirect grants no right: the internal listener judges each
// request itself.
func (a *API) lead(w http.ResponseWriter, r *http.Request, in *Request) bool {
	inside, ok := a.front.Internal().(*net.TCPAddr)
	if !ok || in.Caller.ViaProxy {
		return false
	}
	port := a.Published[inside.Port]
	there := a.Access.Caller(access.Request{Peer: in.Caller.Addr, Host: r.Host, Inside: true})
	switch {
	case in.Caller.Operator && in.Caller.Addr.IsLoopback():
		port = cmp.Or(port, inside.Port)
	case port == 0 || !typedLoopback(r) || !there.Operator:
		return false
	}
	host := function.HostName(r.Host)
	if host == "[::1]" && (a.Published[inside.Port] > 0 || inside.IP.To4() != nil) { // the page is on IPv4 alone
		host = "127.0.0.1"
	}
	w.Header().Set("Cache-Control", "no-store")
	address := "http://" + host + ":" + strconv.Itoa(port) + "/"
	http.Redirect(w, r, address, http.StatusTemporaryRedirect) //nolint:gosec // only names of this edge come so far
	return true
}

// typedLoopback reports whether the caller typed a loopback host name. Forwarded requests do not
// count, because proxies write such a name for any caller.
func typedLoopback(r *http.Request) bool {
	return slices.Contains([]string{"localhost", "127.0.0.1", "[::1]"}, function.HostName(r.Host)) &&
		r.Header.Get("X-Forwarded-For") == "" && r.Header.Get("Forwarded") == ""
}

// publicAddress is how people reach a function, as far as the edge knows it.
type publicAddress struct {
	Port int    `json:"Port,omitempty"` // of the functions, on people's machine
	Host string `json:"Host,omitempty"` // the function's own name
	TLS  bool   `json:"TLS,omitempty"`  // the port speaks https
}

func (a *API) publicAddress(f *replica.Function) publicAddress {
	address := publicAddress{Port: a.Published[a.PublicPort], TLS: a.PublicTLS}
	hosts := f.Spec().Hosts
	if i := slices.IndexFunc(hosts, func(host string) bool { return !strings.HasPrefix(host, "*") }); i >= 0 {
		address.Host = hosts[i]
	}
	return address
}
