package app

import (
	"context"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/socket"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/wireconnect"
)

func TestNodeEndsOnlyConnectionsThatWereMeantForAnother(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.waitForLeader()
		const requests = 3
		for _, tc := range []struct {
			name, address, token string
			wantDials            int64
		}{
			{"its own address", c.members[0].APIAddress, c.tokens["edge"], 1},
			{"a name for all nodes", "queue:3263", c.tokens["edge"], 1},
			{"another member's address", c.members[1].APIAddress, c.tokens["edge"], requests},
			{"the token of another installation", "queue-0.other:3263", "other", requests},
		} {
			var dials atomic.Int64
			httpClient := c.newHTTPClient()
			httpClient.Transport.(*http.Transport).DialContext = func(ctx context.Context, network, _ string) (net.Conn, error) {
				dials.Add(1)
				return (&socket.Dialer{}).DialContext(ctx, network, c.members[0].APIAddress)
			}
			client := wireconnect.NewQueueServiceClient(httpClient, "http://"+tc.address,
				connect.WithInterceptors(bearerToken(tc.token)))
			for range requests {
				_, err := client.Cluster(t.Context(), connect.NewRequest(&wire.ClusterRequest{}))
				if err != nil && tc.token == c.tokens["edge"] {
					t.Errorf("%s: Cluster() = %v, want a response", tc.name, err)
				}
				time.Sleep(time.Millisecond)
			}
			if got := dials.Load(); got != tc.wantDials {
				t.Errorf("%s: %d requests used %d connections, want %d", tc.name, requests, got, tc.wantDials)
			}
		}
	})
}
