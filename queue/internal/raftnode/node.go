package raftnode

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/logstore"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/transport"
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
	"github.com/slimfaas/slimfaas/queue/internal/storage/statestore"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// Fixed tuning parameters. Tests use the same values.
const (
	// defaultElectionTimeout is the default of Config.ElectionTimeout.
	defaultElectionTimeout = 500 * time.Millisecond
	// connectionsPerPeer is the size of the connection pool for each peer.
	connectionsPerPeer = 3
	// stopTimeout bounds the waiting in Stop, regardless of its context.
	stopTimeout = 5 * time.Second
)

// stateDir is the state store's directory within a data directory.
const stateDir = "state"

// Node is one member of the cluster. Its methods are safe for concurrent use until Stop has returned.
type Node struct {
	config         Config
	log            *slog.Logger
	raft           *raft.Raft
	network        *transport.Network
	diskLog        *logstore.DiskLog
	writeStatsLog  *logstore.WriteStatsLog  // wraps checksummedLog
	store          *statestore.Store        // the state machine's data
	checksummedLog *logstore.ChecksummedLog // wraps diskLog
	snapshots      *logstore.SnapshotStore
	disk           *disk.Disk                  // tracks the usage of the data directory's disk
	writeWatch     *disk.WriteWatch            // detects stalled writes
	transport      *transport.GuardedTransport // wraps network
	gate           *admissionGate              // decides which Raft messages pass through transport
	// peerCoordinator follows the membership, exchanges status reports with the other members, saves what it
	// learns of them, and decides from that when this node may vote.
	peerCoordinator *peerCoordinator
	incarnation     string // identifies this run of the node; random for each Open
	// identity is the content of the identity file, which names the data directory's node and cluster.
	identity     atomic.Pointer[disk.Identity]
	identityMu   sync.Mutex         // held while the identity is changed
	addresses    *addressResolver   // finds the members' Raft addresses
	applier      *applier           // applies committed entries to the state machine
	batcher      *batcher           // combines concurrent proposals into log entries
	dutyRunner   *leaderDutyRunner  // runs the OnLeading functions
	leaderChecks sharedLeaderChecks // lets concurrent reads share one check of leadership
	membershipMu sync.Mutex         // serializes membership changes, including their I/O
	damage       damageTracker
	history      historyTracker

	reclaimDue notify.Signal // sent while the node is short of disk space
	// offeredSnapshotBytes is the size of the leader's snapshot, for as long as this node waits for space for it.
	offeredSnapshotBytes atomic.Int64
	snapshotObstacle     atomic.Pointer[obstacle] // why the last snapshot for a follower could not be made

	fatalErr  chan error // buffered; receives the first fatal error
	failOnce  sync.Once
	hasFailed atomic.Bool
	// lifetime is canceled during Stop, which then waits for the goroutines in background.
	lifetime       context.Context
	cancelLifetime context.CancelFunc
	background     sync.WaitGroup
	stopOnce       sync.Once
	stopErr        error
}

