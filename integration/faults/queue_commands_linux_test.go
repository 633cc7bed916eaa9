package faults

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// electionWait is how long the queue may take to elect a leader, with the default election timeout.
const electionWait = 3 * time.Second

// queueCommand is a row of the table. The node "faulty" is in the state under test. Beside it, the queue has three
// founders and the node "healthy", which leads unless the command adds it.
type queueCommand struct {
	line            string // the arguments of the queue program, if run is nil; $NAME is a node with its addresses
	run             func(*faultyQueue)
	addsFaultyNode  bool
	needsFaultyNode bool // the command can succeed only after the repair
}

var queueCommands = map[string]queueCommand{
	"transfer":     {line: "transfer --to faulty", needsFaultyNode: true},
	"add":          {line: "add $faulty $healthy", addsFaultyNode: true, needsFaultyNode: true},
	"remove":       {line: "remove healthy faulty"},
	"replace":      {line: "replace faulty $spare"},
	"replace with": {line: "replace queue-1 $faulty", addsFaultyNode: true, needsFaultyNode: true},
	"rejoin":       {run: (*faultyQueue).rejoin},
	"backup":       {run: func(q *faultyQueue) { q.MustRun("backup", filepath.Join(q.t.TempDir(), "backup")) }},
	"stop":         {run: (*faultyQueue).restartLeader},
}

const neverStarted, fullDisk = "never started", "full disk"

var queueNodeStates = map[string]func(*faultyQueue){
	neverStarted:         func(*faultyQueue) {},
	"down":               func(q *faultyQueue) { q.KillNode("faulty") },
	"cannot be reached":  func(q *faultyQueue) { q.cut(q.links[:1]) },
	"reaches nobody":     func(q *faultyQueue) { q.cut(q.links[1:]) },
	fullDisk:             (*faultyQueue).fillDisk,
	"receiving snapshot": (*faultyQueue).needSlowSnapshot,
	"killed meanwhile":   (*faultyQueue).killSoon,
}

// Its small size is the test of the same name in queue/internal/app.
func TestOperatorCommandsInEveryNodeState(t *testing.T) {
	if !harness.NewChaos(t).IsFullSize {
		t.Skip("starts 56 stacks: make chaos has it")
	}
	for name, command := range queueCommands {
		for state := range queueNodeStates {
			t.Run(name+","+state, func(t *testing.T) {
				harness.TimedParallel(t)
				checkQueueCommand(t, command, state)
			})
		}
	}
}

func checkQueueCommand(t *testing.T, command queueCommand, state string) {
	q := startFaultyQueue(t, state)
	if !command.addsFaultyNode {
		q.MustRun(q.expand("add $healthy $faulty --non-voter")...)
		q.MustRun(q.expand("add $healthy --allow-even")...)
		if state != neverStarted {
			q.MustRun(q.expand("add $faulty")...)
		}
		q.MustRun("transfer", "--to", "healthy")
	}
	if strings.Contains(command.line, "$spare") {
		q.entries["spare"] = q.StartNewNode("spare")
	}
	defer q.startWrites()()

	queueNodeStates[state](q)
	switch {
	case command.run != nil:
		command.run(q)
	case command.needsFaultyNode:
		// A node that only reaches nobody still follows, so no result is wrong for every state.
		_, _ = q.Run(q.expand(command.line + " --wait 4s")...)
	default:
		q.MustRun(q.expand(command.line)...)
	}
	q.keepWriting(electionWait) // a pause must end without the repair

	if q.isMember() {
		q.repair()
		if command.addsFaultyNode {
			q.MustRun(q.expand(command.line)...)
		}
		q.MustRun(q.expand("add $faulty --allow-even")...)
	}
	for _, voter := range q.Voters() {
		q.MustRun("transfer", "--to", voter, "--wait", "30s")
		harness.Must(t, q.write("/async-function/fun/x", nil))
	}
}

// faultyQueue is a stack with a joining queue node "faulty", whose disk and Raft links the test controls.
type faultyQueue struct {
	*harness.QueueAdmin
	t        *testing.T
	c        *cluster.Cluster
	entries  map[string]string // of the joining nodes, as in QUEUE_MEMBERS
	links    []*testkit.Proxy  // the first leads to the node, and the others away from it
	dir      string
	isKilled bool
}

func startFaultyQueue(t *testing.T, state string) *faultyQueue {
	q := &faultyQueue{t: t, dir: t.TempDir()}
	if state == fullDisk {
		testkit.NewFragileDisk(t, q.dir)
	}
	q.c = cluster.Start(t, cluster.Options{Functions: harness.NewRecords(t).FunctionsYAML(harness.Function{
		Name:        "fun",
		Annotations: map[string]string{"ReplicasMin": "1", "SubscribeStream": "orders"},
	})})
	q.QueueAdmin = harness.NewQueueAdmin(t, q.c)
	q.entries = map[string]string{"healthy": q.StartNewNode("healthy")}
	q.ConfigureNewNode("faulty")
	var proxied []string
	for _, entry := range slices.Backward(q.MemberEntries) {
		_, addresses, _ := strings.Cut(entry, "=")
		raftAddress := strings.Join(strings.Split(addresses, ":")[:2], ":")
		link := testkit.NewProxy(t, raftAddress)
		q.links = append(q.links, link)
		proxied = append(proxied, strings.Replace(entry, raftAddress, link.Addr(), 1))
	}
	q.entries["faulty"] = proxied[0]
	q.MemberEntries[len(q.MemberEntries)-1] = proxied[0]
	node := q.AddedNodes["faulty"]
	node.DataDir = q.dir
	node.Env = append(node.Env, "QUEUE_MEMBERS="+strings.Join(proxied, ","), "QUEUE_DISK_BALLAST_BYTES=0")
	if state != neverStarted {
		q.LaunchNode("faulty")
	}
	return q
}

