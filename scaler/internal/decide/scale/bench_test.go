//go:build bench

package scale_test

import (
	"fmt"
	"testing"
)

func init() { randomHistories = 100_000 }

func (o *outcome) add(other outcome) {
	o.podSeconds += other.podSeconds
	o.calls, o.waited, o.reversals = o.calls+other.calls, o.waited+other.waited, o.reversals+other.reversals
	o.maxReplicas = max(o.maxReplicas, other.maxReplicas)
}

// TestBenchScale compares our algorithm with Knative's on the same simulated calls.
func TestBenchScale(t *testing.T) {
	const seeds = 3
	var all, peers outcome
	reportFigure := func(name string, ours, peer, value, limit float64) {
		verdict := "ok"
		if value > limit {
			verdict = "short"
			t.Fail()
		}
		fmt.Printf("figure scale-%s ours=%.4g peer=knative:%.4g ratio=%.2f bar=<=%.2f %s\n",
			name, ours, peer, value, limit, verdict)
	}
	for _, trace := range traces {
		var our, peer outcome
		for seed := range uint64(seeds) {
			our.add(simulate(trace, seed, 1, ourAlgorithm()))
			peer.add(simulate(trace, seed, 2, knativeAlgorithm()))
		}
		fmt.Printf("%-19s of %8d calls waited %6d / %6d, turns %4d / %4d, most replicas %4d / %4d\n",
			trace.name, our.calls, our.waited, peer.waited, our.reversals, peer.reversals, our.maxReplicas, peer.maxReplicas)
		reportFigure("pod-seconds-"+trace.name, our.podSeconds, peer.podSeconds, our.podSeconds/peer.podSeconds, 1.5)
		switch trace.name {
		case "constant", "batches", "small", "uneven-times":
			reportFigure("turns-an-hour-"+trace.name, float64(our.reversals)/seeds, float64(peer.reversals)/seeds,
				float64(our.reversals)/seeds, 10)
		case "tenfold", "tenfold-slow-start":
			needed := 500 * 0.2 / targetConcurrency
			reportFigure("most-replicas-"+trace.name, float64(our.maxReplicas), float64(peer.maxReplicas),
				float64(our.maxReplicas)/needed, 2.5)
		}
		all.add(our)
		peers.add(peer)
	}
	reportFigure("pod-seconds", all.podSeconds, peers.podSeconds, all.podSeconds/peers.podSeconds, 0.8)
	reportFigure("waiting-calls", float64(all.waited), float64(peers.waited),
		float64(all.waited)/float64(peers.waited), 0.6)
	reportFigure("turns", float64(all.reversals), float64(peers.reversals),
		float64(all.reversals)/float64(peers.reversals), 0.1)
}
