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

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// QueueAdmin runs bin/queue commands against a cluster, as an operator would. It can also start additional
// queue nodes. The test manages those itself; the cluster's supervisor, bin/local, does not know them.
type QueueAdmin struct {
	t             *testing.T
	c             *cluster.Cluster
	MemberEntries []string // "name=host:ports" entries of QUEUE_MEMBERS, for all nodes ever started
	AddedNodes    map[string]*addedNode
}

// addedNode is a queue node that QueueAdmin started.
type addedNode struct {
	cmd          *exec.Cmd
	DataDir      string
	adminAddress string // address of the admin listener
	Env          []string
}

// NewQueueAdmin returns a QueueAdmin for c. The nodes that it starts are stopped when the test ends.
func NewQueueAdmin(t *testing.T, c *cluster.Cluster) *QueueAdmin {
	admin := &QueueAdmin{t: t, c: c, AddedNodes: map[string]*addedNode{}}
	admin.MemberEntries = admin.clusterEntries()
	t.Cleanup(func() { // stop the cluster first: its nodes may need the added ones for a Raft majority
		c.Stop(syscall.SIGTERM)
		for name := range admin.AddedNodes {
			admin.StopNode(name)
		}
	})
	return admin
}

// clusterEntries returns the entries of the cluster's own nodes, which come first in MemberEntries.
func (a *QueueAdmin) clusterEntries() (entries []string) {
	for name, ports := range a.c.Ports() {
		if strings.HasPrefix(name, "queue-") {
			entries = append(entries, fmt.Sprintf("%s=127.0.0.1:%d:%d:%d", name, ports["raft"], ports["api"], ports["routes"]))
		}
	}
	slices.Sort(entries)
	return entries
}

// Run runs a subcommand of bin/queue and returns its output.
func (a *QueueAdmin) Run(args ...string) (string, error) {
	a.t.Helper()
	ctx, cancel := context.WithTimeout(a.t.Context(), 90*time.Second)
	defer cancel()
	cmd := exec.CommandContext(ctx, filepath.Join(cluster.Bin(), "queue"), args...)
	entries := slices.Clone(a.MemberEntries)
	copy(entries, a.clusterEntries()) // a stack that restarts beside others can get other ports
	cmd.Env = append(a.c.Env(), "QUEUE_MEMBERS="+strings.Join(entries, ","),
		"QUEUE_SECRETS_DIR="+filepath.Join(a.c.State, "secrets"))
	out, err := cmd.CombinedOutput()
	a.t.Logf("queue %s: %v\n%s", strings.Join(args, " "), err, out)
	return string(out), err
}

// MustRun is like Run but fails the test if the command fails.
func (a *QueueAdmin) MustRun(args ...string) string {
	a.t.Helper()
	out, err := a.Run(args...)
	if err != nil {
		a.t.Fatalf("queue %s: %v", strings.Join(args, " "), err)
	}
	return out
}

// StartNewNode configures and starts a node that waits until an operator adds it to the Raft cluster. It
// returns the node's QUEUE_MEMBERS entry.
func (a *QueueAdmin) StartNewNode(name string) string {
	a.t.Helper()
	memberEntry := a.ConfigureNewNode(name)
	a.LaunchNode(name)
	return memberEntry
}

