package upstream

import (
	"net/http"

	"github.com/slimfaas/slimfaas/edge/internal/proxy/header"
)

// newHTTP2Transport returns the cleartext HTTP/2 (h2c) transport for gRPC calls. It sends no PINGs, because
// gRPC servers treat more than one in five minutes as abuse and close the connection with all its calls. TCP
// keep-alive detects dead hosts instead.
func newHTTP2Transport(o Options) *http.Transport {
	var protocols http.Protocols
	protocols.SetUnencryptedHTTP2(true)
	return &http.Transport{
		DialContext:            dial,
		Protocols:              &protocols,
		DisableCompression:     true,
		IdleConnTimeout:        o.IdleTimeout,
		MaxResponseHeaderBytes: int64(o.MaxHeaderBytes),
	}
}

// RoundTripGRPC implements Transport.
func (p *Pool) RoundTripGRPC(request *http.Request) (*http.Response, error) {
	if header.HasConnectionLogin(request.Header) {
		return p.roundTripAlone(request)
	}
	return p.http2.RoundTrip(request)
}
