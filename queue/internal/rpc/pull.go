package rpc

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"iter"
	"net"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/wireconnect"
)

const (
	pullDialTimeout  = 500 * time.Millisecond
	pullPingInterval = time.Second      // idle time before a ping, and the timeout of that ping
	pullIdleTimeout  = 10 * time.Second // closes an unused connection, whose pings would cost CPU at both ends
)

// Puller is this node's client for other programs. It fetches the function table from the leading scaler or,
// failing that, from another queue node. It also relays logs and queries peers.
type Puller struct {
	client *http.Client
	token  string
	scheme string // http:// or https://
	// leaderAddress returns the host:port of the leading scaler's API, or "" if none is known.
	leaderAddress func() string
	peerAddresses func() []string // current host:port of the other nodes' APIs
	nextPeerIndex int             // index of the peer to try next
	failedSource  string          // the source of the last Pull, if that failed
}

// NewPuller returns a Puller that authenticates with token. If tlsConfig is nil, it does not use TLS.
func NewPuller(
	token string, tlsConfig *tls.Config, leaderAddress func() string, peerAddresses func() []string,
) *Puller {
	var protocols http.Protocols
	protocols.SetHTTP2(tlsConfig != nil)
	protocols.SetUnencryptedHTTP2(tlsConfig == nil)
	scheme := "http://"
	if tlsConfig != nil {
		scheme = "https://"
	}
	transport := &http.Transport{
		Protocols:   &protocols,
		DialContext: (&net.Dialer{Timeout: pullDialTimeout}).DialContext,
		// Cloned because the transport adds HTTP/2 settings to it.
		TLSClientConfig:     tlsConfig.Clone(),
		TLSHandshakeTimeout: pullDialTimeout + pullPingInterval,
		IdleConnTimeout:     pullIdleTimeout,
		HTTP2:               &http.HTTP2Config{SendPingTimeout: pullPingInterval, PingTimeout: pullPingInterval},
	}
	return &Puller{
		client: &http.Client{Transport: transport}, token: token, scheme: scheme, leaderAddress: leaderAddress,
		peerAddresses: peerAddresses,
	}
}

// Close closes idle connections.
func (p *Puller) Close() { p.client.CloseIdleConnections() }

// Pull yields the pages of the function table from one source. After a failure, the next call tries another
// source.
func (p *Puller) Pull(ctx context.Context, sinceVersion *wire.Version) iter.Seq2[*wire.PullResponse, error] {
	return func(yield func(*wire.PullResponse, error) bool) {
		source := p.leaderAddress()
		if source == "" || source == p.failedSource {
			if peers := p.peerAddresses(); len(peers) > 0 {
				source = peers[p.nextPeerIndex%len(peers)]
				p.nextPeerIndex++
			}
		}
		p.failedSource = ""
		if source == "" {
			yield(nil, errors.New("no scaler leads, as far as this node knows"))
			return
		}
		if err := p.pullFrom(ctx, source, sinceVersion, yield); err != nil {
			p.failedSource = source
			yield(nil, fmt.Errorf("pulling from %s: %w", source, err))
		}
	}
}

// pullFrom passes the pages from source to yield until yield returns false.
func (p *Puller) pullFrom(
	ctx context.Context, source string, sinceVersion *wire.Version, yield func(*wire.PullResponse, error) bool,
) error {
	request := connect.NewRequest(&wire.PullRequest{Since: sinceVersion})
	request.Header().Set("Authorization", "Bearer "+p.token)
	stream, err := wireconnect.NewTableServiceClient(p.client, p.scheme+source).Pull(ctx, request)
	if err != nil {
		return err
	}
	defer func() { _ = stream.Close() }() // fully read or abandoned
	for stream.Receive() {
		if !yield(stream.Msg(), nil) {
			return nil
		}
	}
	return stream.Err()
}

// Read streams a log from the leading scaler to send.
func (p *Puller) Read(
	ctx context.Context, logRequest *wire.ReadLogRequest, send func(*wire.ReadLogResponse) error,
) error {
	source := p.leaderAddress()
	if source == "" {
		return connect.NewError(connect.CodeUnavailable, errors.New("no scaler leads, as far as this node knows"))
	}
	request := connect.NewRequest(logRequest)
	request.Header().Set("Authorization", "Bearer "+p.token)
	stream, err := wireconnect.NewLogServiceClient(p.client, p.scheme+source).Read(ctx, request)
	if err != nil {
		return err
	}
	defer func() { _ = stream.Close() }() // fully read or abandoned
	for stream.Receive() {
		if err := send(stream.Msg()); err != nil {
			return err
		}
	}
	return stream.Err()
}

// Cluster returns the members and the leader as another node knows them. address is the host:port of that
// node's API.
func (p *Puller) Cluster(ctx context.Context, address string) (*wire.ClusterResponse, error) {
	request := connect.NewRequest(&wire.ClusterRequest{})
	request.Header().Set("Authorization", "Bearer "+p.token)
	resp, err := wireconnect.NewQueueServiceClient(p.client, p.scheme+address).Cluster(ctx, request)
	if err != nil {
		return nil, fmt.Errorf("asking %s: %w", address, err)
	}
	return resp.Msg, nil
}
