package integration

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
)

// killNode sends SIGKILL to a node that QueueAdmin started.
func (a *QueueAdmin) killNode(name string) {
	a.t.Helper()
	node := a.addedNodes[name]
	if err := node.cmd.Process.Kill(); err != nil {
		a.t.Fatal(err)
	}
	_ = node.cmd.Wait() // killed
	node.cmd = nil
}

// waitForExit waits until an added node exits by itself, and returns its log from logOffset on.
func (a *QueueAdmin) waitForExit(name string, logOffset int) string {
	a.t.Helper()
	node := a.addedNodes[name]
	exited := make(chan struct{})
	go func() { _ = node.cmd.Wait(); close(exited) }()
	select {
	case <-exited:
		node.cmd = nil
	case <-time.After(30 * time.Second):
		_ = node.cmd.Process.Kill()
		<-exited
		node.cmd = nil
		a.t.Fatalf("%s does not end by itself: %s", name, a.nodeLog(name)[logOffset:])
	}
	return a.nodeLog(name)[logOffset:]
}

// nodeLog returns the log of an added node.
func (a *QueueAdmin) nodeLog(name string) string {
	raw, err := os.ReadFile(filepath.Join(a.c.State, "logs", name+".log"))
	if err != nil {
		a.t.Fatal(err)
	}
	return string(raw)
}

// waitUntilVoting waits until an added node is a voter and is ready.
func (a *QueueAdmin) waitUntilVoting(name string) {
	a.t.Helper()
	a.c.Eventually(60*time.Second, name+" votes and is ready", func() error {
		for path, want := range map[string]string{"/ready": "", "/metrics": "\nslimfaas_queue_votes 1\n"} {
			res, err := cluster.Client.Get("http://" + a.addedNodes[name].admin + path)
			if err != nil {
				return err
			}
			body, err := io.ReadAll(res.Body)
			res.Body.Close()
			switch {
			case err != nil:
				return err
			case res.StatusCode != http.StatusOK:
				return fmt.Errorf("%s: %d %s", path, res.StatusCode, body)
			case !strings.Contains(string(body), want):
				return fmt.Errorf("%s lacks %q", path, want)
			}
		}
		return nil
	})
}

// Nodes are added to a single-node queue under load, are killed, and lose their data directories. QUEUE_JOIN
// stays set, as the documentation advises. A node without its directory must refuse to start until it
// rejoins, and no call may be lost.
func TestOperateAddedNodesSurviveKillsAndRejoin(t *testing.T) {
	LimitedParallel(t)
	c, rec, admin := startWithAdmin(t, 1)
	load := startProducer(c, 3)
	one, two := admin.startNewNode("queue-1"), admin.startNewNode("queue-2")
	admin.mustRun("add", one, two)
	for _, name := range []string{"queue-1", "queue-2"} {
		admin.killNode(name)
		admin.launchNode(name)
		admin.waitUntilVoting(name)
	}
	load.waitForAccepted(c, 100)

	const victim = "queue-2"
	admin.killNode(victim)
	must(t, os.RemoveAll(admin.addedNodes[victim].dir))
	logOffset := len(admin.nodeLog(victim))
	admin.launchNode(victim)
	installation := admin.status().Installation
	if output := admin.waitForExit(victim, logOffset); !strings.Contains(output, "queue rejoin "+installation) {
		t.Errorf("a voter without its directory, with QUEUE_JOIN, reports: %s", output)
	}
	must(t, admin.runOffline(victim, "rejoin", installation))
	admin.launchNode(victim)
	admin.waitUntilVoting(victim)
	c.Kill("queue-0") // the two added nodes form the majority
	load.waitForAccepted(c, load.count.Load()+50)

	three, four := admin.startNewNode("queue-3"), admin.startNewNode("queue-4")
	admin.mustRun("add", three, four)
	admin.killNode("queue-4")
	must(t, os.RemoveAll(admin.addedNodes["queue-4"].dir))
	admin.mustRun("remove", "queue-4", "--allow-even") // a dead node whose directory is gone
	admin.mustRun("remove", "queue-3")
	admin.wantVoters("queue-0", "queue-1", "queue-2")
	admin.killNode("queue-1") // while the removed node is still running
	admin.launchNode("queue-1")
	admin.waitUntilVoting("queue-1")
	load.stopAndVerify(t, c, rec)
	admin.mustRun("status")
}

// runOffline runs a subcommand of bin/queue with the environment of an added node.
func (a *QueueAdmin) runOffline(name string, args ...string) error {
	a.t.Helper()
	node := a.addedNodes[name]
	cmd := exec.CommandContext(a.t.Context(), filepath.Join(cluster.Bin(), "queue"), args...)
	cmd.Env = append(node.env, "QUEUE_DATA_DIR="+node.dir)
	out, err := cmd.CombinedOutput()
	a.t.Logf("queue %s on %s: %v\n%s", strings.Join(args, " "), name, err, out)
	return err
}
