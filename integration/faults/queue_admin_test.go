package faults

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// producer submits async calls until it is stopped, and remembers the ids of those that were accepted.
type producer struct {
	acceptedIDs   sync.Map // element id → true
	acceptedCount atomic.Int64
	rejectedCount atomic.Int64
	longestGapMs  atomic.Int64 // longest time between two accepts of one caller
	stop          chan struct{}
	wg            sync.WaitGroup
}

func startProducer(c *cluster.Cluster, callers int) *producer {
	p := &producer{stop: make(chan struct{})}
	for range callers {
		p.wg.Go(func() {
			lastAcceptedAt := time.Now()
			for {
				select {
				case <-p.stop:
					return
				case <-time.After(20 * time.Millisecond):
				}
				resp, err := cluster.Client.Post(c.URL(0)+"/async-function/fun/x", "text/plain", strings.NewReader("call"))
				if err != nil {
					p.rejectedCount.Add(1)
					continue
				}
				_, _ = io.Copy(io.Discard, resp.Body)
				resp.Body.Close()
				if resp.StatusCode != http.StatusAccepted {
					p.rejectedCount.Add(1)
					continue
				}
				p.acceptedIDs.Store(resp.Header.Get("SlimFaas-Element-Id"), true)
				p.acceptedCount.Add(1)
				gap := time.Since(lastAcceptedAt).Milliseconds()
				lastAcceptedAt = time.Now()
				for longestSoFar := p.longestGapMs.Load(); gap > longestSoFar &&
					!p.longestGapMs.CompareAndSwap(longestSoFar, gap); longestSoFar = p.longestGapMs.Load() {
				}
			}
		})
	}
	return p
}

// waitForAccepted waits until n calls have been accepted.
func (p *producer) waitForAccepted(c *cluster.Cluster, n int64) {
	c.Eventually(20*time.Second, fmt.Sprintf("%d accepted calls", n), func() error {
		if got := p.acceptedCount.Load(); got < n {
			return fmt.Errorf("%d", got)
		}
		return nil
	})
}

// stopAndVerify stops the producer and checks that every accepted call reached the function.
func (p *producer) stopAndVerify(t *testing.T, c *cluster.Cluster, rec harness.Records) {
	t.Helper()
	close(p.stop)
	p.wg.Wait()
	c.Eventually(60*time.Second, "every accepted call has been delivered", func() error {
		deliveredIDs := map[string]bool{}
		for _, record := range rec.Requests(t, "fun") {
			deliveredIDs[record.Header.Get("SlimFaas-Element-Id")] = true
		}
		missingCount := 0
		p.acceptedIDs.Range(func(id, _ any) bool {
			if !deliveredIDs[id.(string)] {
				missingCount++
			}
			return true
		})
		if missingCount > 0 {
			return fmt.Errorf("%d of %d accepted calls are missing", missingCount, p.acceptedCount.Load())
		}
		return nil
	})
	t.Logf("%d calls accepted and delivered, %d refused, longest gap of one caller %d ms",
		p.acceptedCount.Load(), p.rejectedCount.Load(), p.longestGapMs.Load())
}

func startWithAdmin(t *testing.T, nodeCount int) (*cluster.Cluster, harness.Records, *harness.QueueAdmin) {
	rec := harness.NewRecords(t)
	c := cluster.Start(t, cluster.Options{
		Queues: nodeCount,
		Functions: rec.FunctionsYAML(harness.Function{
			Name:        "fun",
			Annotations: map[string]string{"ReplicasMin": "1", "NumberParallelRequest": "32"},
		}),
	})
	return c, rec, harness.NewQueueAdmin(t, c)
}

