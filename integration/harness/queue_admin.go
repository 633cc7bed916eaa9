package harness

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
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
	Members    []string // QUEUE_MEMBERS entries of all nodes ever started
	AddedNodes map[string]*addedNode
}

// addedNode is a queue node that QueueAdmin started.
type addedNode struct {
	cmd   *exec.Cmd
	Dir   string
	admin string // address of the admin listener
	env   []string
}

// NewQueueAdmin returns a QueueAdmin for c. The nodes that it starts are stopped when the test ends.
func NewQueueAdmin(t *testing.T, c *cluster.Cluster) *QueueAdmin {
	admin := &QueueAdmin{t: t, c: c, AddedNodes: map[string]*addedNode{}}
	for name, p := range c.Ports() {
		if strings.HasPrefix(name, "queue-") {
			admin.Members = append(admin.Members, fmt.Sprintf("%s=127.0.0.1:%d:%d:%d", name, p["raft"], p["api"], p["routes"]))
		}
	}
	slices.Sort(admin.Members)
	t.Cleanup(func() { // stop the stack first: it may need the added nodes for a majority
		c.Stop(syscall.SIGTERM)
		for name := range admin.AddedNodes {
			admin.StopNode(name)
		}
	})
	return admin
}

// Run runs a subcommand of bin/queue and returns its output.
func (a *QueueAdmin) Run(args ...string) (string, error) {
	a.t.Helper()
	ctx, cancel := context.WithTimeout(a.t.Context(), 90*time.Second)
	defer cancel()
	cmd := exec.CommandContext(ctx, filepath.Join(cluster.Bin(), "queue"), args...)
	cmd.Env = append(a.c.Env(), "QUEUE_MEMBERS="+strings.Join(a.Members, ","),
		"QUEUE_SECRETS_DIR="+filepath.Join(a.c.State, "secrets"))
	out, err := cmd.CombinedOutput()
	a.t.Logf("queue %s: %v\n%s", strings.Join(args, " "), err, out)
	return string(out), err
}

// MustRun is like run but fails the test if the command fails.
func (a *QueueAdmin) MustRun(args ...string) string {
	a.t.Helper()
	out, err := a.Run(args...)
	if err != nil {
		a.t.Fatalf("queue %s: %v", strings.Join(args, " "), err)
	}
	return out
}

// StartNewNode starts a node that waits to be added, and returns its QUEUE_MEMBERS entry.
func (a *QueueAdmin) StartNewNode(name string) string {
	a.t.Helper()
	addrs := testkit.FreeAddresses(a.t, 5)
	port := func(i int) string { return strings.TrimPrefix(addrs[i], "127.0.0.1:") }
	entry := fmt.Sprintf("%s=127.0.0.1:%s:%s:%s", name, port(0), port(1), port(2))
	a.Members = append(a.Members, entry)
	a.AddedNodes[name] = &addedNode{Dir: a.t.TempDir(), admin: addrs[4], env: append(a.c.Env(),
		"QUEUE_NAME="+name, "QUEUE_JOIN=true", "QUEUE_MEMBERS="+strings.Join(a.Members,
			","), "QUEUE_SECRETS_DIR="+filepath.Join(a.c.State, "secrets"),
		"QUEUE_RAFT_ADDRESS="+addrs[0], "QUEUE_API_ADDRESS="+addrs[1], "QUEUE_ROUTES_ADDRESS="+
			addrs[2], "QUEUE_BUS_ADDRESS="+addrs[3], "QUEUE_ADMIN_ADDRESS="+addrs[4], "LOG_FORMAT=text")}
	a.LaunchNode(name)
	return entry
}

// LaunchNode starts the process of a node that StartNewNode has configured.
func (a *QueueAdmin) LaunchNode(name string) {
	a.t.Helper()
	node := a.AddedNodes[name]
	log, err := os.OpenFile(filepath.Join(a.c.State, "logs", name+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		a.t.Fatal(err)
	}
	defer log.Close()
	node.cmd = exec.Command(filepath.Join(cluster.Bin(), "queue"))
	node.cmd.Env = append(node.env, "QUEUE_DATA_DIR="+node.Dir)
	node.cmd.Stdout, node.cmd.Stderr = log, log
	node.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: 0, Setpgid: true}
	if err := node.cmd.Start(); err != nil {
		a.t.Fatal(err)
	}
}

