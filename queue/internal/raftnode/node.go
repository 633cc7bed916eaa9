// Package raftnode runs the state machine of a queue node on the Raft library: log, snapshots, leadership, one batcher for the
// commands of everybody, linearizable reads. No other package imports hashicorp/raft.
package raftnode

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
	statestore "github.com/slimfaas/slimfaas/queue/internal/storage/statestore"
	"github.com/slimfaas/slimfaas/shared/tlsconf"
)

// House values, in tests too.
const (
	// electionTimeout is the default of Config.ElectionTimeout.
	electionTimeout = 500 * time.Millisecond
	// ioTimeout of one RPC between nodes.
	ioTimeout = 5 * time.Second
	// maxAppendEntries is what the library puts into one append message, for it has no limit in bytes: 16 of command.MaxEntry are
	// 18 MiB. The filter adds more as long as they are small.
	maxAppendEntries = 16
	// logCacheEntries in memory, of at most 512 KiB each (rarely more).
	logCacheEntries = 32
	// connectionsPerPeer kept open.
	connectionsPerPeer = 3
	// stopTimeout bounds each step of Stop whatever its context says.
	stopTimeout = 5 * time.Second
)

// Config of a node.
type Config struct {
	Name string
	// Members of a first start, the same list on every node, this one included. Later the log says who is a member, and this
	// where those are that it lists.
	Members []Member
	// Join: a directory without state does not begin a cluster, it waits until it is added to one.
	Join bool
	// ListenAddress for the other nodes, host:port.
	ListenAddress string
	// TLS between the nodes; nil: unencrypted. Each shows a certificate that carries its name.
	TLS *tlsconf.Files
	// Dir holds log, snapshots and state; made if absent, one process at a time.
	Dir string
	Log *slog.Logger
	// LogKind is where entries are kept; empty: segments.
	LogKind LogKind
	// Clock is the wall clock, which stamps proposals and is compared with the other nodes'; nil: time.Now.
	Clock func() time.Time

	// SnapshotBytes of log after which a snapshot is made; 0: 64 MiB. It is by reference: the state is flushed, the log cut.
	SnapshotBytes int64
	// SnapshotEntries of log after which a snapshot is made however small they are; 0: 32,768.
	SnapshotEntries int
	// TrailingBytes of log kept behind a snapshot, so that a node that was away a moment needs none; 0: 64 MiB.
	TrailingBytes int64
	// PayloadLogBytes of log kept behind a snapshot while payloads of calls are in it that are not finished, and no more than four
	// times what these are; 0: 2 GiB, or a quarter of the disk where that is less.
	PayloadLogBytes int64

	// ElectionTimeout is how long the others wait for a silent leader before they elect, and a leader for a majority before it gives
	// up; 0: 500 ms, with which a dead leader is replaced in about a second. The same on every node.
	ElectionTimeout time.Duration
	// WriteTimeout is how long one write may take before a leader goes silent, so that another is elected; 0: 3 s.
	WriteTimeout time.Duration
	// Disk limits; zero: refuse at 85 %, hand over at 90 %, a ballast of 64 MiB.
	Disk disk.Limits
	// Rejoin is the installation id of the cluster that fills an empty directory; empty: an empty directory is refused where
	// there is a cluster already.
	Rejoin string

	// Of tests: faults of the disk.
	stat func(dir string) (disk.Space, error)
	file func(logFile) logFile
	// Of tests: another value for the constant meetSeldom.
	meetSeldom time.Duration
}

