package app

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/operate"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/wireconnect"
)

// runCommand runs an operator subcommand against the cluster and returns its standard output.
func (c *cluster) runCommand(args ...string) (string, error) {
	c.t.Helper()
	s := operate.Settings{
		SecretsDir: c.secretsDir,
		ParseMember: func(text string) (raftnode.Member, error) {
			for _, m := range c.members {
				if m.Name == text {
					return m.toRaftMember(), nil
				}
			}
			return raftnode.Member{}, fmt.Errorf("%q was not started", text)
		},
		FormatMembers: func(list []raftnode.Member) string { return fmt.Sprint(list) },
	}
	for _, m := range c.members {
		s.Members = append(s.Members, m.toRaftMember())
	}
	return c.runCommandWithSettings(s, args...)
}

func (c *cluster) runCommandWithSettings(s operate.Settings, args ...string) (string, error) {
	c.t.Helper()
	return c.runCommandWithInput(strings.NewReader(""), s, args...)
}

// runCommandWithInput runs a subcommand that reads in as its standard input.
func (c *cluster) runCommandWithInput(in io.Reader, s operate.Settings, args ...string) (string, error) {
	c.t.Helper()
	var out, stderr bytes.Buffer
	err := operate.Run(context.Background(), args, s, operate.Streams{In: in, Out: &out, Err: &stderr})
	c.t.Logf("queue %s: %v\n%.2000q%s", strings.Join(args, " "), err, out.String(), stderr.String())
	return out.String(), err
}

func (c *cluster) mustRunCommand(args ...string) string {
	c.t.Helper()
	out, err := c.runCommand(args...)
	if err != nil {
		c.t.Fatalf("queue %s: %v", strings.Join(args, " "), err)
	}
	return out
}

// startJoiningNode starts a node that waits for `queue add`.
func (c *cluster) startJoiningNode(name string, configure ...func(*Config)) *testNode {
	c.t.Helper()
	node := c.startNode(c.configureJoiningNode(name, configure...))
	c.nodes = append(c.nodes, node)
	return node
}

// configureJoiningNode adds a node to c.members, and returns its configuration.
func (c *cluster) configureJoiningNode(name string, configure ...func(*Config)) Config {
	c.t.Helper()
	// One address each for Raft, the API, and the routes (the connections between the nodes' message buses).
	addresses := testkit.FreeAddresses(c.t, 3)
	c.members = append(c.members, Member{
		Name:          name,
		RaftAddress:   addresses[0],
		APIAddress:    addresses[1],
		RoutesAddress: addresses[2],
	})
	config := Config{
		Node: Node{
			Name:       name,
			DataDir:    c.t.TempDir(),
			Members:    slices.Clone(c.members),
			Join:       true,
			SecretsDir: c.secretsDir,
		},
		Listen: Listen{
			RaftAddress:   addresses[0],
			APIAddress:    addresses[1],
			RoutesAddress: addresses[2],
			BusAddress:    "127.0.0.1:0",
			AdminAddress:  "127.0.0.1:0",
		},
		Log: testLog(c.t),
	}
	for _, f := range configure {
		f(&config)
	}
	return config
}

func (c *cluster) nodeByName(name string) *testNode {
	for _, r := range c.nodes {
		if r != nil && r.config.Name == name {
			return r
		}
	}
	return nil
}

func (c *cluster) voterNames() (names []string) {
	for _, m := range c.waitForLeader().node.Members() {
		if m.Voter {
			names = append(names, m.Name)
		}
	}
	slices.Sort(names)
	return names
}

func (c *cluster) expectVoters(want ...string) {
	c.t.Helper()
	if got := c.voterNames(); !slices.Equal(got, want) {
		c.t.Fatalf("voters are %v, want %v", got, want)
	}
}

func exitCode(err error) int {
	var f operate.ExitError
	switch {
	case err == nil:
		return 0
	case errors.As(err, &f):
		return f.Code
	}
	return 1
}

