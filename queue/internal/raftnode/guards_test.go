package raftnode

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/logstore"
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// waitForAdmission waits until every running node is admitted: its data directory is verified and it may
// vote.
func (c *cluster) waitForAdmission() {
	c.t.Helper()
	defer func() {
		for _, n := range c.nodes {
			if n != nil && c.t.Failed() {
				progress := n.gate.leaderProgress.Load()
				c.t.Logf("%s is %v, leader progress %+v, raft %v", n.Name(), n.peerCoordinator.admissionState(), progress,
					n.raft.Stats())
			}
		}
	}()
	eventually(c.t, "admission of every node", func() bool {
		for _, n := range c.nodes {
			if n != nil && n.peerCoordinator.admissionState() != admission.Admitted {
				return false
			}
		}
		return true
	})
}

// startExpectingRejectedDir starts node i and returns the error with which it rejects its directory, either in
// Open or after consulting its peers.
func (c *cluster) startExpectingRejectedDir(i int) error {
	c.t.Helper()
	n, err := Open(c.configs[i])
	if err != nil {
		return err
	}
	c.nodes[i] = n
	defer c.kill(i)
	select {
	case err := <-n.FatalError():
		if n.peerCoordinator.admissionState() == admission.Admitted {
			c.t.Error("the node was admitted although it rejected its directory")
		}
		return err
	case <-time.After(10 * time.Second):
		c.t.Fatalf("the node is %v after 10 s, want it to reject its directory", n.peerCoordinator.admissionState())
		return nil
	}
}

// A node refuses a data directory that is damaged, outdated or not its own. PrepareRejoin, the operator's
// remedy, discards the directory so that the leader refills it.
func TestLostOrRolledBackDirectoryIsRejectedUntilRejoin(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		// Small limits make the nodes take snapshots and compact their logs early.
		c := newCluster(t, 3, func(config *Config) {
			config.SnapshotEntries = 50
			config.TrailingBytes = 4 << 10
			config.MaxPayloadLogBytes = 4 << 10
		})
		c.waitForLeader()
		c.waitForAdmission()
		// PrepareRejoin must be told which cluster to rejoin. A cluster is identified by this installation ID.
		c.mustPropose([]raftcmd.Command{raftcmd.SetInstallation{ID: "the-cluster"}})
		for i := range uint64(30) {
			c.mustPropose(acceptCallCommands(i+1, []byte("payload")))
		}
		const victim = 1
		dir := c.configs[victim].Dir
		c.kill(victim)
		olderCopyDir := copyDir(t, dir)
		c.start(victim)
		for i := range uint64(200) {
			c.mustPropose(acceptCallCommands(1000+i, []byte("payload")))
		}
		c.waitForEqualStates()
		eventually(t, "peers to record the node's progress", func() bool {
			for i, n := range c.nodes {
				if i == victim {
					continue
				}
				n.peerCoordinator.mu.Lock()
				recorded := n.peerCoordinator.admission.Peers[c.configs[victim].Name].CurrentProgress.CommitIndex
				n.peerCoordinator.mu.Unlock()
				if recorded < c.nodes[victim].CommitIndex() {
					return false
				}
			}
			return true
		})
		// The file raft.db holds the node's term and vote, and the file "member" its identity. replaceDir with
		// the source "" only deletes the directory.
		for round, damage := range []struct {
			name    string
			prepare func()
			want    error
		}{
			{"raft.db rolled back", func() {
				replaceFile(t, filepath.Join(dir, "raft.db"), filepath.Join(olderCopyDir, "raft.db"))
			}, ErrRolledBackDir},
			{"directory rolled back", func() { replaceDir(t, dir, olderCopyDir) }, ErrRolledBackDir},
			{"directory deleted", func() { replaceDir(t, dir, "") }, ErrLostLog},
			{"log emptied", func() { _ = os.Truncate(filepath.Join(dir, "raft.db"), 0) }, ErrLostLog},
			{"identity lost", func() { _ = os.Remove(filepath.Join(dir, "member")) }, ErrLostLog},
			{"directory of another node", func() { replaceDir(t, dir, copyOpenDir(t, c.configs[2].Dir)) }, ErrForeignDir},
		} {
			name := damage.name
			c.kill(victim)
			damage.prepare()
			err := c.startExpectingRejectedDir(victim)
			if name == "raft.db rolled back" && errors.Is(err, ErrLostLog) {
				t.Log("the older raft.db refers to a segment that has been compacted, so ErrLostLog is correct")
				damage.want = ErrLostLog
			}
			if !errors.Is(err, damage.want) {
				t.Fatalf("%s: rejected with %v, want %v", name, err, damage.want)
			}
			if !errors.Is(damage.want, ErrForeignDir) && !strings.Contains(err.Error(), "queue rejoin ") {
				t.Fatalf("%s: rejected with %v, want advice to run queue rejoin", name, err)
			}
			if name == "directory of another node" {
				replaceDir(t, dir, "")
			}
			if err := PrepareRejoin(dir, c.configs[victim].Name, "the-cluster"); err != nil {
				t.Fatalf("%s: PrepareRejoin() failed: %v", name, err)
			}
			startedAt := time.Now()
			c.start(victim)
			c.waitForAdmission()
			withoutLog := t.TempDir()
			for _, file := range []string{"member", peersFile} {
				replaceFile(t, filepath.Join(withoutLog, file), filepath.Join(dir, file))
			}
			if err := CheckOtherMember(withoutLog, c.configs[victim].Name, nil); err != nil {
				t.Errorf("%s: could not rejoin again if the log were lost now: %v", name, err)
			}
			c.waitForEqualStates()
			t.Logf("%s: refused, rejoined after %v", name, time.Since(startedAt).Round(10*time.Millisecond))
			c.mustPropose(acceptCallCommands(uint64(10_000+round), nil))
			eventually(t, "peers to record the node's new progress", func() bool {
				ok := true
				for i, n := range c.nodes {
					if i != victim {
						n.peerCoordinator.mu.Lock()
						ok = ok && n.peerCoordinator.admission.Peers[c.configs[victim].Name].CurrentProgress.CommitIndex >=
							c.nodes[victim].CommitIndex()
						n.peerCoordinator.mu.Unlock()
					}
				}
				return ok
			})
		}
		c.kill(victim)
		c.configs[victim].Dir = filepath.Join(t.TempDir(), "other")
		if err := PrepareRejoin(c.configs[victim].Dir, c.configs[victim].Name, "another-cluster"); err != nil {
			t.Fatal(err)
		}
		if err := c.startExpectingRejectedDir(victim); !errors.Is(err, ErrForeignDir) {
			t.Fatalf("joining another cluster: error = %v, want %v", err, ErrForeignDir)
		}
	})
}