// Node is one member. Its methods may be called from any goroutine until Stop has returned.
type Node struct {
	config      Config
	log         *slog.Logger
	raft        *raft.Raft
	transport   *raft.NetworkTransport
	logStore    *diskLog
	counted     *countedLog // on checksummed
	store       *statestore.Store
	checksummed *checksummedLog
	snapshots   *snapshots
	disk        *disk.Disk
	watch       *disk.Watch
	filter      *filter
	peers       *peers
	lifeID      string // random, of this Open
	identity    atomic.Pointer[disk.Identity]
	identifying sync.Mutex // held while the identity is changed
	where       *addresses
	applier     *applier
	batcher     *batcher
	leadership  *leadership
	checks      leaderChecks
	changing    sync.Mutex // held while the membership is being changed, I/O included: one change at a time

	done     chan error // buffered: one failure
	failOnce sync.Once
	// life ends first thing in Stop; background is what Stop waits for.
	life       context.Context
	endLife    context.CancelFunc
	background sync.WaitGroup
	stopOnce   sync.Once
	stopErr    error
}

// Open starts the node: the state on disk, then the log above it as far as the cluster has committed it. A directory without state
// begins the cluster of the configuration together with the others, or waits to be added to one; one that lost its log is refused.
func Open(config Config) (_ *Node, err error) {
	config, err = config.complete()
	if err != nil {
		return nil, err
	}
	n := &Node{config: config, log: config.Log, done: make(chan error, 1), lifeID: randomID()}
	n.identity.Store(&disk.Identity{})
	// Not a child of any caller's context: the node's life ends with Stop, which has work to do in it.
	n.life, n.endLife = context.WithCancel(context.Background())
	var opened []func() error
	defer func() {
		if err == nil {
			return
		}
		n.endLife()
		for i := len(opened) - 1; i >= 0; i-- {
			err = errors.Join(err, opened[i]())
		}
		n.distrust(err)
	}()

	if err := os.MkdirAll(config.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("making the data directory: %w", err)
	}
	if reread, err := disk.Reread(config.Dir); err != nil {
		return nil, err
	} else if reread {
		config.Log.Warn("a write has failed before: the data directory is read anew from the disk", "dir", config.Dir)
	}
	if n.disk, err = disk.NewDisk(config.Dir, config.Disk, config.stat, config.Log); err != nil {
		return nil, fmt.Errorf("looking at the disk: %w", err)
	}
	if n.config.PayloadLogBytes == 0 {
		n.config.PayloadLogBytes = min(payloadLogBytes, n.disk.Space().Total/payloadLogShare)
	}
	n.watch = disk.NewWatch(writeSlots)
	if n.logStore, err = openLog(config.Dir, config.LogKind); err != nil {
		return nil, fmt.Errorf("%w. %s", err, admission.HowToRejoin(""))
	}
	opened = append(opened, n.logStore.Close)
	file := logFile(n.logStore)
	if config.file != nil {
		file = config.file(file)
	}
	n.checksummed = &checksummedLog{file: file, disk: n.disk, watch: n.watch, fail: n.fail}
	if n.snapshots, err = openSnapshots(config.Dir, n.checksummed); err != nil {
		return nil, fmt.Errorf("%w. %s", err, admission.HowToRejoin(""))
	}
	if n.store, err = statestore.Open(filepath.Join(config.Dir, stateDir), n.snapshots.index(), n.logStore.payloads()); err != nil {
		return nil, fmt.Errorf("opening the store: %w. %s", err, admission.HowToRejoin(""))
	}
	opened = append(opened, n.store.Close)
	n.snapshots.store = n.store
	n.checksummed.cutting = n.cutting
	if n.applier, err = newApplier(n.store, config.Log, n.fail); err != nil {
		return nil, fmt.Errorf("%w. %s", err, admission.HowToRejoin(""))
	}

	logger := hclogger(config.Log)
	n.where = &addresses{listed: config.Members}
	stream, err := newStream(n.life, config, n.where)
	if err != nil {
		return nil, err
	}
	n.transport = raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		ServerAddressProvider: n.where,
		Logger:                logger,
		Stream:                stream,
		MaxPool:               connectionsPerPeer,
		Timeout:               ioTimeout,
	})
	opened = append(opened, n.transport.Close)
	n.filter = newFilter(n, n.transport)

	notify := make(chan bool, 16)
	rc := raftConfig(config, logger)
	rc.NotifyCh = notify

	n.peers = newPeers(n)
	if err := n.identify(rc); err != nil {
		return nil, err
	}
	n.counted = &countedLog{LogStore: n.checksummed, pace: &n.filter.pace, fsyncs: n.logStore.fsyncs}
	cache, err := raft.NewLogCache(logCacheEntries, n.counted)
	if err != nil {
		return nil, fmt.Errorf("making the log cache: %w", err)
	}
	n.filter.log = cache
	if n.raft, err = startRaft(rc, n.applier, cache, n.checksummed, n.snapshots, n.filter); err != nil {
		return nil, err
	}
	n.checks.verify = func() error { return n.raft.VerifyLeader().Error() }
	n.where.raft.Store(n.raft)
	n.peers.setMembers(n.peers.seats())
	n.batcher = newBatcher(n)
	n.leadership = newLeadership(n)
	if len(config.Members) == 1 && len(n.where.members()) == 1 { // no other leader can call
		n.standNow()
	}
	n.background.Go(func() { n.filter.pass(n.life) })
	n.background.Go(func() { n.filter.pace.orderHeartbeats(n.life, func() { n.raft.VerifyLeader() }) })
	n.background.Go(func() { n.peers.becomeMember(n.life) })
	n.background.Go(func() { n.peers.keep(n.life) })
	n.background.Go(func() { n.peers.meet(n.life) })
	n.background.Go(n.watchWrites)
	n.background.Go(n.watchDisk)
	n.background.Go(n.watchElections)
	n.background.Go(func() { n.leadership.watch(notify) })
	n.background.Go(n.keepSnapshots)
	for range batchesInFlight {
		n.background.Go(n.batcher.work)
	}
	return n, nil
}