// submitCalls enqueues n async calls to a function named "f" at the current leader, and returns their IDs.
func (c *cluster) submitCalls(n int) (ids [][]byte) {
	c.t.Helper()
	for range n {
		id := newID()
		op := acceptOp(id, "f", "payload of "+hex.EncodeToString(id))
		c.retryOnLeader(func(client wireconnect.QueueServiceClient) (bool, error) {
			resp, err := client.Submit(c.t.Context(), connect.NewRequest(&wire.SubmitRequest{Ops: []*wire.Op{op}}))
			return err == nil && resp.Msg.GetResults()[0].GetCode() == wire.Code_CODE_OK, err
		})
		ids = append(ids, id)
	}
	return ids
}

// retryOnLeader runs step against the current leader until it returns true, because leadership may be changing.
// step must be safe to repeat.
func (c *cluster) retryOnLeader(step func(wireconnect.QueueServiceClient) (bool, error)) {
	c.t.Helper()
	c.eventually("a response from the leader", func() bool {
		// The client authenticates as an edge.
		ok, err := step(c.clientAs("edge", c.waitForLeader()))
		if err != nil && connect.CodeOf(err) != connect.CodeUnavailable {
			c.t.Fatal(err)
		}
		return ok
	})
}

// hasCall reports whether the queue has a call with this ID.
func (c *cluster) hasCall(id []byte) (found bool) {
	c.t.Helper()
	c.retryOnLeader(func(client wireconnect.QueueServiceClient) (bool, error) {
		resp, err := client.GetCall(c.t.Context(), connect.NewRequest(&wire.GetCallRequest{Id: id}))
		if err != nil {
			return false, err
		}
		found = resp.Msg.GetCall() != nil
		return true, nil
	})
	return found
}

func (c *cluster) expectCallsStored(ids [][]byte) {
	c.t.Helper()
	for _, id := range ids {
		if !c.hasCall(id) {
			c.t.Fatalf("call %x is lost", id)
		}
	}
}

// waitForEqualState waits until the named nodes have the same state hash.
func (c *cluster) waitForEqualState(names ...string) {
	c.t.Helper()
	c.eventually("equal states of "+strings.Join(names, ", "), func() bool {
		hashes := map[uint64]bool{}
		for _, name := range names {
			c.nodeByName(name).node.View(func(m *fsm.Machine) { hashes[m.Hash()] = true })
		}
		return len(hashes) == 1
	})
}

func TestClusterGrowsToFiveAndShrinksToThree(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		ids := c.submitCalls(20)
		joiningNode := c.startJoiningNode("queue-1")
		if err := joiningNode.checkReady(); err == nil || !strings.Contains(err.Error(), "queue add") {
			t.Errorf("a node that waits is ready, or does not say for what it waits: %v", err)
		}
		c.startJoiningNode("queue-2")
		// The add and remove subcommands refuse to leave an even number of voters.
		if _, err := c.runCommand("add", "queue-1"); exitCode(err) != operate.ExitUsage {
			t.Errorf("two voters: %v", err)
		}
		c.mustRunCommand("add", "queue-1", "queue-2")
		c.expectVoters("queue-0", "queue-1", "queue-2")
		ids = append(ids, c.submitCalls(20)...)
		c.waitForEqualState("queue-0", "queue-1", "queue-2")
		if out := c.mustRunCommand("add", "queue-1", "queue-2"); !strings.Contains(out, "is now a voter") {
			// repeating the command is a no-op
			t.Errorf("repeated queue add printed %q, want it to contain %q", out, "is now a voter")
		}

		c.startJoiningNode("queue-3")
		c.startJoiningNode("queue-4")
		c.mustRunCommand("add", "queue-3", "queue-4")
		c.expectVoters("queue-0", "queue-1", "queue-2", "queue-3", "queue-4")
		ids = append(ids, c.submitCalls(20)...)
		c.waitForEqualState("queue-0", "queue-1", "queue-2", "queue-3", "queue-4")
		// The output gives four nodes the role "voter" and one the role "leader". The summary line has a second
		// "leader".
		if out := c.mustRunCommand("status"); strings.Count(out, "voter") != 4 || strings.Count(out, "leader") != 2 {
			t.Errorf("queue status printed %q, want voter 4 times and leader twice", out)
		}

		leader := c.waitForLeader().config.Name
		other := "queue-1"
		if leader == other {
			other = "queue-2"
		}
		if _, err := c.runCommand("remove", other); exitCode(err) != operate.ExitUsage {
			t.Errorf("four voters: %v", err)
		}
		c.mustRunCommand("remove", leader, other) // the leader transfers leadership first
		remainingVoters := c.voterNames()
		if len(remainingVoters) != 3 || slices.Contains(remainingVoters, leader) || slices.Contains(remainingVoters, other) {
			t.Fatalf("left are %v", remainingVoters)
		}
		removed := c.nodeByName(leader)
		c.eventually("the removed node says so", func() bool {
			err := removed.checkReady()
			return err != nil && strings.Contains(err.Error(), "removed")
		})
		c.stopNode(removed)
		c.stopNode(c.nodeByName(other))
		ids = append(ids, c.submitCalls(20)...)
		c.waitForEqualState(remainingVoters...)
		c.expectCallsStored(ids)
		if _, err := c.runCommand("remove", remainingVoters[0], remainingVoters[1],
			remainingVoters[2]); exitCode(err) != operate.ExitUsage {
			t.Errorf("removing all voters: %v", err)
		}
	})
}