// ConfigureNewNode is like StartNewNode, but leaves the start to LaunchNode.
func (a *QueueAdmin) ConfigureNewNode(name string) string {
	a.t.Helper()
	addrs := testkit.FreeAddresses(a.t, 5)
	port := func(i int) string { return strings.TrimPrefix(addrs[i], "127.0.0.1:") }
	memberEntry := fmt.Sprintf("%s=127.0.0.1:%s:%s:%s", name, port(0), port(1), port(2))
	a.MemberEntries = append(a.MemberEntries, memberEntry)
	a.AddedNodes[name] = &addedNode{
		DataDir:      a.t.TempDir(),
		adminAddress: addrs[4],
		Env: append(a.c.Env(),
			"QUEUE_NAME="+name, "QUEUE_JOIN=true", "QUEUE_MEMBERS="+strings.Join(a.MemberEntries,
				","), "QUEUE_SECRETS_DIR="+filepath.Join(a.c.State, "secrets"),
			"QUEUE_RAFT_ADDRESS="+addrs[0], "QUEUE_API_ADDRESS="+addrs[1], "QUEUE_ROUTES_ADDRESS="+
				addrs[2], "QUEUE_BUS_ADDRESS="+addrs[3], "QUEUE_ADMIN_ADDRESS="+addrs[4], "LOG_FORMAT=text"),
	}
	return memberEntry
}

// LaunchNode starts the process of a node that StartNewNode has already configured. Tests call it to restart
// such a node with its existing data directory.
func (a *QueueAdmin) LaunchNode(name string) {
	a.t.Helper()
	node := a.AddedNodes[name]
	logFile, err := os.OpenFile(filepath.Join(a.c.State, "logs", name+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		a.t.Fatal(err)
	}
	defer logFile.Close()
	node.cmd = exec.Command(filepath.Join(cluster.Bin(), "queue"))
	node.cmd.Env = append(node.Env, "QUEUE_DATA_DIR="+node.DataDir)
	node.cmd.Stdout = logFile
	node.cmd.Stderr = logFile
	node.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := node.cmd.Start(); err != nil {
		a.t.Fatal(err)
	}
}

// NodeProcess returns the process of an added node, or nil before its launch and after its stop.
func (a *QueueAdmin) NodeProcess(name string) *os.Process {
	if cmd := a.AddedNodes[name].cmd; cmd != nil {
		return cmd.Process
	}
	return nil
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
	case <-time.After(testkit.Timeout(20 * time.Second)):
		a.t.Errorf("%s does not stop", name)
		_ = node.cmd.Process.Kill()
		<-done
	}
	node.cmd = nil
}

// Status returns the output of `queue status --json`. A degraded cluster is not an error.
func (a *QueueAdmin) Status() (status struct {
	Installation, Leader string
	Nodes                []struct{ Name, Role, Error string }
}) {
	a.t.Helper()
	out, _ := a.Run("status", "--json")
	jsonStart, jsonEnd := strings.Index(out, "{"), strings.LastIndex(out, "}")
	if jsonStart < 0 || json.Unmarshal([]byte(out[jsonStart:jsonEnd+1]), &status) != nil {
		a.t.Fatalf("status: %s", out)
	}
	return status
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

// ExpectVoters fails the test unless exactly the named nodes vote. names must be sorted.
func (a *QueueAdmin) ExpectVoters(names ...string) {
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
	_ = node.cmd.Wait() // the error only says that the process was killed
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
	case <-time.After(testkit.Timeout(30 * time.Second)):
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
		for path, wantText := range map[string]string{"/ready": "", "/metrics": "\nslimfaas_queue_votes 1\n"} {
			res, err := cluster.Client.Get("http://" + a.AddedNodes[name].adminAddress + path)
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
			case !strings.Contains(string(body), wantText):
				return fmt.Errorf("%s lacks %q", path, wantText)
			}
		}
		return nil
	})
}

// RunOnDataDir runs a subcommand of bin/queue with the environment and the data directory of an added node.
// It is for subcommands that work on the files of a stopped node.
func (a *QueueAdmin) RunOnDataDir(name string, args ...string) error {
	a.t.Helper()
	node := a.AddedNodes[name]
	cmd := exec.CommandContext(a.t.Context(), filepath.Join(cluster.Bin(), "queue"), args...)
	cmd.Env = append(node.Env, "QUEUE_DATA_DIR="+node.DataDir)
	out, err := cmd.CombinedOutput()
	a.t.Logf("queue %s on %s: %v\n%s", strings.Join(args, " "), name, err, out)
	return err
}