// standNow begins an election unless a leader has called. Raft checks for a silent leader at once when its timeout gets
// shorter.
func (n *Node) standNow() {
	usual := n.raft.ReloadableConfig()
	longer := usual
	longer.HeartbeatTimeout++
	longer.ElectionTimeout++
	if err := errors.Join(n.raft.ReloadConfig(longer), n.raft.ReloadConfig(usual)); err != nil {
		n.log.Warn("the first election waits for its timeout", "err", err)
	}
}

// raftConfig is the house's.
func raftConfig(config Config, logger hclog.Logger) *raft.Config {
	rc := raft.DefaultConfig()
	rc.LocalID = raft.ServerID(config.Name)
	rc.HeartbeatTimeout, rc.ElectionTimeout, rc.LeaderLeaseTimeout = config.ElectionTimeout, config.ElectionTimeout, config.ElectionTimeout
	rc.MaxAppendEntries = maxAppendEntries
	rc.SnapshotThreshold = math.MaxUint64 // the keeper decides, by bytes
	rc.TrailingLogs = uint64(ringSize)
	rc.NoSnapshotRestoreOnStart = true // the store is at the snapshot's index or later
	rc.Logger = logger
	rc.NoLegacyTelemetry = true
	rc.ShutdownOnRemove = false // a node that was removed stays, says so, and waits to be stopped (ADR 11)
	return rc
}

func (c Config) complete() (Config, error) {
	if c.Log == nil {
		return c, errors.New("no logger given")
	}
	if c.LogKind == "" {
		c.LogKind = LogSegments
	}
	if c.Clock == nil {
		c.Clock = time.Now
	}
	if c.SnapshotBytes == 0 {
		c.SnapshotBytes = 64 << 20
	}
	if c.SnapshotEntries == 0 {
		c.SnapshotEntries = 32 << 10
	}
	if c.TrailingBytes == 0 {
		c.TrailingBytes = 64 << 20
	}
	if c.ElectionTimeout == 0 {
		c.ElectionTimeout = electionTimeout
	}
	if c.WriteTimeout == 0 {
		c.WriteTimeout = 3 * time.Second
	}
	if c.meetSeldom == 0 {
		c.meetSeldom = meetSeldom
	}
	if c.stat == nil {
		c.stat = disk.Stat
	}
	if c.Disk == (disk.Limits{}) {
		c.Disk = disk.Limits{Refuse: 85, HandOver: 90, Ballast: 64 << 20}
	}
	if err := c.Disk.Validate(); err != nil {
		return c, err
	}
	if _, ok := c.member(c.Name); !ok {
		return c, fmt.Errorf("node %q is not among its members", c.Name)
	}
	return c, nil
}