// Routes need real sockets, so this test runs in real time.
func TestAddedNodesJoinTheBus(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	c := newCluster(t, 1, tolerateStalls)
	c.waitForLeader()
	for _, names := range [][]string{{"queue-1", "queue-2"}, {"queue-3", "queue-4"}} {
		c.startJoiningNode(names[0], tolerateStalls)
		c.startJoiningNode(names[1], tolerateStalls)
		c.mustRunCommand("add", names[0], names[1])
	}
	// Each node's bus server connects to those of the other four.
	c.eventually("a mesh of five", func() bool {
		return len(c.nodeByName("queue-0").busServer.ConnectedPeerNames()) == 4 &&
			len(c.nodeByName("queue-4").busServer.ConnectedPeerNames()) == 4
	})
}

func TestReplacedMembershipSurvivesRestart(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		ids := c.submitCalls(10)
		foundingMembers := c.members[:3]
		stoppedNode := c.nodeByName("queue-1")
		if stoppedNode == c.waitForLeader() {
			stoppedNode = c.nodeByName("queue-2")
		}
		c.stopNode(stoppedNode)
		out, err := c.runCommand("status")
		if !strings.Contains(out, "format unknown") {
			t.Errorf("status vouches for the data of a node that is down: %s", out)
		}
		if exitCode(err) != operate.ExitDegraded {
			t.Errorf("status of a cluster with a dead node: %v", err)
		}
		c.startJoiningNode("queue-3")
		c.mustRunCommand("replace", stoppedNode.config.Name, "queue-3")
		oldLeader := c.waitForLeader().config.Name
		c.startJoiningNode("queue-4")
		c.mustRunCommand("replace", oldLeader, "queue-4") // the leader can be replaced too
		remainingVoters := c.voterNames()
		if len(remainingVoters) != 3 || !slices.Contains(remainingVoters, "queue-3") ||
			!slices.Contains(remainingVoters, "queue-4") ||
			slices.Contains(remainingVoters, oldLeader) {
			t.Fatalf("voters are %v", remainingVoters)
		}
		c.stopNode(c.nodeByName(oldLeader))
		ids = append(ids, c.submitCalls(10)...)

		// Restart the voters, the founding one with the member list (QUEUE_MEMBERS) of its first start. The Raft
		// log supplies the current membership, including the addresses that this list lacks.
		for _, name := range remainingVoters {
			r := c.nodeByName(name)
			c.stopNode(r)
			config := r.config
			if slices.ContainsFunc(foundingMembers, func(m Member) bool { return m.Name == name }) {
				config.Members = foundingMembers
			}
			c.nodes = append(c.nodes, c.startNode(config))
		}
		c.expectVoters(remainingVoters...)
		c.expectCallsStored(ids)
		for range 3 {
			before := c.waitForLeader().config.Name
			c.mustRunCommand("transfer")
			c.eventually("another leader", func() bool { return c.waitForLeader().config.Name != before })
		}
		c.mustRunCommand("transfer", "--to", "queue-4")
		if l := c.waitForLeader().config.Name; l != "queue-4" {
			t.Errorf("leader after the transfer = %s, want queue-4", l)
		}
	})
}

