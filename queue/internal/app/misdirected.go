package app

import (
	"net/http"
	"slices"
)

// closeIfMisdirected serves each request, but ends its connection if the client has dialed another member's address.
// That happens while DNS lags behind a restart. The client pools the connection under that address, and under steady
// traffic it would never look up the name again.
func (a *App) closeIfMisdirected(next http.Handler) http.Handler {
	configuredPeers := a.config.peerAddresses(func(m Member) string { return m.APIAddress })
	self := a.config.Members[slices.IndexFunc(a.config.Members, func(m Member) bool { return m.Name == a.config.Name })]
	isPeer := func(address string) bool {
		return slices.Contains(configuredPeers, address) || slices.Contains(a.peerAPIAddresses(), address)
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Host != self.APIAddress && isPeer(r.Host) {
			w.Header().Set("Connection", "close") // with HTTP/2, a GOAWAY that lets open requests finish
		}
		next.ServeHTTP(w, r)
	})
}