// Open starts a node. It loads the state from disk, then applies the rest of the log as far as the cluster
// has committed it. With an empty directory, the node bootstraps the configured cluster together with the
// other members, or waits to be added to one. A directory that has lost its log is rejected.
func Open(config Config) (_ *Node, err error) {
	config, err = config.withDefaults()
	if err != nil {
		return nil, err
	}
	config.Log = disk.LimitFullDiskLines(config.Log)
	n := &Node{
		config:      config,
		log:         config.Log,
		fatalErr:    make(chan error, 1),
		incarnation: randomID(),
		reclaimDue:  notify.NewSignal(),
	}
	n.identity.Store(&disk.Identity{})
	// The lifetime is independent of any caller's context, because Stop needs a working node to shut down
	// cleanly.
	n.lifetime, n.cancelLifetime = context.WithCancel(context.Background())
	var closers []func() error
	defer func() {
		if err == nil {
			return
		}
		err = n.withAdvice(err)
		n.cancelLifetime()
		for _, closer := range slices.Backward(closers) {
			err = errors.Join(err, closer())
		}
		n.recordIfDiskError(err)
	}()

	if err := os.MkdirAll(config.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("creating the data directory: %w", err)
	}
	cacheDropped, err := disk.EvictPageCacheIfWriteFailed(config.Dir)
	if err != nil {
		return nil, err
	}
	if cacheDropped {
		config.Log.Warn("a write failed in an earlier run; rereading the data directory from disk", "dir", config.Dir)
	}
	if n.disk, err = disk.NewDisk(config.Dir, config.DiskLimits, n.measureDisk, config.Log); err != nil {
		return nil, fmt.Errorf("checking the disk: %w", err)
	}
	// The state store refers to payloads in the Raft log instead of copying them, so old log entries must be
	// retained. MaxPayloadLogBytes limits their size, by default to no more than a fraction of the disk.
	if n.config.MaxPayloadLogBytes == 0 {
		n.config.MaxPayloadLogBytes = min(defaultPayloadLogBytes, n.disk.Space().TotalBytes/payloadLogDiskDivisor)
	}
	// The watch has one slot for each kind of log write that can be in progress at the same time.
	n.writeWatch = disk.NewWriteWatch(logstore.WriteSlotCount)
	if n.diskLog, err = logstore.OpenDiskLog(config.Dir, config.LogKind); err != nil {
		return nil, openError(err)
	}
	closers = append(closers, n.diskLog.Close)
	file := logstore.LogAndStableStore(n.diskLog)
	if config.wrapLogFile != nil {
		file = config.wrapLogFile(file)
	}
	n.checksummedLog = logstore.NewChecksummedLog(file, n.disk, n.writeWatch, n.fail)
	if n.snapshots, err = logstore.OpenSnapshotStore(config.Dir, n.checksummedLog); err != nil {
		return nil, openError(err)
	}
	if n.store, err = statestore.Open(filepath.Join(config.Dir, stateDir), n.snapshots.LatestIndex(),
		n.diskLog.PayloadReader()); err != nil {
		return nil, openError(fmt.Errorf("opening the store: %w", err))
	}
	closers = append(closers, n.store.Close)
	n.snapshots.StateStore = n.store
	n.checksummedLog.BeforeCompact = n.prepareCompaction
	n.checksummedLog.OnEntries = n.history.append
	n.snapshots.BeforeSend = n.makeRoomForFollowerSnapshot
	n.snapshots.OnReceived = n.history.resetToSnapshot
	if n.applier, err = newApplier(n.store, config.Log, n.fail); err != nil {
		return nil, openError(err)
	}

	logger := newRaftLogger(config.Log)
	n.addresses = &addressResolver{configured: config.Members}
	n.peerCoordinator = newPeerCoordinator(n)
	self, _ := config.findMember(config.Name)
	stream, err := transport.NewStreamLayer(n.lifetime, transport.StreamOptions{
		ListenAddress:    config.ListenAddress,
		AdvertiseAddress: self.RaftAddress,
		TLS:              config.TLS,
		MemberResolver:   n.addresses,
		CheckIdentity:    n.peerCoordinator.checkIdentity,
	})
	if err != nil {
		return nil, err
	}
	n.network = &transport.Network{
		NetworkTransport: raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
			Logger:  logger,
			Stream:  stream,
			MaxPool: connectionsPerPeer,
			Timeout: transport.IOTimeout,
		}),
		Members: n.addresses,
	}
	closers = append(closers, n.network.Close)
	n.gate = &admissionGate{node: n}
	n.snapshots.OnStateError = func(err error) { _, _ = n.repair(err) } // repair logs its errors
	n.transport = transport.NewGuardedTransport(n.lifetime, n.network, transport.Options{
		Gate:            n.gate,
		Raft:            n.addresses.raftInstance.Load,
		ElectionTimeout: config.ElectionTimeout,
	})

	leaderCh := make(chan bool, 16)
	libraryConfig := raftConfig(config, logger)
	libraryConfig.NotifyCh = leaderCh

	if err := n.checkDataDir(libraryConfig); err != nil {
		return nil, err
	}
	// To save CPU, the transport's Pacer delays the heartbeats of an idle leader so that they go out
	// together. It is told of each append, so that it knows when the leader is not idle.
	n.writeStatsLog = &logstore.WriteStatsLog{
		LogStore:        n.checksummedLog,
		FsyncsPerAppend: n.diskLog.FsyncsPerAppend(),
		BeforeAppend:    n.transport.Pacer.NoteAppend,
	}
	cache := &logstore.CachedLog{LogStore: n.writeStatsLog}
	n.transport.LogStore = cache
	n.transport.Snapshots = n.snapshots
	if n.raft, err = startRaft(libraryConfig, n.applier, cache, n.checksummedLog, n.snapshots, n.transport); err != nil {
		return nil, err
	}
	n.leaderChecks.verify = func() error { return n.raft.VerifyLeader().Error() }
	n.addresses.raftInstance.Store(n.raft)
	n.peerCoordinator.setMembers(n.peerCoordinator.currentServers())
	n.batcher = newBatcher(n)
	n.dutyRunner = newLeaderDutyRunner(n)
	if len(config.Members) == 1 && len(n.addresses.currentMembers()) == 1 { // no other node can be leader
		n.campaignNow()
	}
	n.startBackgroundTasks(leaderCh)
	return n, nil
}