func TestLaggingNonVoterIsNotPromoted(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.submitCalls(1)
		// Addresses for Raft, the API and the routes between message buses, on which nothing listens.
		addresses := testkit.FreeAddresses(t, 3)
		// Add a member whose node is never started.
		c.members = append(c.members, Member{
			Name:          "queue-9",
			RaftAddress:   addresses[0],
			APIAddress:    addresses[1],
			RoutesAddress: addresses[2],
		})
		out, err := c.runCommand("replace", "queue-0", "queue-9", "--wait", "3s")
		if err == nil {
			t.Error("queue replace with a node that never starts succeeded, want an error")
		}
		if want := "queue-9 is not a voter yet"; !strings.Contains(out, want) {
			t.Errorf("queue replace printed %q (error %v), want it to contain %q", out, err, want)
		}
		c.expectVoters("queue-0", "queue-1", "queue-2")
		c.submitCalls(1)
		c.mustRunCommand("remove", "queue-9")
	})
}

func TestRemovalThatLosesQuorumIsRefused(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 5)
		c.submitCalls(1)
		leader := c.waitForLeader()
		var others []string
		for _, m := range c.members {
			if m.Name != leader.config.Name {
				others = append(others, m.Name)
			}
		}
		c.stopNode(c.nodeByName(others[0]))
		c.stopNode(c.nodeByName(others[1]))
		if _, err := c.runCommand("remove", others[2], others[3], "--wait", "10s"); err == nil ||
			!strings.Contains(err.Error(), "would be alive") {
			t.Errorf("removing live voters without a quorum left: %v", err)
		}
		c.mustRunCommand("remove", others[0], others[1])
		c.submitCalls(1)
	})
}

