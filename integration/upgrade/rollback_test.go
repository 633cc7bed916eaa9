package upgrade

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// TestRollbackRecipes follows "Roll back" in docs/operations/upgrade.md with the base commit's queue.
func TestRollbackRecipes(t *testing.T) {
	t.Run("unfinished upgrade", func(t *testing.T) {
		r := startRollback(t, 3)
		r.binaries.Use("", "queue-0", "queue-1")
		r.Stop(syscall.SIGTERM)
		r.Run()
		r.admin.MustRun("transfer", "--to", "queue-0")
		r.writeNewEntries()
		r.binaries.Use(r.oldQueue, r.Queues()...)
		r.Stop(syscall.SIGTERM)
		r.runAndCheck()
	})
	t.Run("no backup", func(t *testing.T) {
		r := startRollback(t, 1)
		r.upgradeNode()
		r.writeNewEntries()
		r.binaries.Use(r.oldQueue, r.Queues()...)
		r.Stop(syscall.SIGTERM)
		r.runAndCheck()
	})
	t.Run("backup from before the upgrade", func(t *testing.T) {
		r := startRollback(t, 1)
		r.runOldQueue("backup", r.backup)
		inBackup := r.stored
		r.upgradeNode()
		r.writeNewEntries()
		r.stored = inBackup
		r.restoreWithOldQueue()
	})
	t.Run("backup of the new version", func(t *testing.T) {
		r := startRollback(t, 1)
		r.upgradeNode()
		r.writeNewEntries()
		harness.DataClient{T: t, Cluster: r.Cluster}.WriteWithRetry("POST sets/a/incr?ttl=3600000&ttlMode=create", "")
		r.stored = append(r.stored, [2]string{"/data/sets?prefix=a", `"id":"a"`})
		waitForBodyContaining(r.Cluster, "/history/work", `"Total"`)
		r.admin.MustRun("backup", r.backup)
		r.restoreWithOldQueue()

		// A single node takes its final backup after it has stopped, so that no write can follow.
		r.storeDelayedCall()
		r.Stop(syscall.SIGTERM)
		r.admin.MustRun("backup", "--force", "--salvage", filepath.Join(r.State, "queue-0"), r.backup)
		r.restoreStoppedNode()
	})
}

type rollback struct {
	*cluster.Cluster
	t                *testing.T
	admin            *harness.QueueAdmin
	binaries         harness.QueueBinarySelector
	oldQueue, backup string
	stored           [][2]string // a path, and a text that its response must contain after the rollback
}

// startRollback starts a stack with the older queue, and stores a call.
func startRollback(t *testing.T, nodeCount int) *rollback {
	r := &rollback{
		t:        t,
		oldQueue: filepath.Join(requireBaseBinDir(t), "queue"),
		binaries: harness.NewQueueBinarySelector(t),
		backup:   filepath.Join(t.TempDir(), "backup"),
	}
	function := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if req.URL.Path == "/fail" {
			http.Error(w, "the reason", http.StatusBadRequest)
		}
	}))
	t.Cleanup(function.Close)
	r.Cluster = cluster.New(t, cluster.Options{
		Queues:  nodeCount,
		Prelude: map[string]string{"queue": r.binaries.PreExecScript()},
		Functions: harness.NewRecords(t).FunctionsYAML(harness.Function{
			Name:        "work",
			DebugURL:    function.URL,
			Annotations: map[string]string{"PathsStartWithVisibility": "Private:/x"},
		}),
	})
	r.binaries.Use(r.oldQueue, r.Queues()...)
	r.Run()
	r.admin = harness.NewQueueAdmin(t, r.Cluster)
	r.storeDelayedCall()
	return r
}

func (r *rollback) upgradeNode() {
	r.binaries.Use("", "queue-0")
	r.Stop(syscall.SIGTERM)
	r.Run()
}

func (r *rollback) storeDelayedCall() {
	r.stored = append(r.stored, [2]string{"/async-calls/" + harness.EnqueueWork(r.Cluster, "1h", ""), "Waiting"})
}

// writeNewEntries uses the features for which newer versions write newer log entries.
func (r *rollback) writeNewEntries() {
	r.storeDelayedCall()
	client := harness.HostClient{T: r.t, Cluster: r.Cluster}
	failed := client.Expect(202, "POST /async-function/work/fail")
	harness.WaitForCallState(r.Cluster, failed, "Dead")
	r.stored = append(r.stored, [2]string{"/async-calls/" + failed, "Dead"})
	stream := harness.StreamClient{T: r.t, Cluster: r.Cluster, Stream: "orders"}
	id := stream.PublishWithHeader(http.Header{"Idempotency-Key": {"once"}}, []byte("order"))
	r.stored = append(r.stored, [2]string{stream.Path("/messages"), id})
}

func (r *rollback) runOldQueue(args ...string) {
	command := exec.CommandContext(r.t.Context(), r.oldQueue, args...)
	command.Env = append(os.Environ(), "QUEUE_NAME=queue-0", "QUEUE_DATA_DIR="+filepath.Join(r.State, "queue-0"),
		"QUEUE_MEMBERS="+strings.Join(r.admin.MemberEntries, ","), "QUEUE_SECRETS_DIR="+filepath.Join(r.State, "secrets"))
	if output, err := command.CombinedOutput(); err != nil {
		r.t.Fatalf("queue %v: %v\n%s", args, err, output)
	}
}

func (r *rollback) restoreWithOldQueue() {
	r.Stop(syscall.SIGTERM)
	r.restoreStoppedNode()
}

func (r *rollback) restoreStoppedNode() {
	r.runOldQueue("restore", "--move-aside", r.backup)
	r.binaries.Use(r.oldQueue, "queue-0")
	r.runAndCheck()
	r.upgradeNode() // a second attempt at the upgrade
	r.checkStored()
}

func (r *rollback) runAndCheck() {
	r.Run()
	r.checkStored()
}

func (r *rollback) checkStored() {
	for _, item := range r.stored {
		waitForBodyContaining(r.Cluster, item[0], item[1])
	}
	harness.WaitForCallState(r.Cluster, harness.EnqueueWork(r.Cluster, "", ""), "Succeeded")
}

func waitForBodyContaining(c *cluster.Cluster, path, text string) {
	c.Eventually(30*time.Second, path+" has "+text, func() error {
		_, body, err := c.Get(0, path)
		if err == nil && !strings.Contains(string(body), text) {
			err = fmt.Errorf("%w: %.500s", harness.ErrConditionNotMet, body)
		}
		return err
	})
}
