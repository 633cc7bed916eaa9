package integration

import (
	"bytes"
	"context"
	"encoding/json"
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

	"github.com/slimfaas/slimfaas/integration/cluster"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// QueueAdmin runs bin/queue commands against a cluster, as an operator would. It can also start additional
// queue nodes, which the test manages instead of bin/local.
type QueueAdmin struct {
	t          *testing.T
	c          *cluster.Cluster
	members    []string // QUEUE_MEMBERS entries of all nodes ever started
	addedNodes map[string]*addedNode
}

// addedNode is a queue node that QueueAdmin started.
type addedNode struct {
	cmd   *exec.Cmd
	dir   string
	admin string // address of the admin listener
	env   []string
}

// NewQueueAdmin returns a QueueAdmin for c. The nodes that it starts are stopped when the test ends.
func NewQueueAdmin(t *testing.T, c *cluster.Cluster) *QueueAdmin {
	admin := &QueueAdmin{t: t, c: c, addedNodes: map[string]*addedNode{}}
	for name, p := range c.Ports() {
		if strings.HasPrefix(name, "queue-") {
			admin.members = append(admin.members, fmt.Sprintf("%s=127.0.0.1:%d:%d:%d", name, p["raft"], p["api"], p["routes"]))
		}
	}
	slices.Sort(admin.members)
	t.Cleanup(func() { // stop the stack first: it may need the added nodes for a majority
		c.Stop(syscall.SIGTERM)
		for name := range admin.addedNodes {
			admin.stopNode(name)
		}
	})
	return admin
}

// run runs a subcommand of bin/queue and returns its output.
func (a *QueueAdmin) run(args ...string) (string, error) {
	a.t.Helper()
	ctx, cancel := context.WithTimeout(a.t.Context(), 90*time.Second)
	defer cancel()
	cmd := exec.CommandContext(ctx, filepath.Join(cluster.Bin(), "queue"), args...)
	cmd.Env = append(a.c.Env(), "QUEUE_MEMBERS="+strings.Join(a.members, ","), "QUEUE_SECRETS_DIR="+filepath.Join(a.c.State, "secrets"))
	out, err := cmd.CombinedOutput()
	a.t.Logf("queue %s: %v\n%s", strings.Join(args, " "), err, out)
	return string(out), err
}

// mustRun is like run but fails the test if the command fails.
func (a *QueueAdmin) mustRun(args ...string) string {
	a.t.Helper()
	out, err := a.run(args...)
	if err != nil {
		a.t.Fatalf("queue %s: %v", strings.Join(args, " "), err)
	}
	return out
}

// startNewNode starts a node that waits to be added, and returns its QUEUE_MEMBERS entry.
func (a *QueueAdmin) startNewNode(name string) string {
	a.t.Helper()
	addrs := testkit.FreeAddresses(a.t, 5)
	port := func(i int) string { return strings.TrimPrefix(addrs[i], "127.0.0.1:") }
	entry := fmt.Sprintf("%s=127.0.0.1:%s:%s:%s", name, port(0), port(1), port(2))
	a.members = append(a.members, entry)
	a.addedNodes[name] = &addedNode{dir: a.t.TempDir(), admin: addrs[4], env: append(a.c.Env(),
		"QUEUE_NAME="+name, "QUEUE_JOIN=true", "QUEUE_MEMBERS="+strings.Join(a.members, ","), "QUEUE_SECRETS_DIR="+filepath.Join(a.c.State, "secrets"),
		"QUEUE_RAFT_ADDRESS="+addrs[0], "QUEUE_API_ADDRESS="+addrs[1], "QUEUE_ROUTES_ADDRESS="+addrs[2], "QUEUE_BUS_ADDRESS="+addrs[3], "QUEUE_ADMIN_ADDRESS="+addrs[4], "LOG_FORMAT=text")}
	a.launchNode(name)
	return entry
}

// launchNode starts the process of a node that startNewNode has configured.
func (a *QueueAdmin) launchNode(name string) {
	a.t.Helper()
	node := a.addedNodes[name]
	log, err := os.OpenFile(filepath.Join(a.c.State, "logs", name+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		a.t.Fatal(err)
	}
	defer log.Close()
	node.cmd = exec.Command(filepath.Join(cluster.Bin(), "queue"))
	node.cmd.Env = append(node.env, "QUEUE_DATA_DIR="+node.dir)
	node.cmd.Stdout, node.cmd.Stderr = log, log
	node.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: 0, Setpgid: true}
	if err := node.cmd.Start(); err != nil {
		a.t.Fatal(err)
	}
}

// stopNode stops an added node with SIGTERM. It does nothing for other nodes.
func (a *QueueAdmin) stopNode(name string) {
	node := a.addedNodes[name]
	if node == nil || node.cmd == nil {
		return
	}
	_ = node.cmd.Process.Signal(syscall.SIGTERM)
	done := make(chan struct{})
	go func() { _ = node.cmd.Wait(); close(done) }()
	select {
	case <-done:
	case <-time.After(20 * time.Second):
		a.t.Errorf("%s does not stop", name)
		_ = node.cmd.Process.Kill()
		<-done
	}
	node.cmd = nil
}

// status returns the output of `queue status --json`. A degraded cluster is not an error.
func (a *QueueAdmin) status() (s struct {
	Installation, Leader string
	Nodes                []struct{ Name, Role, Error string }
}) {
	a.t.Helper()
	out, _ := a.run("status", "--json")
	from, to := strings.Index(out, "{"), strings.LastIndex(out, "}")
	if from < 0 || json.Unmarshal([]byte(out[from:to+1]), &s) != nil {
		a.t.Fatalf("status: %s", out)
	}
	return s
}

// voters returns the sorted names of the voting nodes.
func (a *QueueAdmin) voters() (names []string) {
	for _, n := range a.status().Nodes {
		if n.Role != "non-voter" {
			names = append(names, n.Name)
		}
	}
	slices.Sort(names)
	return names
}

// wantVoters fails the test unless exactly the named nodes vote. names must be sorted.
func (a *QueueAdmin) wantVoters(names ...string) {
	a.t.Helper()
	if got := a.voters(); !slices.Equal(got, names) {
		a.t.Fatalf("voters are %v, want %v", got, names)
	}
}

// producer submits async calls until it is stopped, and remembers the ids of those that were accepted.
type producer struct {
	accepted     sync.Map // element id → true
	count        atomic.Int64
	refused      atomic.Int64
	longestGapMs atomic.Int64 // longest time between two accepts of one caller
	stop         chan struct{}
	wg           sync.WaitGroup
}

func startProducer(c *cluster.Cluster, callers int) *producer {
	p := &producer{stop: make(chan struct{})}
	for range callers {
		p.wg.Go(func() {
			last := time.Now()
			for {
				select {
				case <-p.stop:
					return
				case <-time.After(20 * time.Millisecond):
				}
				resp, err := cluster.Client.Post(c.URL(0)+"/async-function/fun/x", "text/plain", strings.NewReader("call"))
				if err != nil {
					p.refused.Add(1)
					continue
				}
				_, _ = io.Copy(io.Discard, resp.Body)
				resp.Body.Close()
				if resp.StatusCode != http.StatusAccepted {
					p.refused.Add(1)
					continue
				}
				p.accepted.Store(resp.Header.Get("SlimFaas-Element-Id"), true)
				p.count.Add(1)
				gap := time.Since(last).Milliseconds()
				last = time.Now()
				for old := p.longestGapMs.Load(); gap > old && !p.longestGapMs.CompareAndSwap(old, gap); old = p.longestGapMs.Load() {
				}
			}
		})
	}
	return p
}

// waitForAccepted waits until n calls have been accepted.
func (p *producer) waitForAccepted(c *cluster.Cluster, n int64) {
	c.Eventually(20*time.Second, fmt.Sprintf("%d accepted calls", n), func() error {
		if got := p.count.Load(); got < n {
			return fmt.Errorf("%d", got)
		}
		return nil
	})
}

// stopAndVerify stops the producer and checks that every accepted call reached the function.
func (p *producer) stopAndVerify(t *testing.T, c *cluster.Cluster, rec Records) {
	t.Helper()
	close(p.stop)
	p.wg.Wait()
	c.Eventually(60*time.Second, "every accepted call has been delivered", func() error {
		seen := map[string]bool{}
		for _, record := range rec.requests(t, "fun") {
			seen[record.Header.Get("SlimFaas-Element-Id")] = true
		}
		missing := 0
		p.accepted.Range(func(id, _ any) bool {
			if !seen[id.(string)] {
				missing++
			}
			return true
		})
		if missing > 0 {
			return fmt.Errorf("%d of %d accepted calls are missing", missing, p.count.Load())
		}
		return nil
	})
	t.Logf("%d calls accepted and delivered, %d refused, longest gap of one caller %d ms", p.count.Load(), p.refused.Load(), p.longestGapMs.Load())
}

func startWithAdmin(t *testing.T, queues int) (*cluster.Cluster, Records, *QueueAdmin) {
	rec := NewRecords(t)
	c := cluster.Start(t, cluster.Options{Queues: queues, Functions: rec.functionsYAML(Function{name: "fun", annotations: map[string]string{"ReplicasMin": "1", "NumberParallelRequest": "32"}})})
	return c, rec, NewQueueAdmin(t, c)
}

// The queue grows from one node to three and five, and shrinks to three. Then the leader and a dead follower
// are replaced (fault Q16). There must always be two healthy voters, and no call may be lost. SLIMFAAS_FULL=1
// makes twenty replacements instead of two.
func TestOperateResizesQueueAndReplacesNodesUnderLoad(t *testing.T) {
	LimitedParallel(t)
	c, rec, admin := startWithAdmin(t, 1)
	load := startProducer(c, 3)
	one, two := admin.startNewNode("queue-1"), admin.startNewNode("queue-2")
	admin.mustRun("add", one, two)
	admin.wantVoters("queue-0", "queue-1", "queue-2")
	three, four := admin.startNewNode("queue-3"), admin.startNewNode("queue-4")
	admin.mustRun("add", three, four)
	admin.wantVoters("queue-0", "queue-1", "queue-2", "queue-3", "queue-4")
	admin.mustRun("transfer", "--to", "queue-3") // the edge must follow to a node that is not in its configuration
	admin.mustRun("remove", "queue-3", "queue-1")
	admin.stopNode("queue-3")
	admin.stopNode("queue-1")
	admin.wantVoters("queue-0", "queue-2", "queue-4")

	rounds := 2 // a leader and a dead follower
	if os.Getenv("SLIMFAAS_FULL") != "" {
		rounds = 20
	}
	for i := range rounds {
		s := admin.status()
		old := s.Leader
		if i%2 == 1 { // a dead follower
			for _, n := range s.Nodes {
				if n.Name != s.Leader && n.Name != "queue-0" {
					old = n.Name
				}
			}
			admin.stopNode(old)
		}
		if old == "queue-0" { // keep queue-0, the only node in the edge's configuration
			admin.mustRun("transfer")
			old = admin.status().Leader
		}
		admin.mustRun("replace", old, admin.startNewNode(fmt.Sprintf("node-%d", i+3)))
		admin.stopNode(old)
		if got := admin.voters(); len(got) != 3 || slices.Contains(got, old) {
			t.Fatalf("after replacing %s the voters are %v", old, got)
		}
	}
	load.stopAndVerify(t, c, rec)
	admin.mustRun("status")
}

func TestOperateBacksUpRestoresAndRecoversRealDirectories(t *testing.T) {
	LimitedParallel(t)
	c, rec, admin := startWithAdmin(t, 3)
	load := startProducer(c, 3)
	load.waitForAccepted(c, 50)
	file := filepath.Join(t.TempDir(), "backup")
	admin.mustRun("backup", file) // under load
	load.stopAndVerify(t, c, rec)
	if out := admin.mustRun("inspect", file); !strings.Contains(out, "checksum right") || !strings.Contains(out, "true") {
		t.Errorf("inspect: %s", out)
	}
	out, err := admin.run("inspect", filepath.Join(c.State, "queue-0"))
	if err == nil {
		t.Errorf("a running node's directory was read: %s", out)
	}
	c.Stop(syscall.SIGTERM)
	hashes := map[string]bool{}
	for i := range 3 {
		out := admin.mustRun("inspect", filepath.Join(c.State, fmt.Sprintf("queue-%d", i)))
		hashes[regexp.MustCompile(`hash ([0-9a-f]{16})`).FindStringSubmatch(out)[1]] = true
	}
	if len(hashes) != 1 {
		t.Errorf("three stopped nodes have %d states", len(hashes))
	}
	installation := regexp.MustCompile(`installation ([0-9a-f]{32})`).FindStringSubmatch(admin.mustRun("inspect", file))[1]

	t.Run("restore", func(t *testing.T) {
		for i := range 3 {
			name := fmt.Sprintf("queue-%d", i)
			dir := filepath.Join(c.State, name)
			if err := os.Rename(dir, filepath.Join(c.State, "before-"+name)); err != nil {
				t.Fatal(err)
			}
			cmd := exec.CommandContext(t.Context(), filepath.Join(cluster.Bin(), "queue"), "restore", file)
			cmd.Env = append(c.Env(), "QUEUE_NAME="+name, "QUEUE_DATA_DIR="+dir, "QUEUE_MEMBERS="+strings.Join(admin.members, ","))
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Fatalf("restore: %v %s", err, out)
			}
		}
		c.Run()
		again := startProducer(c, 2)
		again.waitForAccepted(c, 20)
		if s := admin.status(); s.Installation != installation {
			t.Errorf("the installation is %s, was %s", s.Installation, installation)
		}
		again.stopAndVerify(t, c, rec)
		c.Stop(syscall.SIGTERM)
	})
	t.Run("recover", func(t *testing.T) {
		dir := filepath.Join(c.State, "queue-0")
		cmd := exec.CommandContext(t.Context(), filepath.Join(cluster.Bin(), "queue"), "recover", "--data-dir", dir)
		cmd.Env = c.Env()
		cmd.Stdin = bytes.NewBufferString(installation + "\n") // the confirmation prompt
		if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "is alone") {
			t.Fatalf("recover: %v %s", err, out)
		}
		if out := admin.mustRun("inspect", dir); strings.Count(out, "member since") != 1 {
			t.Errorf("members after recover: %s", out)
		}
	})
}
