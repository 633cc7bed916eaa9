package supervisor

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"sync"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/ports"
)

// pageAbove is how far the port of the live page is above that of the functions.
const pageAbove = 10

// pagePort is the port of an edge's internal listener, which has the live page.
func pagePort(c manifest.Cluster, edge int) ports.Request {
	want := ports.Request{Process: edgeName(edge), Use: "internal", Preferred: c.EntrypointPort + pageAbove + edge}
	if c.PagePort > 0 {
		want.Fixed, want.Preferred = c.PagePort+edge, c.PagePort+edge
	}
	return want
}

// published tells an edge that people reach it at the very ports that it listens on.
func (p plan) published(edge string) string {
	return fmt.Sprintf("%[1]d:%[1]d,%[2]d:%[2]d", p.book[edge]["public"], p.book[edge]["internal"])
}

// tellOfPage says where the live page is, if that is not where people expect it.
func (r *run) tellOfPage() {
	liked, has := pagePort(r.plan.cluster, 0).Preferred, r.plan.book[edgeName(0)]["internal"]
	if liked == has {
		return
	}
	holder := cmp.Or(ports.DescribeListener(liked), "something else")
	r.o.Log.Info("the live page has another port than usual", "port", has, "usual", liked, "taken_by", holder)
	r.notes = append(r.notes, fmt.Sprintf("the live page has port %d, because %s has port %d", has, holder, liked))
}

// passFormer keeps the ports open that internal listeners had under an earlier release, until ctx ends: people have
// them in bookmarks and scripts. Both ports are on 127.0.0.1 alone, so the same callers reach them.
func (r *run) passFormer(ctx context.Context, work *sync.WaitGroup) {
	for i := range r.plan.cluster.Edges {
		port := r.plan.book[edgeName(i)][ports.LegacyUse("internal")]
		if port == 0 {
			continue
		}
		listener, err := net.ListenTCP("tcp4", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: port})
		if err != nil {
			r.o.Log.Warn("the former port of the live page leads there no more", "err", err)
			continue
		}
		former := &loopback{listener: listener, edge: r.plan.address(edgeName(i), "internal")}
		work.Go(func() { former.run(ctx, r.o.Log) })
	}
}