func TestBackupInspectRestoreAndRecover(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		ids := c.submitCalls(30)
		file := filepath.Join(t.TempDir(), "backup")
		c.mustRunCommand("backup", file)
		if _, err := c.runCommand("backup", file); err == nil {
			t.Error("an old backup was replaced")
		}
		backupBytes := c.mustRunCommand("backup", "-")
		var hash uint64
		c.waitForLeader().node.View(func(m *fsm.Machine) { hash = m.Hash() })
		out := c.mustRunCommand("inspect", file)
		// inspect prints a row per function. The row of "f" must show its 30 calls.
		if !strings.Contains(out, fmt.Sprintf("hash %016x", hash)) || !regexp.MustCompile(`(?m)^f +30 `).MatchString(out) {
			t.Errorf("queue inspect printed %q, want hash %016x and 30 calls of f", out, hash)
		}
		streamedFile := filepath.Join(t.TempDir(), "streamed")
		if err := os.WriteFile(streamedFile, []byte(backupBytes), 0o600); err != nil {
			t.Fatal(err)
		}
		if out := c.mustRunCommand("inspect", streamedFile); !strings.Contains(out, fmt.Sprintf("hash %016x", hash)) {
			t.Errorf("inspect of what went through the standard output: %s", out)
		}
		damaged, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		damaged[len(damaged)/2] ^= 1
		corruptFile := filepath.Join(t.TempDir(), "damaged")
		if err := os.WriteFile(corruptFile, damaged, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := c.runCommand("inspect", corruptFile); err == nil {
			t.Error("a damaged backup was read")
		}
		idsAfterBackup := c.submitCalls(5) // not in the backup

		if _, err := c.runCommand("inspect", c.nodeByName("queue-0").config.DataDir); err == nil {
			t.Error("the directory of a running node was read")
		}
		runningConfig := c.nodeByName("queue-0").config
		liveSettings := operate.Settings{
			Name:    runningConfig.Name,
			DataDir: runningConfig.DataDir,
			Members: runningConfig.raftMembers(),
		}
		// --move-aside moves the existing data into a before-restore-* subdirectory, instead of refusing to
		// restore.
		if _, err := c.runCommandWithSettings(liveSettings, "restore", "--move-aside", file); err == nil ||
			!strings.Contains(err.Error(), "running node") {
			t.Errorf("restoring into the directory of a running node: %v", err)
		}
		configs := []Config{}
		for _, name := range []string{"queue-0", "queue-1", "queue-2"} {
			r := c.nodeByName(name)
			configs = append(configs, r.config)
			c.stopNode(r)
		}
		out = c.mustRunCommand("inspect", configs[0].DataDir)
		if !strings.Contains(out, "belongs to queue-0") || !regexp.MustCompile(`(?m)^f +35 `).MatchString(out) {
			t.Errorf("queue inspect printed %q, want queue-0 as the owner and 35 calls of f", out)
		}
		// The installation ID identifies the cluster, and must survive a restore.
		installation := regexp.MustCompile(`installation ([0-9a-f]{32})`).FindStringSubmatch(out)[1]

		// recover turns one surviving data directory into a cluster of one node. Unlike restore, it needs no
		// backup.
		recovered := &cluster{t: t, secretsDir: c.secretsDir, tokens: c.tokens, members: slices.Clone(c.members)}
		dir := t.TempDir()
		if err := os.CopyFS(dir, os.DirFS(configs[2].DataDir)); err != nil {
			t.Fatal(err)
		}
		if _, err := recovered.runCommand("recover", "--data-dir", dir, "--installation", "another"); err == nil {
			t.Error("recovered what is another installation's")
		}
		recovered.mustRunCommand("recover", "--data-dir", dir, "--installation", installation)
		config := configs[2]
		config.DataDir = dir
		recovered.nodes = append(recovered.nodes, recovered.startNode(config))
		recovered.expectVoters("queue-2")
		recovered.expectCallsStored(ids)
		recovered.expectCallsStored(idsAfterBackup)
		recovered.startJoiningNode("queue-8")
		recovered.startJoiningNode("queue-9")
		recovered.mustRunCommand("add", "queue-8", "queue-9")
		recovered.waitForEqualState("queue-2", "queue-8", "queue-9")
		recovered.expectCallsStored(recovered.submitCalls(3))
		for _, x := range recovered.nodes {
			x.shutdown(t)
		}

		// Restore over the old data.
		overwritten := &cluster{t: t, secretsDir: c.secretsDir, tokens: c.tokens, members: c.members}
		for _, config := range configs {
			s := operate.Settings{Name: config.Name, DataDir: config.DataDir, Members: config.raftMembers()}
			hash := regexp.MustCompile(`hash \w+`).FindString(overwritten.mustRunCommand("inspect", config.DataDir))
			if _, err := overwritten.runCommandWithSettings(s, "restore", "--move-aside", corruptFile); err == nil {
				t.Fatal("a damaged backup was restored")
			}
			if out := overwritten.mustRunCommand("inspect", config.DataDir); !strings.Contains(out, hash) {
				t.Fatalf("a failed restore changed the directory: %s", out)
			}
			for range 2 { // repeating it must keep the data that the first run moved
				if _, err := overwritten.runCommandWithSettings(s, "restore", "--move-aside", file); err != nil {
					t.Fatal(err)
				}
			}
			oldDataDirs, _ := filepath.Glob(filepath.Join(config.DataDir, "before-restore-*")) // the pattern is valid
			isOldData := func(dir string) bool { return strings.Contains(overwritten.mustRunCommand("inspect", dir), hash) }
			if len(oldDataDirs) != 2 || !slices.ContainsFunc(oldDataDirs, isOldData) {
				t.Fatalf("want the old data in one of two directories, got %v", oldDataDirs)
			}
			overwritten.nodes = append(overwritten.nodes, overwritten.startNode(config))
		}
		overwritten.expectVoters("queue-0", "queue-1", "queue-2")
		overwritten.expectCallsStored(ids)
		if slices.ContainsFunc(idsAfterBackup, overwritten.hasCall) {
			t.Error("a call accepted after the backup came back")
		}
		for _, node := range overwritten.nodes {
			node.shutdown(t)
		}

		// Restore into empty directories.
		restored := &cluster{t: t, secretsDir: c.secretsDir, tokens: c.tokens, members: c.members}
		for _, config := range configs {
			config.DataDir = t.TempDir()
			s := operate.Settings{Name: config.Name, DataDir: config.DataDir}
			for _, m := range config.Members {
				s.Members = append(s.Members, m.toRaftMember())
			}
			if _, err := restored.runCommandWithSettings(s, "restore", corruptFile); err == nil {
				t.Fatal("a damaged backup was restored")
			}
			config.DataDir = t.TempDir()
			s.DataDir = config.DataDir
			if _, err := restored.runCommandWithInput(strings.NewReader(backupBytes), s, "restore", "-"); err != nil {
				t.Fatal(err)
			}
			if _, err := restored.runCommandWithSettings(s, "restore", file); !errors.Is(err, raftnode.ErrDirNotEmpty) {
				t.Fatalf("restored over a state: %v", err)
			}
			restored.nodes = append(restored.nodes, restored.startNode(config))
		}
		restored.expectVoters("queue-0", "queue-1", "queue-2")
		restored.expectCallsStored(ids)
		for _, id := range idsAfterBackup {
			if restored.hasCall(id) {
				t.Error("a call accepted after the backup came back")
			}
		}
		restored.expectCallsStored(restored.submitCalls(3))
		restored.waitForEqualState("queue-0", "queue-1", "queue-2")
		if s := restored.mustRunCommand("status"); !strings.Contains(s, installation) {
			t.Errorf("the installation has another id: %s", s)
		}
	})
}