// replaceFile overwrites path with the contents of the file source.
func replaceFile(t *testing.T, path, source string) {
	t.Helper()
	raw, err := os.ReadFile(source)
	if err == nil {
		err = os.WriteFile(path, raw, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// A node whose directory was wiped must not vote. Together with a lagging node, it could otherwise elect a
// leader that lacks a committed entry.
func TestEmptyNodeDoesNotVote(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.waitForAdmission()
		leader := c.waitForLeader()
		c.mustPropose([]raftcmd.Command{raftcmd.SetInstallation{ID: "the-cluster"}}) // the ID that PrepareRejoin needs below
		lagging, wiped := (leader+1)%3, (leader+2)%3
		c.kill(lagging)
		c.mustPropose(acceptCallCommands(1, nil)) // reaches only the leader and the node that will be wiped
		c.kill(leader)
		c.kill(wiped)
		replaceDir(t, c.configs[wiped].Dir, "")
		c.start(lagging)
		// The wiped node must neither vote nor campaign, and must report its lost log.
		n := c.start(wiped)
		select {
		case err := <-n.FatalError():
			if !errors.Is(err, ErrLostLog) {
				t.Fatalf("fatal error of the wiped node = %v, want %v", err, ErrLostLog)
			}
		case <-time.After(15 * time.Second):
			t.Fatalf("the wiped node is %v after 15 s, want it to stop", n.peerCoordinator.admissionState())
		}
		if c.nodes[lagging].IsLeader() {
			t.Fatal("the lagging node was elected although it lacks an acknowledged call")
		}
		if n.IsLeader() {
			t.Fatal("the wiped node was elected although it lacks an acknowledged call")
		}
		c.kill(wiped)
		if err := PrepareRejoin(c.configs[wiped].Dir, c.configs[wiped].Name, "the-cluster"); err != nil {
			t.Fatal(err)
		}
		n = c.start(wiped)
		laggingPeers := c.nodes[lagging].peerCoordinator
		// The wiped node is a voter in the Raft configuration, but it reports the state Refilling: it must
		// receive the log from a leader before it may vote.
		eventually(t, "status exchange with the refilling node", func() bool {
			return laggingPeers.countOtherVoters(func(o *admission.Peer) bool {
				return o.HasResponded && o.LastStatus.State == admission.Refilling.String()
			}) == 1
		})
		c.start(leader)
		c.waitForAdmission()
		c.waitForEqualStates()
		n.View(func(m *fsm.Machine) {
			if _, ok := m.Call(callID(1)); !ok {
				t.Fatal("an acknowledged call is lost")
			}
		})
	})
}

// Whichever bits flip in the log's files, the node either serves the same state or refuses to start.
func TestFlippedBitsAreNeverServed(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	c := newCluster(t, 1, func(config *Config) { config.SnapshotEntries = 60 })
	c.waitForLeader()
	for i := range uint64(100) {
		c.mustPropose(acceptCallCommands(i+1, []byte(strings.Repeat("payload ", 40))))
	}
	sum, err := payloadChecksum(c.nodes[0])
	if err != nil {
		t.Fatal(err)
	}
	// This is the format that startAndReadHash returns: the payloads' checksum, then the state's hash.
	want := strconv.FormatUint(sum, 10) + "-" + strconv.FormatUint(c.waitForEqualStates(), 10)
	c.kill(0)
	intactDir := copyDir(t, c.configs[0].Dir)
	const seed = 7
	random := rand.New(rand.NewPCG(seed, seed))
	cases := 8
	// SLIMFAAS_FULL selects the long version of the test.
	if os.Getenv("SLIMFAAS_FULL") != "" {
		cases = 200
	}
	var refusedCount, unchangedCount atomic.Int32
	t.Run("cases", func(t *testing.T) {
		for i := range cases {
			dir := copyDir(t, intactDir)
			name := flipBits(t, dir, random)
			t.Run(fmt.Sprintf("%d in %s (seed %d)", i, name, seed), func(t *testing.T) {
				t.Parallel() // each subtest spends most of its time waiting for an election
				got, stderr := startAndReadHash(t, processConfig{Name: c.configs[0].Name, Dir: dir})
				switch {
				case got == "":
					refusedCount.Add(1)
					if stderr == "" {
						t.Error("the node exited without an error message")
					}
				case got != want:
					t.Errorf("hash of the served state = %s, want %s", got, want)
				default:
					unchangedCount.Add(1)
				}
				if err := os.RemoveAll(dir); err != nil {
					t.Error(err)
				}
			})
		}
	})
	t.Logf("%d refused, %d unharmed", refusedCount.Load(), unchangedCount.Load())
	if refusedCount.Load() == 0 {
		t.Errorf("none of %d damaged directories was refused, want at least one", cases)
	}
}

// flipBits flips random bits in one file of a data directory, and returns the file's name.
func flipBits(t *testing.T, dir string, random *rand.Rand) (name string) {
	t.Helper()
	files := []string{filepath.Join(dir, "raft.db")}
	segments, _ := filepath.Glob(filepath.Join(dir, "log", "*.log"))
	files = append(append(files, segments...), filepath.Join(dir, logstore.SnapshotFile))
	path := files[random.IntN(len(files))]
	raw, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	usedBytes := len(bytes.TrimRight(raw, "\x00")) // segments are preallocated
	for range 1 + random.IntN(16) {
		raw[random.IntN(usedBytes)] ^= 1 << random.IntN(8)
	}
	if err := os.WriteFile(path, raw, 0o600); err != nil {
		t.Fatal(err)
	}
	return filepath.Base(path)
}

// startAndReadHash starts a node and returns the hash of the state it serves. If the node exits instead, hash
// is empty and stderr has its output. It uses a separate process, because damaged files may make the Raft and
// storage libraries panic in their own goroutines, where a test cannot recover.
func startAndReadHash(t *testing.T, config processConfig) (hash, stderr string) {
	t.Helper()
	config.ControlAddress = testkit.FreeAddresses(t, 1)[0]
	// Cases run in parallel, and a port that is in use would count as a refusal.
	config.Members = []Member{{Name: config.Name, RaftAddress: testkit.FreeAddresses(t, 1)[0]}}
	p := &nodeProcess{t: t, config: config}
	encoded, err := json.Marshal(config)
	if err != nil {
		t.Fatal(err)
	}
	var output bytes.Buffer
	p.command = exec.Command(os.Args[0])
	p.command.Env = append(os.Environ(), nodeProcessEnv+"="+string(encoded))
	p.command.Stderr = &output
	if p.stdin, err = p.command.StdinPipe(); err == nil {
		err = p.command.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	exited := make(chan struct{})
	go func() { defer close(exited); _ = p.command.Wait() }()
	defer func() {
		_ = p.command.Process.Kill()
		_ = p.stdin.Close()
		<-exited
	}()
	eventually(t, "the node to lead or exit", func() bool {
		select {
		case <-exited:
			hash, stderr = "", output.String()
			return true
		default:
		}
		if resp, _, err := p.request("leading", time.Second); err != nil || resp != "yes" {
			return false
		}
		hash, _, err = p.request("hash", testkit.Deadline)
		return err == nil
	})
	return hash, stderr
}

// A leader with a stalled disk is replaced within seconds, and its pending proposals fail in time.
func TestLeaderWithStalledWritesIsReplaced(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		const writeTimeout = 500 * time.Millisecond
		c := newStallingCluster(t, func(config *Config) { config.WriteTimeout = writeTimeout })
		c.waitForAdmission()
		oldLeader := c.waitForLeader()
		n := c.nodes[oldLeader]
		resume := c.stallDisk(oldLeader)
		startedAt := time.Now()
		var proposer sync.WaitGroup
		proposer.Go(func() {
			_, _, err := n.Propose(t.Context(), acceptCallCommands(1, nil))
			checkElapsed(t, "the proposal", startedAt, 5*time.Second)
			if !errors.Is(err, ErrOutcomeUnknown) {
				t.Errorf("Propose() on the stalled leader: error = %v, want %v", err, ErrOutcomeUnknown)
			}
		})
		eventually(t, "isolation", n.gate.isolated.Load)
		if took := time.Since(startedAt); took < writeTimeout || took > writeTimeout*5/4 {
			t.Errorf("isolated after %v, want just over %v", took, writeTimeout)
		}
		eventually(t, "another leader", func() bool {
			for i, other := range c.nodes {
				if i != oldLeader && other.IsServingAsLeader() {
					return true
				}
			}
			return false
		})
		if n.IsServingAsLeader() {
			t.Error("IsServingAsLeader() on the stalled node = true, want false")
		}
		if n.IsLeader() {
			t.Error("IsLeader() on the stalled node = true, want false")
		}
		t.Logf("another leads after %v", time.Since(startedAt).Round(time.Millisecond))
		proposer.Wait()
		resume()
		// gate.isolated is set while a stalled write keeps the node from exchanging Raft messages.
		eventually(t, "the old one follows", func() bool { return !n.gate.isolated.Load() && n.WriteStallDuration() == 0 })
		c.mustPropose(acceptCallCommands(2, nil))
		c.waitForEqualStates()
	})
}