// The queue grows from one node to three and five, and shrinks to three. Then the leader and a dead follower are
// replaced (fault Q16). There must always be two healthy voters, and no call may be rejected or lost. SLIMFAAS_FULL=1
// makes twenty replacements instead of two.
func TestOperateResizesQueueAndReplacesNodesUnderLoad(t *testing.T) {
	harness.LimitedParallel(t)
	c, rec, admin := startWithAdmin(t, 1)
	load := startProducer(c, 3)
	member1, member2 := admin.StartNewNode("queue-1"), admin.StartNewNode("queue-2")
	admin.MustRun("add", member1, member2)
	admin.ExpectVoters("queue-0", "queue-1", "queue-2")
	member3, member4 := admin.StartNewNode("queue-3"), admin.StartNewNode("queue-4")
	admin.MustRun("add", member3, member4)
	admin.ExpectVoters("queue-0", "queue-1", "queue-2", "queue-3", "queue-4")
	admin.MustRun("transfer", "--to", "queue-3") // the edge must follow to a node that is not in its configuration
	admin.MustRun("remove", "queue-3", "queue-1")
	admin.StopNode("queue-3")
	admin.StopNode("queue-1")
	admin.ExpectVoters("queue-0", "queue-2", "queue-4")

	rounds := 2 // a leader and a dead follower
	if os.Getenv("SLIMFAAS_FULL") != "" {
		rounds = 20
	}
	for i := range rounds {
		s := admin.Status()
		replacedNode := s.Leader
		if i%2 == 1 { // a dead follower
			for _, n := range s.Nodes {
				if n.Name != s.Leader && n.Name != "queue-0" {
					replacedNode = n.Name
				}
			}
			admin.StopNode(replacedNode)
		}
		if replacedNode == "queue-0" { // keep queue-0, the only node in the edge's configuration
			admin.MustRun("transfer")
			replacedNode = admin.Status().Leader
		}
		admin.MustRun("replace", replacedNode, admin.StartNewNode(fmt.Sprintf("node-%d", i+3)))
		admin.StopNode(replacedNode)
		if got := admin.Voters(); len(got) != 3 || slices.Contains(got, replacedNode) {
			t.Fatalf("after replacing %s the voters are %v", replacedNode, got)
		}
	}
	load.stopAndVerify(t, c, rec)
	admin.MustRun("status")
}

func TestOperateBacksUpRestoresAndRecoversRealDirectories(t *testing.T) {
	harness.LimitedParallel(t)
	c, rec, admin := startWithAdmin(t, 3)
	load := startProducer(c, 3)
	load.waitForAccepted(c, 50)
	backupFile := filepath.Join(t.TempDir(), "backup")
	admin.MustRun("backup", backupFile) // under load
	load.stopAndVerify(t, c, rec)
	if out := admin.MustRun("inspect", backupFile); !strings.Contains(out, "checksum OK") ||
		!strings.Contains(out, "true") {
		t.Errorf(`output of inspect = %s, want "checksum OK" and "true" in it`, out)
	}
	out, err := admin.Run("inspect", filepath.Join(c.State, "queue-0"))
	if err == nil {
		t.Errorf("a running node's directory was read: %s", out)
	}
	c.Stop(syscall.SIGTERM)
	hashes := map[string]bool{}
	for i := range 3 {
		out := admin.MustRun("inspect", filepath.Join(c.State, fmt.Sprintf("queue-%d", i)))
		hashes[regexp.MustCompile(`hash ([0-9a-f]{16})`).FindStringSubmatch(out)[1]] = true
	}
	if len(hashes) != 1 {
		t.Errorf("three stopped nodes have %d states", len(hashes))
	}
	installation := regexp.MustCompile(`installation ([0-9a-f]{32})`).FindStringSubmatch(admin.MustRun("inspect",
		backupFile))[1]

	t.Run("restore", func(t *testing.T) {
		for i := range 3 {
			name := fmt.Sprintf("queue-%d", i)
			dir := filepath.Join(c.State, name)
			if err := os.Rename(dir, filepath.Join(c.State, "before-"+name)); err != nil {
				t.Fatal(err)
			}
			cmd := exec.CommandContext(t.Context(), filepath.Join(cluster.Bin(), "queue"), "restore", backupFile)
			cmd.Env = append(c.Env(), "QUEUE_NAME="+name, "QUEUE_DATA_DIR="+dir,
				"QUEUE_MEMBERS="+strings.Join(admin.MemberEntries, ","))
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Fatalf("restore: %v %s", err, out)
			}
		}
		c.Run()
		loadAfterRestore := startProducer(c, 2)
		loadAfterRestore.waitForAccepted(c, 20)
		if s := admin.Status(); s.Installation != installation {
			t.Errorf("the installation is %s, was %s", s.Installation, installation)
		}
		loadAfterRestore.stopAndVerify(t, c, rec)
		c.Stop(syscall.SIGTERM)
	})
	t.Run("recover", func(t *testing.T) {
		dir := filepath.Join(c.State, "queue-0")
		cmd := exec.CommandContext(t.Context(), filepath.Join(cluster.Bin(), "queue"), "recover", "--data-dir", dir)
		cmd.Env = c.Env()
		cmd.Stdin = bytes.NewBufferString(installation + "\n") // the confirmation prompt
		if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "is now the only member") {
			t.Fatalf(`output of recover = %s, %v, want "is now the only member" in it`, out, err)
		}
		if out := admin.MustRun("inspect", dir); strings.Count(out, "member since") != 1 {
			t.Errorf("members after recover: %s", out)
		}
	})
}