// startBackgroundTasks starts the node's goroutines. leaderCh receives Raft's notices of leadership changes.
func (n *Node) startBackgroundTasks(leaderCh chan bool) {
	n.background.Go(func() { n.transport.ForwardIncoming(n.lifetime) })
	// VerifyLeader is called only for its side effect, which is to make Raft send heartbeats.
	n.background.Go(func() { n.transport.Pacer.TriggerHeartbeats(n.lifetime, func() { n.raft.VerifyLeader() }) })
	n.background.Go(func() { n.peerCoordinator.runAdmission(n.lifetime) })
	n.background.Go(func() { n.peerCoordinator.savePeriodically(n.lifetime) })
	n.background.Go(func() { n.peerCoordinator.watchMembership(n.lifetime) })
	n.background.Go(n.watchWrites)
	n.background.Go(n.watchDisk)
	n.background.Go(n.watchElections)
	n.background.Go(func() { n.dutyRunner.run(leaderCh) })
	n.background.Go(n.runSnapshots)
	n.background.Go(n.runReclaim)
	for range maxBatchesInFlight {
		n.background.Go(n.batcher.runWorker)
	}
}

// campaignNow starts an election at once, unless a leader has been in contact. Raft has no call for this, but
// it checks the leader's liveness immediately whenever its timeout is shortened. So campaignNow lengthens the
// timeouts by a nanosecond and restores them.
func (n *Node) campaignNow() {
	normalConfig := n.raft.ReloadableConfig()
	longerTimeouts := normalConfig
	longerTimeouts.HeartbeatTimeout++
	longerTimeouts.ElectionTimeout++
	if err := errors.Join(n.raft.ReloadConfig(longerTimeouts), n.raft.ReloadConfig(normalConfig)); err != nil {
		n.log.Warn("failed to start the first election early", "err", err)
	}
}

// FatalError returns a channel that receives the node's fatal error, such as an unreadable entry, a panic while
// applying, or a failed write. Nothing more is applied after that, and the program must exit.
func (n *Node) FatalError() <-chan error { return n.fatalErr }

// recordIfDiskError records a write failure in the data directory if err is a disk error. The next start then
// evicts the directory's files from the page cache, which may hold data that never reached the disk.
func (n *Node) recordIfDiskError(err error) {
	if !disk.IsDiskError(err) {
		return
	}
	if err := disk.MarkWriteFailure(n.config.Dir); err != nil {
		n.log.Error("failed to mark the data directory; the next start may read cached data that is not on disk", "err", err)
	}
}