// stallingCluster is a cluster of three nodes whose disks a test can stall.
type stallingCluster struct {
	*cluster
	resumed [3]atomic.Pointer[chan struct{}] // channels, because waiting for a mutex stops virtual time
}

func newStallingCluster(t *testing.T, adjustConfig func(*Config)) *stallingCluster {
	t.Helper()
	c := &stallingCluster{}
	nextNode := 0
	c.cluster = newCluster(t, len(c.resumed), func(config *Config) {
		resumed := &c.resumed[nextNode]
		nextNode++
		config.wrapLogFile = func(f logstore.LogAndStableStore) logstore.LogAndStableStore {
			return stallingFile{f, resumed}
		}
		adjustConfig(config)
	})
	return c
}

// stallDisk blocks the appends of node i until resume is called or the test ends.
func (c *stallingCluster) stallDisk(i int) (resume func()) {
	resumed := make(chan struct{})
	c.resumed[i].Store(&resumed)
	resume = sync.OnceFunc(func() { close(resumed) })
	c.t.Cleanup(resume)
	return resume
}

// stallingFile blocks appends while resumed holds an open channel.
type stallingFile struct {
	logstore.LogAndStableStore
	resumed *atomic.Pointer[chan struct{}]
}

func (h stallingFile) StoreLogs(logs []*raft.Log) error {
	if resumed := h.resumed.Load(); resumed != nil {
		<-*resumed
	}
	return h.LogAndStableStore.StoreLogs(logs)
}

