package upstream

import (
	"context"
	"net"
	"net/http"

	"github.com/slimfaas/slimfaas/edge/internal/limit/stall"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/header"
)

const (
	// maxStreamsPerConn limits the gRPC calls on one connection to a replica. Further calls get another connection.
	// net/http applies the same number to a server that announces no limit.
	maxStreamsPerConn = 1000
	// connWindow is the flow-control window of a connection to a replica. It exceeds the windows of all its streams
	// together, so a response that nobody reads never blocks another.
	connWindow = (maxStreamsPerConn + 1) * stall.ResponseWindow
	// maxFrameBytes is the size of the largest HTTP/2 frame in either direction. It is the protocol's default.
	maxFrameBytes = 16 << 10
)

// newHTTP2Transport returns the cleartext HTTP/2 (h2c) transport for gRPC calls. It sends no PINGs, because
// gRPC servers treat more than one in five minutes as abuse and close the connection with all its calls. TCP
// keep-alive detects dead hosts instead.
func newHTTP2Transport(o Options) *http.Transport {
	var protocols http.Protocols
	protocols.SetUnencryptedHTTP2(true)
	return &http.Transport{
		DialContext:            dialHTTP2,
		Protocols:              &protocols,
		DisableCompression:     true,
		IdleConnTimeout:        o.IdleTimeout,
		MaxResponseHeaderBytes: int64(o.MaxHeaderBytes),
		HTTP2: &http.HTTP2Config{
			MaxReceiveBufferPerStream: stall.ResponseWindow, MaxReceiveBufferPerConnection: connWindow,
			MaxReadFrameSize: maxFrameBytes,
		},
	}
}

func dialHTTP2(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := dial(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return &cappedSettingsConn{Conn: conn}, nil
}

// RoundTripGRPC implements Transport.
func (p *Pool) RoundTripGRPC(request *http.Request) (*http.Response, error) {
	roundTrip := p.http2.RoundTrip
	if header.HasConnectionLogin(request.Header) {
		roundTrip = p.roundTripAlone
	}
	resp, err := roundTrip(request)
	if err != nil {
		return nil, err
	}
	return stall.WatchResponse(request.Context(), resp), nil
}