// fail reports a fatal error on the FatalError channel. Only the first call has an effect.
func (n *Node) fail(err error) {
	n.failOnce.Do(func() {
		n.hasFailed.Store(true)
		err = n.withAdvice(err)
		n.log.Error("queue node failed", "err", err)
		n.fatalErr <- err
		n.recordIfDiskError(err)
	})
}

// Stop rejects new proposals, waits for those in flight, transfers leadership, ends the OnLeading functions
// and closes the files. ctx bounds the waiting but not the closing. Later calls return the result of the
// first.
func (n *Node) Stop(ctx context.Context) error {
	n.stopOnce.Do(func() { n.stopErr = n.stop(ctx) })
	return n.stopErr
}

func (n *Node) stop(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	n.batcher.close(ctx)
	transferErr := n.TransferToAnyVoter(ctx)
	if transferErr != nil {
		n.log.Warn("stopping without transferring leadership", "err", transferErr)
	}
	n.dutyRunner.close()
	n.cancelLifetime()
	n.store.StopRetrying() // a write that waits for disk space now fails
	err := n.raft.Shutdown().Error()
	n.batcher.abandonInFlight()
	n.background.Wait()
	n.peerCoordinator.saveRecords() // saves what this node remembers of the other members
	n.saveHistory()
	err = errors.Join(err, n.network.Close(), n.store.Close(), n.diskLog.Close())
	n.recordIfDiskError(err)
	return err
}

// View calls read with the state machine locked for reading. read must return quickly and must not retain
// references into the machine.
func (n *Node) View(read func(*fsm.Machine)) { n.applier.readMachine(read) }

// Payload returns the payload of the call with this sequence number, or statestore.ErrNotFound if it was
// deleted. It first repairs a damaged payload, and fails with statestore.ErrLost if no member has an intact copy, or
// with statestore.ErrDamaged while that is unknown. It must not be called from View or OnChange.
func (n *Node) Payload(seq uint64) ([]byte, error) {
	read := func() ([]byte, error) { return n.store.Payload(seq) }
	payload, err := read()
	if err != nil {
		return n.recoverRead(err, binary.BigEndian.AppendUint64(nil, seq), read)
	}
	return payload, nil
}

// LogStats returns what this node has written to its log since it started.
func (n *Node) LogStats() logstore.LogStats { return n.writeStatsLog.Stats() }

// StateFileSize returns the size of the state file and the free space within it, in bytes.
func (n *Node) StateFileSize() (fileBytes, freeBytes int64) { return n.applier.store.FileSize() }

// PayloadBytesInLog returns the total size of the payloads that are stored only in the log.
func (n *Node) PayloadBytesInLog() int64 {
	return n.applier.store.ReferencedBytes()
}

// BodyPart returns one numbered part of a large request body, which is identified by its sequence number. It
// fails like Payload.
func (n *Node) BodyPart(seq uint64, number uint32) ([]byte, error) {
	read := func() ([]byte, error) { return n.store.BodyPart(seq, number) }
	part, err := read()
	if err != nil {
		return n.recoverRead(err, fsm.PartKey(seq, number), read)
	}
	return part, nil
}

// OnChange registers a function that is called after every applied entry, in order, with the entry's index
// and changes. The state and payloads are readable by then. f runs in the apply goroutine, so it must not
// block or propose. Nil changes mean that a snapshot replaced the whole state.
func (n *Node) OnChange(f func(index uint64, changes []fsm.Change)) { n.applier.addListener(f) }

// OnLeading registers a function that runs in its own goroutine each time this node has become leader and
// applied everything committed before. Its context is canceled when leadership ends, or when the node's wall
// clock jumps or disagrees with that of most voters. The next run of f, and Stop, wait for it to return.
func (n *Node) OnLeading(f func(ctx context.Context)) { n.dutyRunner.addDuty(f) }
