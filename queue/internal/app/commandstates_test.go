package app

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode"
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// electionWait is that of package operate, for the default election timeout.
const electionWait = 3 * time.Second

// operatorCommand is a row of the table. The node "faulty" is in the state under test. Beside it, the cluster has
// three founders and the node "healthy", which leads unless the command adds it.
type operatorCommand struct {
	line            string // the arguments of the queue program, if run is nil
	run             func(*faultyCluster)
	addsFaultyNode  bool
	needsFaultyNode bool // the command can succeed only after the repair
}

var operatorCommands = map[string]operatorCommand{
	"transfer":     {line: "transfer --to faulty", needsFaultyNode: true},
	"add":          {line: "add faulty healthy", addsFaultyNode: true, needsFaultyNode: true},
	"remove":       {line: "remove healthy faulty"},
	"replace":      {line: "replace faulty spare"},
	"replace with": {line: "replace queue-1 faulty", addsFaultyNode: true, needsFaultyNode: true},
	"rejoin":       {run: (*faultyCluster).rejoin},
	"backup":       {run: func(c *faultyCluster) { c.mustRunCommand("backup", filepath.Join(c.t.TempDir(), "backup")) }},
	"stop":         {run: (*faultyCluster).restartLeader},
}

const neverStarted = "never started"

var nodeStates = map[string]func(*faultyCluster){
	neverStarted:         func(*faultyCluster) {},
	"down":               (*faultyCluster).kill,
	"cannot be reached":  func(c *faultyCluster) { c.cut(c.links[:1]) },
	"reaches nobody":     func(c *faultyCluster) { c.cut(c.links[1:]) },
	"full disk":          (*faultyCluster).fillDisk,
	"receiving snapshot": (*faultyCluster).needSlowSnapshot,
	"killed meanwhile":   (*faultyCluster).killSoon,
}

// TestOperatorCommandsInEveryNodeState has a twin with real processes in integration/faults.
func TestOperatorCommandsInEveryNodeState(t *testing.T) {
	t.Parallel()
	for name, command := range operatorCommands {
		for state := range nodeStates {
			t.Run(name+","+state, func(t *testing.T) {
				if name != "transfer" {
					testkit.SkipIfShort(t)
					testkit.SkipUnderRace(t)
				}
				testkit.Simulate(t, func(t *testing.T) { checkCommandInState(t, command, state) })
			})
		}
	}
}

func checkCommandInState(t *testing.T, command operatorCommand, state string) {
	c := newFaultyCluster(t, 3, "healthy")
	if state != neverStarted {
		c.start()
	}
	if !command.addsFaultyNode {
		c.mustRunCommand("add", "healthy", "faulty", "--non-voter")
		c.mustRunCommand("add", "healthy", "--allow-even")
		if state != neverStarted {
			c.mustRunCommand("add", "faulty")
		}
		c.mustRunCommand("transfer", "--to", "healthy")
	}
	args := strings.Fields(command.line)
	if slices.Contains(args, "spare") {
		c.startJoiningNode("spare", withSmallLog)
	}
	defer c.startWrites()()

	nodeStates[state](c)
	switch {
	case command.run != nil:
		command.run(c)
	case command.needsFaultyNode:
		// A node that only reaches nobody still follows, so no result is wrong for every state.
		_, _ = c.runCommand(append(args, "--wait", "4s")...)
	default:
		c.mustRunCommand(args...)
	}
	time.Sleep(electionWait) // a pause must end without the repair

	if c.isMember() {
		c.repair()
		if command.addsFaultyNode {
			c.mustRunCommand(args...)
		}
		c.mustRunCommand("add", "faulty", "--allow-even")
	}
	for _, voter := range c.voterNames() {
		c.mustRunCommand("transfer", "--to", voter, "--wait", "30s")
		c.submitCalls(1)
	}
}

