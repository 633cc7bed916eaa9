package rpc

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/shared/util/hostdial"
	"github.com/slimfaas/slimfaas/shared/util/socket"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/wireconnect"
)

const (
	clientDialTimeout  = 500 * time.Millisecond
	clientPingInterval = time.Second      // idle time before a ping, and the timeout of that ping
	clientIdleTimeout  = 10 * time.Second // closes an unused connection, whose pings would cost CPU at both ends
)

// ClusterClient makes this node's outgoing RPCs, to the other queue nodes and to the leading scaler. It fetches the
// function table, relays the log output of replicas and job runs, and asks other nodes for the Raft membership.
type ClusterClient struct {
	client *http.Client
	token  string
	scheme string // http:// or https://
	// scalerLeaderAddress returns the host:port of the leading scaler's API, or "" if none is known.
	scalerLeaderAddress func() string
	peerAddresses       func() []string // current host:port of the other nodes' APIs
	nextPeerIndex       int             // index of the peer to try next
	lastFailedAddress   string          // where the last PullTable failed; empty if it succeeded
}

// NewClusterClient returns a ClusterClient that authenticates with token. If tlsConfig is nil, it does not
// use TLS.
func NewClusterClient(
	token string, tlsConfig *tls.Config, scalerLeaderAddress func() string, peerAddresses func() []string,
) *ClusterClient {
	var protocols http.Protocols
	protocols.SetHTTP2(tlsConfig != nil)
	protocols.SetUnencryptedHTTP2(tlsConfig == nil)
	scheme := "http://"
	if tlsConfig != nil {
		scheme = "https://"
	}
	transport := &http.Transport{
		Protocols:   &protocols,
		DialContext: (&hostdial.Dialer{Timeout: clientDialTimeout}).DialContext,
		// Cloned because the transport adds HTTP/2 settings to it.
		TLSClientConfig:     tlsConfig.Clone(),
		TLSHandshakeTimeout: clientDialTimeout + clientPingInterval,
		IdleConnTimeout:     clientIdleTimeout,
		HTTP2: &http.HTTP2Config{
			SendPingTimeout:  clientPingInterval,
			PingTimeout:      clientPingInterval,
			WriteByteTimeout: socket.SilenceTimeout,
			MaxReadFrameSize: 16 << 10, // small responses would wait behind the default frames of 1 MiB
		},
	}
	return &ClusterClient{
		client:              &http.Client{Transport: transport},
		token:               token,
		scheme:              scheme,
		scalerLeaderAddress: scalerLeaderAddress,
		peerAddresses:       peerAddresses,
	}
}

// Close closes idle connections.
func (p *ClusterClient) Close() { p.client.CloseIdleConnections() }

// PullTable yields the pages of the function table. It asks the leading scaler, or another queue node if no
// leading scaler is known or the previous pull from it failed. sinceVersion is the version of the table that
// the caller already has.
func (p *ClusterClient) PullTable(
	ctx context.Context, sinceVersion *wire.Version,
) iter.Seq2[*wire.PullResponse, error] {
	return func(yield func(*wire.PullResponse, error) bool) {
		source := p.scalerLeaderAddress()
		if source == "" || source == p.lastFailedAddress {
			if peers := p.peerAddresses(); len(peers) > 0 {
				source = peers[p.nextPeerIndex%len(peers)]
				p.nextPeerIndex++
			}
		}
		p.lastFailedAddress = ""
		if source == "" {
			yield(nil, errors.New("this node knows of no leading scaler"))
			return
		}
		if err := p.pullTableFrom(ctx, source, sinceVersion, yield); err != nil {
			p.lastFailedAddress = source
			yield(nil, fmt.Errorf("pulling from %s: %w", source, err))
		}
	}
}

// pullTableFrom passes the pages from source to yield until yield returns false.
func (p *ClusterClient) pullTableFrom(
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

// StreamLog fetches the log output of a replica or a job run from the leading scaler, and calls send for each
// message.
func (p *ClusterClient) StreamLog(
	ctx context.Context, logRequest *wire.ReadLogRequest, send func(*wire.ReadLogResponse) error,
) error {
	source := p.scalerLeaderAddress()
	if source == "" {
		return connect.NewError(connect.CodeUnavailable, errors.New("this node knows of no leading scaler"))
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
func (p *ClusterClient) Cluster(ctx context.Context, address string) (*wire.ClusterResponse, error) {
	request := connect.NewRequest(&wire.ClusterRequest{})
	request.Header().Set("Authorization", "Bearer "+p.token)
	resp, err := wireconnect.NewQueueServiceClient(p.client, p.scheme+address).Cluster(ctx, request)
	if err != nil {
		return nil, fmt.Errorf("querying %s: %w", address, err)
	}
	return resp.Msg, nil
}
