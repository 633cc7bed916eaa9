package upgrade

import (
	"net/http"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// TestBroadcastsDuringUpgradeAndRollback takes a broadcast subscription through the mixes of both releases, while
// messages are published. Each message must reach every replica, until the queue itself is rolled back.
func TestBroadcastsDuringUpgradeAndRollback(t *testing.T) {
	const replicaCount = 3
	baseBinDir := requireBaseBinDir(t)
	u, rec := upgrader{t: t, markerDir: t.TempDir()}, harness.NewRecords(t)
	var witness harness.Subscriber
	u.c = cluster.Start(t, cluster.Options{
		Edges:    2,
		Programs: baseBinDir,
		Prelude:  u.preExecScripts(),
		Functions: rec.FunctionsYAML(witness.Function(t, "witness", "SubscribeStream", "Public:news"), harness.Function{
			Name:        "caches",
			Annotations: map[string]string{"SubscribeStream": "Public:news:BroadcastAll", "ReplicasMin": "3"},
		}),
	})
	news := harness.StreamClient{T: t, Cluster: u.c, Stream: "news"}
	news.WaitForSubscribers("witness")
	harness.WaitForReadyEverywhere(t, u.c, "caches", replicaCount)
	if status, _, _ := u.c.Get(0, news.Path("/functions/caches")); status == http.StatusOK {
		t.Skip("the base commit delivers broadcasts itself")
	}
	publishers := news.StartLoad(2, 2, 100*time.Millisecond)
	// awaitProgress waits until a function has acknowledged messages that the current mix has accepted.
	awaitProgress := func(function string) uint64 {
		t.Helper()
		publishers.WaitForMore(5)
		return news.WaitForAcknowledged(function, publishers.LatestAccepted()).AcknowledgedThrough
	}
	replace := func(program string, replaceProcess func(program, name string), function string) {
		t.Helper()
		for _, name := range u.nodesLeaderLast(program) {
			replaceProcess(program, name)
			awaitProgress(function)
		}
	}

	replace("scaler", u.upgradeProcess, "witness")
	harness.WaitForTable(t, u.c)
	awaitProgress("witness")
	news.WaitForStatus(http.MethodGet, "/functions/caches", http.StatusNotFound)

	replace("queue", u.upgradeProcess, "witness")
	start := news.Subscription("caches").StartSequence
	awaitProgress("witness")
	if got := len(rec.Requests(t, "caches")); got > 0 {
		t.Fatalf("the older edges have delivered %d broadcasts, want 0", got)
	}

	replace("edge", u.upgradeProcess, "caches")
	replace("scaler", u.rollBackProcess, "caches")
	harness.WaitForTable(t, u.c)
	u.rollBackProcess("edge", "edge-0")
	lastBroadcast := awaitProgress("caches")
	u.rollBackProcess("edge", "edge-1")
	awaitProgress("witness")
	rec.Deliveries(t, "caches").ExpectOnReplicas(t, replicaCount, start+1, lastBroadcast)

	replace("queue", u.rollBackProcess, "witness")
	publishers.Stop()
	last := news.Latest()
	news.WaitForAcknowledged("caches", last)
	rec.Deliveries(t, "caches").ExpectRange(t, "caches", start+1, last)
	u.c.WaitForAgreement(time.Minute)
}