func TestCommandsPrintHelpAndRejectInvalidArguments(t *testing.T) {
	t.Parallel()
	c := &cluster{t: t}
	for _, name := range []string{
		"status", "members", "add", "remove", "replace", "transfer", "backup", "restore", "recover", "inspect",
	} {
		out, err := c.runCommand(name, "--help")
		if err != nil {
			t.Errorf("queue %s --help failed: %v", name, err)
		}
		if !strings.HasPrefix(out, "queue "+name) {
			t.Errorf("queue %s --help printed %q, want it to begin with the command", name, out)
		}
		if !strings.Contains(out, "Exit status") {
			t.Errorf("queue %s --help printed %q, want it to contain %q", name, out, "Exit status")
		}
		if !slices.Contains(operate.CommandNames(), name) || !strings.Contains(operate.Usage(), "queue "+name) {
			t.Errorf("%s is not listed", name)
		}
		if _, err := c.runCommand(name, "--nonsense"); exitCode(err) != operate.ExitUsage {
			t.Errorf("queue %s --nonsense: exit status = %d (%v), want %d", name, exitCode(err), err, operate.ExitUsage)
		}
	}
	for _, args := range [][]string{
		{"dance"}, {"add"}, {"remove"}, {"replace", "a"}, {"backup"}, {"restore", "a", "b"}, {"inspect", "a", "b"},
		{"recover", "a"}, {"status", "a"},
	} {
		if _, err := c.runCommand(args...); exitCode(err) != operate.ExitUsage {
			t.Errorf("queue %v: exit status = %d (%v), want %d", args, exitCode(err), err, operate.ExitUsage)
		}
	}
	for _, dir := range []string{"", t.TempDir()} {
		const want = "--secrets or QUEUE_SECRETS_DIR"
		if _, err := c.runCommand("status", "--secrets", dir); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("queue status without a token in %q: error = %v, want it to contain %q", dir, err, want)
		}
	}
}