// faultyCluster is a cluster with a joining node "faulty", whose disk and Raft links the test controls.
type faultyCluster struct {
	*cluster
	config      Config
	links       []*testkit.Proxy // the first leads to the node, and the others away from it
	usedPercent atomic.Int64
	killed      chan struct{} // closed when a kill has cut the links; nil without one
}

// withSmallLog lets a few MiB of writes compact the log.
func withSmallLog(config *Config) {
	allowStreams(config)
	config.StoreBytes = 1 << 30
	config.adjustNode = func(node *raftnode.Config) {
		node.SnapshotBytes = 1 << 20
		node.TrailingBytes = 64 << 10
		node.MaxPayloadLogBytes = 64 << 10
		node.StatDisk = func(string) (disk.Space, error) { return smallDisk(0), nil }
	}
}

func smallDisk(usedPercent int64) disk.Space {
	const total = 100 << 20
	return disk.Space{UsedPercent: float64(usedPercent), FreeBytes: total - usedPercent<<20, TotalBytes: total}
}

// newFaultyCluster starts the founders and the joining nodes, but not the faulty one.
func newFaultyCluster(t *testing.T, founders int, joining ...string) *faultyCluster {
	c := &faultyCluster{cluster: newCluster(t, founders, withSmallLog)}
	c.submitCalls(1)
	for _, name := range joining {
		c.startJoiningNode(name, withSmallLog)
	}
	c.config = c.configureJoiningNode("faulty", withSmallLog)
	for i, member := range slices.Backward(c.config.Members) {
		link := testkit.NewProxy(t, member.RaftAddress)
		c.links = append(c.links, link)
		c.config.Members[i].RaftAddress = link.Addr()
	}
	c.members[len(c.members)-1].RaftAddress = c.links[0].Addr()
	adjustNode := c.config.adjustNode
	c.config.adjustNode = func(node *raftnode.Config) {
		adjustNode(node)
		node.StatDisk = func(string) (disk.Space, error) { return smallDisk(c.usedPercent.Load()), nil }
	}
	return c
}

func (c *faultyCluster) start() { c.restart(c.config) }

func (c *faultyCluster) restart(config Config) {
	c.nodes = append(c.nodes, c.startNode(config))
	c.putFunction("f", subscribeToOrders(0, 0))
}

func (c *faultyCluster) stop() {
	if node := c.nodeByName("faulty"); node != nil {
		c.stopNode(node)
	}
}

func (c *faultyCluster) isMember() bool {
	members := c.waitForLeader().node.Members()
	return slices.ContainsFunc(members, func(m raftnode.Member) bool { return m.Name == "faulty" })
}

func (c *faultyCluster) kill() {
	c.killAfter(0)
	<-c.killed
	c.stop()
}

// killSoon kills the node just after its first response to a command.
func (c *faultyCluster) killSoon() {
	c.links[0].SetFaults(testkit.Faults{Delay: 20 * time.Millisecond})
	c.killAfter(50 * time.Millisecond)
}

// killAfter resets the node's links before it stops, so that the others see a crash.
func (c *faultyCluster) killAfter(delay time.Duration) {
	node, killed := c.nodeByName("faulty"), make(chan struct{})
	c.killed = killed
	time.AfterFunc(delay, func() {
		for _, link := range c.links {
			link.Refuse()
			link.ResetConnections()
		}
		node.cancel()
		close(killed)
	})
}

// cut drops all requests on the links, until the first ones have timed out.
func (c *faultyCluster) cut(links []*testkit.Proxy) {
	for _, link := range links {
		link.SetFaults(testkit.Faults{DropUp: true})
	}
	time.Sleep(7 * time.Second)
}

func (c *faultyCluster) fillDisk() {
	c.usedPercent.Store(97)
	time.Sleep(2 * time.Second) // the node checks its disk every second
}