// As a disk fills up, the node first rejects calls (by default at 85%), then transfers its leadership (90%),
// and finally stops appending to its log (95%).
func TestFillingDiskRejectsCallsThenTransfersThenStopsFollowing(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		var logs logBuffer
		var diskUsedPercents [3]atomic.Int64
		var nextNode atomic.Int32
		c := newCluster(t, 3, func(config *Config) {
			usedPercent := &diskUsedPercents[nextNode.Add(1)-1]
			config.Log = slog.New(slog.NewTextHandler(&logs, nil))
			config.StatDisk = func(string) (disk.Space, error) {
				return disk.Space{UsedPercent: float64(usedPercent.Load()), FreeBytes: 1 << 30, TotalBytes: 2 << 30}, nil
			}
		})
		c.waitForAdmission()
		leader := c.waitForLeader()
		n, usedPercent := c.nodes[leader], &diskUsedPercents[leader]
		usedPercent.Store(86)
		eventually(t, "refusal", func() bool { return n.CallRejectionReason() != "" })
		if got := n.disk.Level(); got != disk.LevelRejectCalls {
			t.Fatalf("disk level at 86 %% = %v, want %v", got, disk.LevelRejectCalls)
		}
		if !n.IsServingAsLeader() {
			t.Fatal("IsServingAsLeader() at 86 percent = false, want true")
		}
		usedPercent.Store(91)
		eventually(t, "another leader", func() bool { return !n.IsLeader() })
		if !logs.contains("disk nearly full; transferring leadership") {
			// The log line proves a deliberate transfer, as opposed to a lost election.
			t.Error("the leadership was not handed over")
		}
		c.mustPropose(acceptCallCommands(1, nil))
		usedPercent.Store(97)
		eventually(t, "the last level", func() bool { return n.disk.Level() == disk.LevelFull })
		before, err := n.diskLog.LastIndex()
		if err != nil {
			t.Fatal(err)
		}
		for i := range uint64(20) {
			c.mustPropose(acceptCallCommands(10+i, nil))
		}
		if after, _ := n.diskLog.LastIndex(); after > before+2 { // one message may have been on its way
			t.Errorf("the log of the full node grew from entry %d to %d, want at most 2 more", before, after)
		}
		usedPercent.Store(20)
		c.waitForEqualStates()
		eventually(t, "calls to be accepted again", func() bool { return n.CallRejectionReason() == "" })
	})
}

// logBuffer collects log output. It is safe for concurrent use.
type logBuffer struct {
	mu   sync.Mutex // guards text
	text strings.Builder
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *logBuffer) contains(part string) bool { return l.count(part) > 0 }

func (l *logBuffer) count(part string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.text.String(), part)
}

// Raft accepts the minimum and maximum QUEUE_ELECTION_TIMEOUT, and uses it for all three of its timeouts.
func TestElectionTimeoutIsPassedToRaft(t *testing.T) {
	t.Parallel()
	for _, timeout := range []time.Duration{100 * time.Millisecond, 30 * time.Second} {
		rc := raftConfig(Config{Name: "queue-0", ElectionTimeout: timeout}, newRaftLogger(slog.New(slog.DiscardHandler)))
		if err := raft.ValidateConfig(rc); err != nil {
			t.Errorf("ValidateConfig() with an election timeout of %v failed: %v", timeout, err)
		}
		got := [3]time.Duration{rc.HeartbeatTimeout, rc.ElectionTimeout, rc.LeaderLeaseTimeout}
		if want := [3]time.Duration{timeout, timeout, timeout}; got != want {
			t.Errorf("heartbeat, election and lease timeouts = %v, want %v", got, want)
		}
	}
}