func (q *faultyQueue) expand(line string) []string {
	return strings.Fields(os.Expand(line, func(name string) string { return q.entries[name] }))
}

func (q *faultyQueue) isMember() bool { return strings.Contains(q.MustRun("members"), "faulty") }

// killSoon kills the node at about the time of its first response to a command.
func (q *faultyQueue) killSoon() {
	q.isKilled = true
	q.links[0].SetFaults(testkit.Faults{Delay: 50 * time.Millisecond})
	process := q.NodeProcess("faulty")
	time.AfterFunc(170*time.Millisecond, func() { _ = process.Kill() })
}

// cut drops all requests on the links, until the first ones have timed out.
func (q *faultyQueue) cut(links []*testkit.Proxy) {
	for _, link := range links {
		link.SetFaults(testkit.Faults{DropUp: true})
	}
	q.keepWriting(7 * time.Second)
}

func (q *faultyQueue) fillDisk() {
	filler, err := os.Create(filepath.Join(q.dir, "filler"))
	harness.Must(q.t, err)
	defer filler.Close()
	var stats syscall.Statfs_t
	harness.Must(q.t, syscall.Statfs(q.dir, &stats))
	harness.Must(q.t, syscall.Fallocate(int(filler.Fd()), 0, 0, int64(stats.Bavail-stats.Blocks/30)*stats.Bsize))
	testkit.Eventually(q.t, testkit.Deadline, "the node has halted its log", func() bool {
		return strings.Contains(q.NodeLog("faulty"), "halted")
	})
}

// needSlowSnapshot lets the node miss more than the log keeps. The snapshot takes over ten seconds.
func (q *faultyQueue) needSlowSnapshot() {
	q.StopNode("faulty")
	for i := range 210 {
		harness.Must(q.t, q.write(fmt.Sprint("/data/sets/large", i%4), make([]byte, 1_000_000)))
	}
	q.links[0].SetFaults(testkit.Faults{Delay: 120 * time.Millisecond})
	q.LaunchNode("faulty")
	if q.isMember() {
		testkit.Eventually(q.t, testkit.Deadline, "a snapshot in transit", func() bool {
			files, _ := os.ReadDir(filepath.Join(q.dir, "state"))
			return len(files) > 1
		})
	}
}

func (q *faultyQueue) repair() {
	for _, link := range q.links {
		link.SetFaults(testkit.Faults{})
	}
	harness.Must(q.t, os.RemoveAll(filepath.Join(q.dir, "filler")))
	if q.isKilled {
		q.StopNode("faulty") // reaps the process
	}
	if q.NodeProcess("faulty") == nil {
		q.LaunchNode("faulty")
	}
}

func (q *faultyQueue) rejoin() {
	wasRunning := q.NodeProcess("faulty") != nil
	q.StopNode("faulty")
	harness.Must(q.t, q.RunOnDataDir("faulty", "rejoin", q.Status().Installation))
	if wasRunning {
		q.LaunchNode("faulty")
	}
	if q.isKilled {
		q.killSoon()
	}
}

func (q *faultyQueue) restartLeader() {
	q.StopNode("healthy")
	q.keepWriting(electionWait)
	q.LaunchNode("healthy")
}

func (q *faultyQueue) write(path string, body []byte) error {
	header := http.Header{}
	if strings.HasPrefix(path, "/data/") {
		header.Set("Idempotency-Key", rand.Text())
	}
	status, response, err := q.c.Do(0, http.MethodPost, path, header, body)
	if status >= http.StatusMultipleChoices {
		return fmt.Errorf("POST %s = %d %s, want success", path, status, response)
	}
	return err
}

func (q *faultyQueue) keepWriting(duration time.Duration) {
	testkit.Consistently(q.t, duration, "all writes succeed", func() bool { return !q.t.Failed() })
}

// startWrites sends calls, keyed data writes and stream messages. The test fails if one of them does, or takes longer
// than electionWait.
func (q *faultyQueue) startWrites() (stop func()) {
	var writers sync.WaitGroup
	stopped := make(chan struct{})
	for _, path := range []string{"/async-function/fun/x", "/data/sets/value", "/publish-stream/orders/x"} {
		q.c.Eventually(testkit.Deadline, "the first write", func() error { return q.write(path, []byte("x")) })
		writers.Go(func() {
			var longest time.Duration
			for {
				select {
				case <-stopped:
					testkit.CheckDuration(q.t, "the slowest POST "+path, longest, electionWait)
					return
				case <-time.After(100 * time.Millisecond):
				}
				startedAt := time.Now()
				if err := q.write(path, []byte("x")); err != nil {
					q.t.Error(err)
				}
				longest = max(longest, time.Since(startedAt))
			}
		})
	}
	return func() {
		close(stopped)
		writers.Wait()
	}
}
