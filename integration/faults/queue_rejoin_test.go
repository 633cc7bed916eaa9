package faults

import (
	"os"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// Nodes are added to a single-node queue under load, are killed, and lose their data directories. QUEUE_JOIN
// stays set, as the documentation advises. A node without its directory must refuse to start until it
// rejoins, and no call may be lost.
func TestOperateAddedNodesSurviveKillsAndRejoin(t *testing.T) {
	harness.LimitedParallel(t)
	c, rec, admin := startWithAdmin(t, 1)
	load := startProducer(c, 3)
	member1, member2 := admin.StartNewNode("queue-1"), admin.StartNewNode("queue-2")
	admin.MustRun("add", member1, member2)
	for _, name := range []string{"queue-1", "queue-2"} {
		admin.KillNode(name)
		admin.LaunchNode(name)
		admin.WaitUntilVoting(name)
	}
	load.waitForAccepted(c, 100)

	const victim = "queue-2"
	admin.KillNode(victim)
	harness.Must(t, os.RemoveAll(admin.AddedNodes[victim].DataDir))
	logOffset := len(admin.NodeLog(victim))
	admin.LaunchNode(victim)
	installationID := admin.Status().Installation
	if output := admin.WaitForExit(victim, logOffset); !strings.Contains(output, "queue rejoin "+installationID) {
		t.Errorf("a voter without its directory, with QUEUE_JOIN, reports: %s", output)
	}
	harness.Must(t, admin.RunOnDataDir(victim, "rejoin", installationID))
	admin.LaunchNode(victim)
	admin.WaitUntilVoting(victim)
	c.Kill("queue-0") // the two added nodes form the majority
	load.waitForAccepted(c, load.acceptedCount.Load()+50)

	member3, member4 := admin.StartNewNode("queue-3"), admin.StartNewNode("queue-4")
	admin.MustRun("add", member3, member4)
	admin.KillNode("queue-4")
	harness.Must(t, os.RemoveAll(admin.AddedNodes["queue-4"].DataDir))
	admin.MustRun("remove", "queue-4", "--allow-even") // a dead node whose directory is gone
	admin.MustRun("remove", "queue-3")
	admin.ExpectVoters("queue-0", "queue-1", "queue-2")
	admin.KillNode("queue-1") // while the removed node is still running
	admin.LaunchNode("queue-1")
	admin.WaitUntilVoting("queue-1")
	load.stopAndVerify(t, c, rec)
	admin.MustRun("status")
}
