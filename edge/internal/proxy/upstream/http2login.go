package upstream

import (
	"context"
	"net/http"
)

// roundTripAlone sends a gRPC call whose credentials may log in the connection (see header.IsConnectionLogin). The
// call gets a connection of its own, which is closed when the request's context ends.
func (p *Pool) roundTripAlone(request *http.Request) (*http.Response, error) {
	conn, err := p.http2.NewClientConn(request.Context(), "http", request.URL.Host)
	if err != nil {
		if request.Body != nil {
			_ = request.Body.Close() // as RoundTrip would
		}
		return nil, err
	}
	context.AfterFunc(request.Context(), func() { _ = conn.Close() })
	return conn.RoundTrip(request)
}
