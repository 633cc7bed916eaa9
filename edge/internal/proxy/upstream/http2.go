package upstream

import "net/http"

// newHTTP2 makes connections that speak HTTP/2 from the first byte on (h2c), to functions that are called with gRPC. Nobody asks by PING
// whether a silent function lives: gRPC servers take more than one each five minutes for misuse, and end the connection with every call on
// it. The keep-alive of TCP finds a machine that is gone.
func newHTTP2(o Options) *http.Transport {
	var protocols http.Protocols
	protocols.SetUnencryptedHTTP2(true)
	return &http.Transport{
		DialContext:            dial,
		Protocols:              &protocols,
		DisableCompression:     true,
		IdleConnTimeout:        o.IdleTimeout,
		MaxResponseHeaderBytes: int64(o.MaxHeader),
	}
}

// GRPC implements Carrier.
func (p *Pool) GRPC(request *http.Request) (*http.Response, error) {
	return p.http2.RoundTrip(request) //nolint:wrapcheck // a carrier's error is that of the call
}
