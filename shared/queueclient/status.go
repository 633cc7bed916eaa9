package queueclient

import (
	"context"
	"slices"
	"sync"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// DescribeNodes asks every configured node, and every further member that those know, for its view of the
// cluster and its status. It calls handle for each response as soon as it arrives, one call at a time. Nodes that
// do not respond within RPCTimeout are left out.
func (c *Client) DescribeNodes(ctx context.Context, handle func(*wire.ClusterResponse)) {
	var mu sync.Mutex
	responded, memberURLs := map[string]bool{}, map[string]string{} // by node name
	describe := func(urls []string) {
		ctx, cancel := context.WithTimeout(ctx, c.options.RPCTimeout)
		defer cancel()
		defer context.AfterFunc(c.lifetimeCtx, cancel)()
		var requests sync.WaitGroup
		for _, url := range urls {
			requests.Go(func() {
				r, err := c.node(url).queue.Cluster(ctx, connect.NewRequest(&wire.ClusterRequest{WithStatus: true}))
				mu.Lock()
				defer mu.Unlock()
				if err != nil || responded[r.Msg.GetNode()] {
					return
				}
				responded[r.Msg.GetNode()] = true
				for _, member := range r.Msg.GetMembers() {
					if member.GetApiAddress() != "" {
						memberURLs[member.GetName()] = nodeURL(member.GetApiAddress(), c.options.TLS)
					}
				}
				handle(r.Msg)
			})
		}
		requests.Wait()
	}
	describe(c.options.Endpoints)
	var remaining []string
	for name, url := range memberURLs {
		if !responded[name] && !slices.Contains(c.options.Endpoints, url) {
			remaining = append(remaining, url)
		}
	}
	describe(remaining)
}