// StopNode stops an added node with SIGTERM. It does nothing for other nodes.
func (a *QueueAdmin) StopNode(name string) {
	node := a.AddedNodes[name]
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

// Status returns the output of `queue status --json`. A degraded cluster is not an error.
func (a *QueueAdmin) Status() (s struct {
	Installation, Leader string
	Nodes                []struct{ Name, Role, Error string }
}) {
	a.t.Helper()
	out, _ := a.Run("status", "--json")
	from, to := strings.Index(out, "{"), strings.LastIndex(out, "}")
	if from < 0 || json.Unmarshal([]byte(out[from:to+1]), &s) != nil {
		a.t.Fatalf("status: %s", out)
	}
	return s
}

// Voters returns the sorted names of the voting nodes.
func (a *QueueAdmin) Voters() (names []string) {
	for _, n := range a.Status().Nodes {
		if n.Role != "non-voter" {
			names = append(names, n.Name)
		}
	}
	slices.Sort(names)
	return names
}

// WantVoters fails the test unless exactly the named nodes vote. names must be sorted.
func (a *QueueAdmin) WantVoters(names ...string) {
	a.t.Helper()
	if got := a.Voters(); !slices.Equal(got, names) {
		a.t.Fatalf("voters are %v, want %v", got, names)
	}
}

// KillNode sends SIGKILL to a node that QueueAdmin started.
func (a *QueueAdmin) KillNode(name string) {
	a.t.Helper()
	node := a.AddedNodes[name]
	if err := node.cmd.Process.Kill(); err != nil {
		a.t.Fatal(err)
	}
	_ = node.cmd.Wait() // it reports the kill
	node.cmd = nil
}

// WaitForExit waits until an added node exits by itself, and returns its log from logOffset on.
func (a *QueueAdmin) WaitForExit(name string, logOffset int) string {
	a.t.Helper()
	node := a.AddedNodes[name]
	exited := make(chan struct{})
	go func() { _ = node.cmd.Wait(); close(exited) }()
	select {
	case <-exited:
		node.cmd = nil
	case <-time.After(30 * time.Second):
		_ = node.cmd.Process.Kill()
		<-exited
		node.cmd = nil
		a.t.Fatalf("%s did not exit by itself: %s", name, a.NodeLog(name)[logOffset:])
	}
	return a.NodeLog(name)[logOffset:]
}

// NodeLog returns the log of an added node.
func (a *QueueAdmin) NodeLog(name string) string {
	raw, err := os.ReadFile(filepath.Join(a.c.State, "logs", name+".log"))
	if err != nil {
		a.t.Fatal(err)
	}
	return string(raw)
}

// WaitUntilVoting waits until an added node is a voter and is ready.
func (a *QueueAdmin) WaitUntilVoting(name string) {
	a.t.Helper()
	a.c.Eventually(60*time.Second, name+" votes and is ready", func() error {
		for path, want := range map[string]string{"/ready": "", "/metrics": "\nslimfaas_queue_votes 1\n"} {
			res, err := cluster.Client.Get("http://" + a.AddedNodes[name].admin + path)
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

// RunOffline runs a subcommand of bin/queue with the environment of an added node.
func (a *QueueAdmin) RunOffline(name string, args ...string) error {
	a.t.Helper()
	node := a.AddedNodes[name]
	cmd := exec.CommandContext(a.t.Context(), filepath.Join(cluster.Bin(), "queue"), args...)
	cmd.Env = append(node.env, "QUEUE_DATA_DIR="+node.Dir)
	out, err := cmd.CombinedOutput()
	a.t.Logf("queue %s on %s: %v\n%s", strings.Join(args, " "), name, err, out)
	return err
}
