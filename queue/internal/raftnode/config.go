package raftnode

import (
	"errors"
	"fmt"
	"log/slog"
	"math"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/logstore"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/transport"
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
	"github.com/slimfaas/slimfaas/shared/tlsconf"
)

// Config configures a Node.
type Config struct {
	// Name is this node's unique name in the cluster, and its Raft server ID.
	Name string
	// Members is the initial membership, including this node. It must be the same on every node. After the
	// first start, the log determines the membership and this list only supplies addresses.
	Members []Member
	// JoinExisting makes a node with an empty directory wait to be added to a cluster instead of bootstrapping one.
	JoinExisting bool
	// ListenAddress is the host:port on which the node accepts Raft connections.
	ListenAddress string
	// TLS secures connections between nodes; nil disables it. Each node's certificate must carry its name.
	TLS *tlsconf.Files
	// Dir holds the log, snapshots and state. It is created if needed, and only one process may use it at a
	// time.
	Dir string
	Log *slog.Logger
	// LogKind selects whether Raft log entries are stored in segment files (LogSegments, the default) or in a
	// bbolt database.
	LogKind logstore.LogKind
	// Clock is the wall clock that timestamps proposals. It is compared with the other nodes' clocks to
	// detect skew. The default is time.Now.
	Clock func() time.Time

	// SnapshotBytes is the log growth that triggers a snapshot. The default is 64 MiB. The state is already
	// in an on-disk database, the state store, so a snapshot only flushes that store and compacts the log.
	SnapshotBytes int64
	// SnapshotEntries is the number of entries that triggers a snapshot, however small they are. The default
	// is 32,768.
	SnapshotEntries int
	// TrailingBytes is how much log is kept after a snapshot, so that a node that was briefly down can catch
	// up from the log. The default is 64 MiB.
	TrailingBytes int64
	// MaxPayloadLogBytes limits how much log is kept because it holds the payloads of unfinished calls, which
	// must be copied to the state store before their entries are removed. Within this limit, the log kept for
	// them is TrailingBytes or four times their total size, whichever is more. The default is 2 GiB or a
	// quarter of the disk, whichever is less.
	MaxPayloadLogBytes int64

	// ElectionTimeout is how long followers wait for the leader before starting an election, and how long a
	// leader waits for a majority before stepping down. It must be the same on every node. The default is 500
	// ms, which replaces a dead leader in about a second.
	ElectionTimeout time.Duration
	// WriteTimeout is how long a disk write may take before the node stops sending and accepting Raft
	// messages, so that another leader can be elected. The default is 3 s.
	WriteTimeout time.Duration
	// DiskLimits sets the disk usage limits. The defaults reject calls at 85 %, transfer leadership at 90 %,
	// and reserve 64 MiB in a ballast file, which is deleted to make space when the disk fills up.
	DiskLimits disk.Limits
	// RejoinClusterID lets a node that has lost its data rejoin. It is the installation ID (the cluster's
	// unique ID) of the cluster whose leader should fill the empty directory. Without it, an empty directory
	// is rejected if the cluster already exists.
	RejoinClusterID string

	// Tests set these to inject disk faults.
	StatDisk    func(dir string) (disk.Space, error)
	wrapLogFile func(logstore.LogAndStableStore) logstore.LogAndStableStore
	// membershipResyncInterval is the longest time between two checks for membership changes. Tests set it to
	// override the constant of the same name.
	membershipResyncInterval time.Duration
}

// withDefaults fills in the defaults and validates the result.
func (c Config) withDefaults() (Config, error) {
	if c.Log == nil {
		return c, errors.New("no logger given")
	}
	if c.LogKind == "" {
		c.LogKind = logstore.LogSegments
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
		c.ElectionTimeout = defaultElectionTimeout
	}
	if c.WriteTimeout == 0 {
		c.WriteTimeout = 3 * time.Second
	}
	if c.membershipResyncInterval == 0 {
		c.membershipResyncInterval = membershipResyncInterval
	}
	if c.StatDisk == nil {
		c.StatDisk = disk.Stat
	}
	if c.DiskLimits == (disk.Limits{}) {
		c.DiskLimits = disk.Limits{RejectCallsPercent: 85, TransferLeadershipPercent: 90, BallastBytes: 64 << 20}
	}
	if err := c.DiskLimits.Validate(); err != nil {
		return c, err
	}
	if _, ok := c.findMember(c.Name); !ok {
		return c, fmt.Errorf("node %q is not listed as a member", c.Name)
	}
	return c, nil
}

func (c Config) findMember(name string) (Member, bool) {
	for _, m := range c.Members {
		if m.Name == name {
			return m, true
		}
	}
	return Member{}, false
}

// raftConfig returns the Raft library's configuration for a node.
func raftConfig(config Config, logger hclog.Logger) *raft.Config {
	rc := raft.DefaultConfig()
	rc.LocalID = raft.ServerID(config.Name)
	rc.HeartbeatTimeout = config.ElectionTimeout
	rc.ElectionTimeout = config.ElectionTimeout
	rc.LeaderLeaseTimeout = config.ElectionTimeout
	rc.MaxAppendEntries = transport.MaxAppendEntries
	rc.SnapshotThreshold = math.MaxUint64 // runSnapshots decides instead, by bytes
	rc.TrailingLogs = uint64(maxTrailingEntries)
	rc.NoSnapshotRestoreOnStart = true // the state store on disk already includes the latest snapshot
	rc.Logger = logger
	rc.NoLegacyTelemetry = true
	rc.ShutdownOnRemove = false // a removed node keeps running and reports its removal
	return rc
}