// needSlowSnapshot lets the node miss more than the log keeps. The snapshot takes about ten seconds.
func (c *faultyCluster) needSlowSnapshot() {
	c.stop()
	client := c.clientAs("edge", c.waitForLeader())
	for range 48 {
		c.submit(client, acceptOp(newID(), "f", strings.Repeat("x", 48<<10)))
	}
	c.links[0].SetFaults(testkit.Faults{Delay: 120 * time.Millisecond})
	c.start()
	if c.isMember() {
		c.eventually("a snapshot in transit", func() bool {
			files, _ := os.ReadDir(filepath.Join(c.config.DataDir, "state"))
			return len(files) > 1
		})
	}
}

func (c *faultyCluster) repair() {
	if c.killed != nil {
		<-c.killed
		c.stop()
	}
	for _, link := range c.links {
		link.SetFaults(testkit.Faults{})
		if c.killed != nil {
			link.Accept(c.t)
		}
	}
	c.usedPercent.Store(0)
	if c.nodeByName("faulty") == nil {
		c.start()
	}
}

func (c *faultyCluster) rejoin() {
	wasRunning, isKilled := c.nodeByName("faulty") != nil, c.killed != nil
	if wasRunning && isKilled {
		c.repair()
		defer c.killSoon() // also while it rejoins
	}
	c.stop()
	var installation string
	c.waitForLeader().node.View(func(m *fsm.Machine) { installation = m.InstallationID() })
	if err := raftnode.PrepareRejoin(c.config.DataDir, "faulty", installation); err != nil {
		c.t.Fatal(err)
	}
	if wasRunning {
		c.start()
	}
}

func (c *faultyCluster) restartLeader() {
	leader := c.waitForLeader()
	c.stopNode(leader)
	time.Sleep(electionWait)
	c.restart(leader.config)
}

// startWrites sends calls, keyed data writes and stream messages through the edges' client. The test fails if one of
// them does, or takes longer than electionWait.
func (c *cluster) startWrites() (stop func()) {
	c.putFunction("f", subscribeToOrders(0, 0))
	c.awaitSubscribers("f")
	options := queueclient.Options{Token: c.tokens["edge"], Log: testLog(c.t)}
	for _, m := range c.members {
		options.Endpoints = append(options.Endpoints, "http://"+m.APIAddress)
	}
	client, order := queueclient.New(options), newOrder(c.t, "")
	checkResult := func(result *wire.OpResult, err error) error {
		if err == nil && result.GetCode() != wire.Code_CODE_OK {
			return fmt.Errorf("refused: %v", result)
		}
		return err
	}
	writes := map[string]func(context.Context) error{
		"call": func(ctx context.Context) error { return checkResult(client.Do(ctx, acceptOp(newID(), "f", "x"))) },
		"stream message": func(ctx context.Context) error {
			return checkResult(client.Publish(ctx, &wire.PublishMessage{Id: newID(), Stream: "orders", Payload: order.Payload}))
		},
		"data write": func(ctx context.Context) error {
			response, err := client.ForwardDataRequest(ctx, &wire.DataRequest{
				Method:         http.MethodPost,
				Table:          wire.DataTable_DATA_TABLE_SETS,
				Id:             []byte("value"),
				Body:           []byte("x"),
				IdempotencyKey: rand.Text(),
			})
			if err == nil && response.GetAnswer().GetStatus() != http.StatusOK {
				return fmt.Errorf("refused: %v", response)
			}
			return err
		},
	}
	var writers sync.WaitGroup
	var isStopped atomic.Bool
	for kind, write := range writes {
		writers.Go(func() {
			for ; !isStopped.Load(); time.Sleep(400 * time.Millisecond) {
				ctx, cancel := context.WithTimeout(c.t.Context(), electionWait)
				err := write(ctx)
				cancel()
				if err != nil {
					c.t.Errorf("%s at %s = %v, want success", kind, time.Now().Format(time.StampMilli), err)
					return
				}
			}
		})
	}
	return func() {
		isStopped.Store(true)
		writers.Wait()
		client.Close()
	}
}