func (c Config) member(name string) (Member, bool) {
	for _, m := range c.Members {
		if m.Name == name {
			return m, true
		}
	}
	return Member{}, false
}

// Done gives the error of a node that cannot go on: an entry it cannot read, a panic in apply, a log or store that does
// not write. The program must stop; nothing more is applied.
func (n *Node) Done() <-chan error { return n.done }

// distrust lets the next start read the data directory from the disk, if this error is of the disk.
func (n *Node) distrust(err error) {
	if !disk.Failed(err) {
		return
	}
	if err := disk.Distrust(n.config.Dir); err != nil {
		n.log.Error("the next start may read what the disk does not have", "err", err)
	}
}

func (n *Node) fail(err error) {
	n.failOnce.Do(func() {
		n.log.Error("queue node cannot go on", "err", err)
		n.done <- err
		n.distrust(err)
	})
}

// Stop refuses new proposals, waits for those under way, hands leadership over, ends what OnLeading started and closes the
// files. ctx bounds the waiting, not the closing. A second call returns what the first did.
func (n *Node) Stop(ctx context.Context) error {
	n.stopOnce.Do(func() { n.stopErr = n.stop(ctx) })
	return n.stopErr
}

func (n *Node) stop(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	n.batcher.close(ctx)
	transferErr := n.Transfer(ctx)
	if transferErr != nil {
		n.log.Warn("stopping without a hand-over", "err", transferErr)
	}
	n.leadership.end()
	n.endLife()
	n.store.Hurry()
	err := n.raft.Shutdown().Error()
	n.batcher.abandon()
	n.background.Wait()
	n.peers.save()
	err = errors.Join(err, n.transport.Close(), n.store.Close(), n.logStore.Close())
	n.distrust(err)
	return err
}

// View runs a function on the state, which does not move meanwhile. It must be short and keep nothing of the machine.
func (n *Node) View(read func(*fsm.Machine)) { n.applier.view(read) }

// Payload of the call with this sequence number. store.ErrNotFound when it is gone.
func (n *Node) Payload(seq uint64) ([]byte, error) { return n.applier.payload(seq) }

// StateSize is the state's file and what of it is free, in bytes.
func (n *Node) StateSize() (file, free int64) { return n.applier.store.Space() }

// PayloadsInLog are the bytes of payloads that lie in the log only.
func (n *Node) PayloadsInLog() int64 { return n.applier.store.InLog() }

// Part of the body with this sequence number. store.ErrNotFound when it is gone.
func (n *Node) Part(seq uint64, number uint32) ([]byte, error) {
	return n.applier.part(seq, number)
}

// OnChange adds a function that is called after every applied entry, in order, with the entry's index and what it changed.
// State and payloads are readable by then. It runs in the apply goroutine: it must not block or propose. Nil changes at an
// index mean that the whole state was replaced by a snapshot.
func (n *Node) OnChange(f func(index uint64, changes []fsm.Change)) { n.applier.onChange(f) }

// OnLeading adds a function that is called in its own goroutine each time this node begins to lead: it leads, and has applied
// everything committed before. Its context ends with the leadership. The next term, and Stop, wait until it has returned.
func (n *Node) OnLeading(f func(ctx context.Context)) { n.leadership.add(f) }
