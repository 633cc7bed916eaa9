package app

import (
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/dispatch"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/logstore"
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// settingsPrefix is the prefix of the environment variables, for use in error messages.
const settingsPrefix = "QUEUE_"

// Node holds the settings that identify this node, its cluster and its directories.
//
// The doc tags in this file are the descriptions that users see. They use these terms:
//   - A "function" is a deployed service, and a "call" is a request to it that the queue stores for delivery.
//   - A "dead" call has failed permanently and is kept as a dead letter.
//   - "Edges", which proxy requests, and "scalers", which set replica counts, are the queue's clients.
//   - The "bus" is the embedded NATS server, and "routes" are the connections between the nodes' NATS servers.
type Node struct {
	Name    string  `env:"NAME" doc:"Name of this node, as listed in QUEUE_MEMBERS. Defaults to the host name."`
	DataDir string  `env:"DATA_DIR" envDefault:"/data" alias:"SlimData__Directory,SLIMDATA_DIRECTORY" doc:"Directory for the Raft log, snapshots and state. Only one process can use it at a time."`
	Members Members `env:"MEMBERS" doc:"Initial cluster members, identical on every node: comma-separated name=host[:raft:api:routes] entries, with default ports 3262, 3263 and 6222. Once the cluster exists, the Raft log defines membership and this list only supplies addresses. If empty, the node runs alone."`
	// Join makes a node with an empty data directory wait to be added to an existing cluster.
	Join       bool             `env:"JOIN" doc:"Start with an empty data directory and wait to be added to an existing cluster with 'queue add'. The node's name must be new, and QUEUE_MEMBERS must list this node and existing members. For a member that lost its data, use QUEUE_REJOIN instead."`
	LogStore   logstore.LogKind `env:"LOG_STORE" envDefault:"segments" doc:"Storage engine for the Raft log: segments (one fsync per batch) or bolt (two fsyncs and more CPU). A bolt log is migrated to segments at startup, and cannot be migrated back."`
	SecretsDir string           `env:"SECRETS_DIR" doc:"Directory with the node's credentials: bus keys, routes password and tokens, plus ca.crt, tls.crt and tls.key for internal TLS (docs/operations/security.md). 'scaler certs init --dir DIR' creates it as DIR/queue."`
}

// Complete fills in the default that is known only at run time: an empty Name becomes the host name.
func (node *Node) Complete() (err error) {
	if node.Name != "" {
		return nil
	}
	node.Name, err = os.Hostname()
	if err != nil {
		return fmt.Errorf("QUEUE_NAME is not set, and the host name is unavailable: %w", err)
	}
	return nil
}

// Listen holds the listen addresses. An empty host means all interfaces.
type Listen struct {
	RaftAddress   string `env:"RAFT_ADDRESS" envDefault:":3262" doc:"Listen address for Raft traffic from other queue nodes."`
	APIAddress    string `env:"API_ADDRESS" envDefault:":3263" doc:"Listen address for the queue API, used by edges, scalers and other queue nodes."`
	BusAddress    string `env:"BUS_ADDRESS" envDefault:":4222" doc:"Listen address for message bus clients (edges and scalers)."`
	RoutesAddress string `env:"ROUTES_ADDRESS" envDefault:":6222" doc:"Listen address for message bus routes from other queue nodes."`
	AdminAddress  string `env:"ADMIN_ADDRESS" envDefault:":9090" doc:"Listen address for /metrics, /health and /ready."`
	// Insecure allows unencrypted internal links on addresses other than loopback.
	Insecure bool `env:"INSECURE" doc:"Allow unencrypted internal connections on addresses that other machines can reach."`
}

// Retention holds the settings that limit how much the queue stores, and for how long.
type Retention struct {
	// MaxUnfinished limits the waiting and running async calls of all functions together.
	MaxUnfinished uint64 `env:"MAX_UNFINISHED" envDefault:"2000000" doc:"Maximum unfinished (waiting or running) async calls across all functions. Further calls get 429. 0 means no limit."`
	// SharePercent is how much of the queue's capacity one function may use. All external callers without an
	// API key together get one such share.
	SharePercent uint64 `env:"SHARE_PERCENT" envDefault:"50" doc:"Percentage of QUEUE_MAX_UNFINISHED, QUEUE_MAX_IDEMPOTENCY_KEYS and the disk space for calls that one function may use. External callers without an API key share one quota of the same size, and this percentage of QUEUE_STREAM_BYTES. Calls over the quota get 429. 100 disables the quota."`
	// HistoryAge and HistoryCount limit the retention of succeeded and cancelled calls.
	HistoryAge   time.Duration `env:"HISTORY_AGE" envDefault:"10m" doc:"How long the status of a succeeded or cancelled async call is retained. At least 10m."`
	HistoryCount uint64        `env:"HISTORY_COUNT" envDefault:"1000000" doc:"Maximum succeeded and cancelled async calls to retain. The oldest are deleted first. 0 means no limit."`
	// DeadCount and DeadPerFunction limit the number of dead letters, in total and for each function.
	DeadCount       uint64 `env:"DEAD_COUNT" envDefault:"1000000" doc:"Maximum dead letters across all functions. Over the limit, the function with the most dead letters loses its oldest. 0 means no limit."`
	DeadPerFunction uint64 `env:"DEAD_COUNT_PER_FUNCTION" doc:"Maximum dead letters per function. The oldest are deleted first. 0 means that only QUEUE_DEAD_COUNT applies."`
	// MaxKeys limits the number of stored idempotency keys.
	MaxKeys uint64 `env:"MAX_IDEMPOTENCY_KEYS" envDefault:"1000000" doc:"Maximum idempotency keys of async calls to retain, each for 24h. Requests with further keys get 429. Writes to /data and stream messages each have a separate limit of the same size. 0 means no limit."`
	// DeadAge is how long a dead letter is kept.
	DeadAge        time.Duration `env:"DEAD_AGE" envDefault:"168h" doc:"How long a dead letter is retained, including its payload."`
	MaxUploadBytes uint64        `env:"MAX_UPLOAD_BYTES" envDefault:"1073741824" doc:"Maximum total size, in bytes, of unfinished uploads of bodies over 1 MiB. Further uploads get 429. External callers without an API key may use QUEUE_SHARE_PERCENT of it. 0 means no limit."`
	// UploadIdle is how long an upload may go without a new part before it is dropped.
	UploadIdle time.Duration `env:"UPLOAD_IDLE" envDefault:"60s" doc:"How long an upload from a connected edge may stall before it is discarded."`
	// StatsBytes limits the size of the call statistics, which are time series. A "step" is one interval of
	// such a series.
	StatsBytes int64 `env:"STATS_BYTES" envDefault:"33554432" doc:"Storage for the last hour's and week's statistics, in bytes. Over the limit, the oldest percentiles are deleted first, then the oldest samples. A constantly busy function needs 40 KiB, and about 110 KiB more for percentiles. 0 disables statistics."`
	// StoreBytes limits the total size of the key-value store and the file store that are served under the
	// URL path /data, which is unrelated to DataDir.
	StoreBytes uint64 `env:"STORE_BYTES" envDefault:"1073741824" doc:"Maximum total size of all values and files in /data, in bytes. Each item counts as at least 1 KiB. With 0, nothing can be stored."`
	// StreamBytes and MaxStreams limit all streams together.
	StreamBytes uint64 `env:"STREAM_BYTES" envDefault:"1073741824" doc:"Maximum total size of the messages in all streams, in bytes. Over the limit, processed messages are evicted first, then dead letters, then the messages of streams without subscribers. When only unprocessed ones remain, publishers get 429. Streams never use more than half of the free disk space. With 0, nothing can be published."`
	MaxStreams  uint32 `env:"MAX_STREAMS" envDefault:"1000" doc:"Maximum number of streams. The last tenth is reserved for streams that functions subscribe to, and publishing to a further new stream gets 429."`
	// OrphanDeadAfter is how long the calls of a deleted function wait before they become dead letters.
	OrphanDeadAfter time.Duration `env:"ORPHAN_DEAD_AFTER" envDefault:"24h" doc:"How long the async calls of a removed function wait for it to return before they become dead letters. Its stream subscriptions last at least this long. A worker function is removed this long after its last worker disconnects."`

	// MaxDisconnectedWorkerNames limits how many function names are remembered after their last worker has
	// disconnected. A "key holder" is a client that is identified by its API key.
	MaxDisconnectedWorkerNames int `env:"MAX_DEPARTED_NAMES" envDefault:"1000" doc:"Maximum function names of disconnected workers that stay reserved per API key or namespace. Over the limit, the oldest names without stored calls are released. 0 means no limit."`
}

// Safety holds the settings that protect against unresponsive peers, a slow or full disk, and a lost data
// directory. The "ballast" is a file that reserves disk space and is deleted when the disk is nearly full.
type Safety struct {
	ElectionTimeout time.Duration `env:"ELECTION_TIMEOUT" envDefault:"500ms" doc:"How long followers wait without hearing from the leader before an election, and the leader without hearing from followers before it steps down. From 100ms to 30s, identical on every node. Raise it for high latency or CPU-starved nodes."`
	WriteTimeout    time.Duration `env:"WRITE_TIMEOUT" envDefault:"3s" doc:"How long a write to the data directory may take before the leader stops sending heartbeats, so that another node is elected."`
	// DiskRefuse is the disk usage, in percent, from which new async calls are rejected.
	DiskRefuse float64 `env:"DISK_REFUSE_PERCENT" envDefault:"85" doc:"Disk usage, in percent, at which the queue rejects new async calls. If unset, a large disk may fill further, until 3 GiB are free (more if the queue holds much data)."`
	// DiskHandOver is the disk usage, in percent, from which the node transfers leadership to another node.
	DiskHandOver float64 `env:"DISK_HANDOVER_PERCENT" envDefault:"90" doc:"Disk usage, in percent, at which the node frees its reserved space (QUEUE_DISK_BALLAST_BYTES) and transfers leadership to a node with free space. Halfway from there to 100%, a follower stops storing entries while the other nodes have space. If unset, a large disk may fill further, until 2 GiB and 1 GiB are free (more if the queue holds much data)."`
	// DiskBallast is the size of the ballast file in bytes.
	DiskBallast int64 `env:"DISK_BALLAST_BYTES" envDefault:"67108864" doc:"Disk space to reserve and free when the disk fills up, in bytes. Capped at 5% of the disk. 0 reserves nothing."`
	// Rejoin lets a member that has lost its data copy the state from the other nodes. Its value must be the
	// installation ID, the unique ID of their cluster.
	Rejoin string `env:"REJOIN" doc:"Installation ID of the cluster from which this node may restore its empty data directory. Set it for one start after a member has lost its data ('queue rejoin' does the same for a directory that the node rejects). If unset, an existing cluster rejects a member with an empty directory. New nodes use QUEUE_JOIN."`

	isDiskRefuseExplicit, isDiskHandOverExplicit bool
}

// RecordGiven implements settings.Recorder.
func (s *Safety) RecordGiven(name string) {
	switch name {
	case "DISK_REFUSE_PERCENT":
		s.isDiskRefuseExplicit = true
	case "DISK_HANDOVER_PERCENT":
		s.isDiskHandOverExplicit = true
	}
}

// Validate implements settings.Validator.
func (s *Safety) Validate() error {
	if s.ElectionTimeout < 100*time.Millisecond || s.ElectionTimeout > 30*time.Second {
		return fmt.Errorf("reading %sELECTION_TIMEOUT=%s: expected 100ms to 30s", settingsPrefix, s.ElectionTimeout)
	}
	if s.WriteTimeout < 500*time.Millisecond {
		return fmt.Errorf("reading %sWRITE_TIMEOUT=%s: expected 500ms or more", settingsPrefix, s.WriteTimeout)
	}
	if err := s.diskLimits().Validate(); err != nil {
		return fmt.Errorf("reading %sDISK_REFUSE_PERCENT, %sDISK_HANDOVER_PERCENT, %sDISK_BALLAST_BYTES: %w",
			settingsPrefix, settingsPrefix, settingsPrefix, err)
	}
	return nil
}

// Validate implements settings.Validator.
func (l *Listen) Validate() error {
	var errs []error
	for _, a := range []struct{ name, address string }{
		{"RAFT", l.RaftAddress}, {"API", l.APIAddress}, {"BUS", l.BusAddress}, {"ROUTES", l.RoutesAddress},
		{"ADMIN", l.AdminAddress},
	} {
		if _, _, err := net.SplitHostPort(a.address); err != nil {
			errs = append(errs,
				fmt.Errorf("reading %s%s_ADDRESS=%q: expected host:port: %w", settingsPrefix, a.name, a.address, err))
		}
	}
	return errors.Join(errs...)
}

// Validate implements settings.Validator.
func (node *Node) Validate() error {
	switch count := len(node.Members); {
	case node.Join && count < 2:
		return fmt.Errorf(
			"reading %sMEMBERS: %d members: expected this node and members of the cluster it is joining (%sJOIN)",
			settingsPrefix, count, settingsPrefix)
	case !node.Join && count != 0 && count != 1 && count != 3 && count != 5:
		return fmt.Errorf(
			"reading %sMEMBERS: %d members: expected 1, 3 or 5 (an even number adds no fault tolerance)", settingsPrefix, count)
	}
	return nil
}

// Validate implements settings.Validator.
func (r *Retention) Validate() error {
	switch {
	case r.SharePercent < 1 || r.SharePercent > 100:
		return fmt.Errorf("reading %sSHARE_PERCENT=%d: expected 1 to 100", settingsPrefix, r.SharePercent)
	case r.HistoryAge < 10*time.Minute:
		return fmt.Errorf("reading %sHISTORY_AGE=%s: expected 10m or more, so that resubmitted calls are deduplicated",
			settingsPrefix, r.HistoryAge)
	case r.StatsBytes < 0:
		return fmt.Errorf("reading %sSTATS_BYTES=%d: expected 0 or more", settingsPrefix, r.StatsBytes)
	case r.DeadAge <= 0:
		return fmt.Errorf("reading %sDEAD_AGE=%s: expected more than 0", settingsPrefix, r.DeadAge)
	case r.UploadIdle <= 0:
		return fmt.Errorf("reading %sUPLOAD_IDLE=%s: expected more than 0", settingsPrefix, r.UploadIdle)
	case r.MaxDisconnectedWorkerNames < 0:
		return fmt.Errorf("reading %sMAX_DEPARTED_NAMES=%d: expected 0 or more", settingsPrefix, r.MaxDisconnectedWorkerNames)
	case r.OrphanDeadAfter <= 0:
		return fmt.Errorf("reading %sORPHAN_DEAD_AFTER=%s: expected more than 0", settingsPrefix, r.OrphanDeadAfter)
	}
	return nil
}

// Members is the list of cluster members in QUEUE_MEMBERS.
type Members []Member

// UnmarshalText implements encoding.TextUnmarshaler.
func (m *Members) UnmarshalText(text []byte) error {
	var list Members
	seen := map[string]bool{}
	for _, item := range userinput.SplitList(string(text), nil) {
		member, err := ParseMember(item)
		if err != nil {
			return err
		}
		if seen[member.Name] {
			return fmt.Errorf("%s is listed twice", member.Name)
		}
		seen[member.Name] = true
		list = append(list, member)
	}
	*m = list
	return nil
}

// MarshalText implements encoding.TextMarshaler.
func (m Members) MarshalText() ([]byte, error) {
	var items []string
	for _, member := range m {
		_, raftPort, _ := net.SplitHostPort(member.RaftAddress)
		_, apiPort, _ := net.SplitHostPort(member.APIAddress)
		host, routesPort, _ := net.SplitHostPort(member.RoutesAddress)
		if strings.Contains(host, ":") {
			host = "[" + host + "]"
		}
		items = append(items, fmt.Sprintf("%s=%s:%s:%s:%s", member.Name, host, raftPort, apiPort, routesPort))
	}
	return []byte(strings.Join(items, ",")), nil
}

// ParseMember parses name=host or name=host:raft:api:routes. An IPv6 host must be in brackets.
func ParseMember(item string) (Member, error) {
	name, address, ok := strings.Cut(item, "=")
	if !ok || name == "" || address == "" || strings.ContainsAny(item, " ;") {
		return Member{}, fmt.Errorf("%q: expected name=host[:raft:api:routes]", item)
	}
	var host, portList string
	if strings.HasPrefix(address, "[") {
		closingBracket := strings.Index(address, "]")
		if closingBracket < 0 {
			return Member{}, fmt.Errorf("%q: missing ] after the host", item)
		}
		host, portList = address[1:closingBracket], strings.TrimPrefix(address[closingBracket+1:], ":")
	} else {
		host, portList, _ = strings.Cut(address, ":")
	}
	ports := []string{"3262", "3263", "6222"}
	if portList != "" {
		ports = strings.Split(portList, ":")
	}
	if len(ports) != 3 || host == "" {
		return Member{}, fmt.Errorf("%q: expected name=host or name=host:raft:api:routes", item)
	}
	for _, p := range ports {
		if n, err := strconv.ParseUint(p, 10, 16); err != nil || n == 0 {
			return Member{}, fmt.Errorf("%q: %q is not a port", item, p)
		}
	}
	return Member{
		Name:          name,
		RaftAddress:   net.JoinHostPort(host, ports[0]),
		APIAddress:    net.JoinHostPort(host, ports[1]),
		RoutesAddress: net.JoinHostPort(host, ports[2]),
	}, nil
}

// dispatchLimits returns the retention limits that the dispatcher enforces.
func (r *Retention) dispatchLimits() dispatch.Limits {
	return dispatch.Limits{
		FinishedCallRetention:     r.HistoryAge,
		MaxFinishedCalls:          r.HistoryCount,
		MaxDeadLetters:            r.DeadCount,
		MaxDeadLettersPerFunction: r.DeadPerFunction,
		DeadLetterRetention:       r.DeadAge,
		OrphanedCallTimeout:       r.OrphanDeadAfter,
		UploadIdleTimeout:         r.UploadIdle,
	}
}

// diskLimits returns the disk usage thresholds.
func (s *Safety) diskLimits() disk.Limits {
	return disk.Limits{
		RejectCallsPercent:           s.DiskRefuse,
		TransferLeadershipPercent:    s.DiskHandOver,
		IsRejectCallsExplicit:        s.isDiskRefuseExplicit,
		IsTransferLeadershipExplicit: s.isDiskHandOverExplicit,
		BallastBytes:                 s.DiskBallast,
	}
}
