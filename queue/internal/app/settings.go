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
	"github.com/slimfaas/slimfaas/queue/internal/raftnode"
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
	"github.com/slimfaas/slimfaas/shared/typed"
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
	Name    string  `env:"NAME" doc:"Name of this node, one of those in QUEUE_MEMBERS. Empty: the name of the host."`
	DataDir string  `env:"DATA_DIR" envDefault:"/data" alias:"SlimData__Directory,SLIMDATA_DIRECTORY" doc:"Directory of the Raft log, the snapshots and the state. One process at a time."`
	Members Members `env:"MEMBERS" doc:"The founding nodes, equal on each node: comma list of name=host[:raft:api:routes], by default with ports 3262, 3263 and 6222. Later the Raft log names the members, and this list only gives addresses. Empty: this node alone."`
	// Join makes a node with an empty data directory wait to be added to an existing cluster.
	Join       bool             `env:"JOIN" doc:"With an empty data directory, wait for 'queue add' under a never used name. QUEUE_MEMBERS lists this node and existing members. A member without its directory needs QUEUE_REJOIN instead."`
	LogStore   raftnode.LogKind `env:"LOG_STORE" envDefault:"segments" doc:"Storage of the Raft log: segments (one fsync a batch) or bolt (two, and more processor time). A start moves bolt into segments, never back."`
	SecretsDir string           `env:"SECRETS_DIR" doc:"Directory of the secret files: bus keys, routes password, tokens; ca.crt, tls.crt and tls.key when internal links use TLS (docs/operations/security.md)."`
}

// Complete fills in the default that is known only at run time: an empty Name becomes the host name.
func (node *Node) Complete() (err error) {
	if node.Name != "" {
		return nil
	}
	node.Name, err = os.Hostname()
	if err != nil {
		return fmt.Errorf("QUEUE_NAME is not set, and the host has no name: %w", err)
	}
	return nil
}

// Listen holds the listen addresses. An empty host means all interfaces.
type Listen struct {
	RaftAddress   string `env:"RAFT_ADDRESS" envDefault:":3262" doc:"Listen address of Raft, for the other nodes."`
	APIAddress    string `env:"API_ADDRESS" envDefault:":3263" doc:"Listen address of the API, for edges, scalers and nodes."`
	BusAddress    string `env:"BUS_ADDRESS" envDefault:":4222" doc:"Listen address of the bus, for edges and scalers."`
	RoutesAddress string `env:"ROUTES_ADDRESS" envDefault:":6222" doc:"Listen address of the bus, for the other nodes."`
	AdminAddress  string `env:"ADMIN_ADDRESS" envDefault:":9090" doc:"Listen address of /metrics, /health and /ready."`
	// Insecure allows unencrypted internal links on addresses other than loopback.
	Insecure bool `env:"INSECURE" doc:"Allow internal links without TLS on addresses that other machines reach."`
}

// Retention holds the settings that limit how much the queue stores, and for how long.
type Retention struct {
	// MaxUnfinished limits the waiting and running async calls of all functions together.
	MaxUnfinished uint64 `env:"MAX_UNFINISHED" envDefault:"2000000" doc:"Waiting and running calls of all functions; more is 429. 0: no limit."`
	// SharePercent is how much of the queue's capacity one function may use. All external callers without an
	// API key together get one such share.
	SharePercent uint64 `env:"SHARE_PERCENT" envDefault:"50" doc:"One function's share of QUEUE_MAX_UNFINISHED, QUEUE_MAX_IDEMPOTENCY_KEYS and the disk's room for calls. All external callers without a key have such a share together. More is 429. 100: all."`
	// HistoryAge and HistoryCount limit the retention of succeeded and cancelled calls.
	HistoryAge   time.Duration `env:"HISTORY_AGE" envDefault:"10m" doc:"How long a succeeded or cancelled call is remembered, at least 10m."`
	HistoryCount uint64        `env:"HISTORY_COUNT" envDefault:"1000000" doc:"How many succeeded and cancelled calls are remembered at most; the oldest go first. 0: no limit."`
	// DeadCount and DeadPerFunction limit the number of dead letters, in total and for each function.
	DeadCount       uint64 `env:"DEAD_COUNT" envDefault:"1000000" doc:"Dead calls kept for all functions; beyond, the function with the most loses its oldest. 0: no limit."`
	DeadPerFunction uint64 `env:"DEAD_COUNT_PER_FUNCTION" doc:"How many dead calls of one function are kept at most; its oldest go first. 0: as many as QUEUE_DEAD_COUNT."`
	// MaxKeys limits the number of stored idempotency keys.
	MaxKeys uint64 `env:"MAX_IDEMPOTENCY_KEYS" envDefault:"1000000" doc:"Idempotency keys remembered, each for a full 24h; further keys get 429. Writes to /data have as many again. 0: no limit."`
	// DeadAge is how long a dead letter is kept.
	DeadAge        time.Duration `env:"DEAD_AGE" envDefault:"168h" doc:"How long a dead call is kept, payload included."`
	MaxUploadBytes uint64        `env:"MAX_UPLOAD_BYTES" envDefault:"1073741824" doc:"Bytes of all unfinished uploads of bodies over 1 MiB; more is 429. External callers without a key get QUEUE_SHARE_PERCENT of these bytes. 0: no limit."`
	// UploadIdle is how long an upload may go without a new part before it is dropped.
	UploadIdle time.Duration `env:"UPLOAD_IDLE" envDefault:"60s" doc:"How long a living edge's upload may pause before being dropped."`
	// StatsBytes limits the size of the call statistics, which are time series. A "step" is one interval of
	// such a series.
	StatsBytes int64 `env:"STATS_BYTES" envDefault:"33554432" doc:"Bytes for the statistics of the last hour and week; beyond, the oldest steps go. An always busy function needs 40 KiB. 0: none are kept."`
	// StoreBytes limits the total size of the key-value store and the file store that are served under the
	// URL path /data, which is unrelated to DataDir.
	StoreBytes uint64 `env:"STORE_BYTES" envDefault:"1073741824" doc:"How many bytes all values and files of /data may have together. Each counts at least 1 KiB. 0: none are taken."`
	// OrphanDeadAfter is how long the calls of a deleted function wait before they become dead letters.
	OrphanDeadAfter time.Duration `env:"ORPHAN_DEAD_AFTER" envDefault:"24h" doc:"How long calls of a function that is gone wait for it before they are dead. A function of workers is gone so long after its last worker has left."`

	// MaxDisconnectedWorkerNames limits how many function names are remembered after their last worker has
	// disconnected. A worker is a client that connects to an edge to receive calls. A "key holder" is a
	// client that is identified by its API key.
	MaxDisconnectedWorkerNames int `env:"MAX_DEPARTED_NAMES" envDefault:"1000" doc:"Names of departed workers kept for each key holder or namespace; beyond, the oldest without stored calls are evicted. 0: no limit."`
}

// Safety holds the settings that protect against unresponsive peers, a slow or full disk, and a lost data
// directory. The "ballast" is a file that reserves disk space and is deleted when the disk is nearly full.
type Safety struct {
	ElectionTimeout time.Duration `env:"ELECTION_TIMEOUT" envDefault:"500ms" doc:"How long nodes wait for a silent leader, and a leader for silent nodes. Equal on every node; 100ms to 30s. Raise the timeout for distant or starved nodes."`
	WriteTimeout    time.Duration `env:"WRITE_TIMEOUT" envDefault:"3s" doc:"How long one write to the data directory may take before a leader goes silent, so that another node is elected."`
	// DiskRefuse is the disk usage, in percent, from which new async calls are rejected.
	DiskRefuse float64 `env:"DISK_REFUSE_PERCENT" envDefault:"85" doc:"Use of the disk from which no calls are accepted."`
	// DiskHandOver is the disk usage, in percent, from which the node transfers leadership to another node.
	DiskHandOver float64 `env:"DISK_HANDOVER_PERCENT" envDefault:"90" doc:"Use of the disk from which the node frees ballast, and lets a node with room lead. Half-way to 100, the log stops growing."`
	// DiskBallast is the size of the ballast file in bytes.
	DiskBallast int64 `env:"DISK_BALLAST_BYTES" envDefault:"67108864" doc:"Space set aside for a disk that fills up, in bytes, at most a twentieth of the disk. 0: none."`
	// Rejoin lets a member that has lost its data copy the state from the other nodes. Its value must be the
	// installation ID, the unique ID of their cluster.
	Rejoin string `env:"REJOIN" doc:"Installation id of the cluster that may fill this node's empty data directory. Set the id for a single start after a member's data is lost ('queue rejoin' does the same for a refused directory). Empty: an existing cluster refuses an empty directory. New nodes use QUEUE_JOIN."`
}

// Validate implements settings.Validator.
func (s *Safety) Validate() error {
	if s.ElectionTimeout < 100*time.Millisecond || s.ElectionTimeout > 30*time.Second {
		return fmt.Errorf("reading %sELECTION_TIMEOUT=%s: expected 100ms to 30s", settingsPrefix, s.ElectionTimeout)
	}
	if s.WriteTimeout < 500*time.Millisecond {
		return fmt.Errorf("reading %sWRITE_TIMEOUT=%s: expected 500ms or more", settingsPrefix, s.WriteTimeout)
	}
	if err := (disk.Limits{
		RejectCallsPercent: s.DiskRefuse, TransferLeadershipPercent: s.DiskHandOver,
		BallastBytes: s.DiskBallast,
	}).Validate(); err != nil {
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
		return fmt.Errorf("reading %sMEMBERS: %d members: expected this node and members of the cluster it joins (%sJOIN)",
			settingsPrefix, count, settingsPrefix)
	case !node.Join && count != 0 && count != 1 && count != 3 && count != 5:
		return fmt.Errorf("reading %sMEMBERS: %d members: expected 1, 3 or 5 (an even number survives no more "+
			"deaths than one less)", settingsPrefix, count)
	}
	return nil
}

// Validate implements settings.Validator.
func (r *Retention) Validate() error {
	switch {
	case r.SharePercent < 1 || r.SharePercent > 100:
		return fmt.Errorf("reading %sSHARE_PERCENT=%d: expected 1 to 100", settingsPrefix, r.SharePercent)
	case r.HistoryAge < 10*time.Minute:
		return fmt.Errorf("reading %sHISTORY_AGE=%s: expected 10m or more, in which a repeated accept is recognised",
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
	for _, item := range typed.SplitList(string(text), nil) {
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
			return Member{}, fmt.Errorf("%q: the bracket of the host is not closed", item)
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
		FinishedCallRetention: r.HistoryAge, MaxFinishedCalls: r.HistoryCount, MaxDeadLetters: r.DeadCount,
		MaxDeadLettersPerFunction: r.DeadPerFunction, DeadLetterRetention: r.DeadAge,
		OrphanedCallTimeout: r.OrphanDeadAfter, UploadIdleTimeout: r.UploadIdle,
	}
}

// diskLimits returns the disk usage thresholds.
func (s *Safety) diskLimits() disk.Limits {
	return disk.Limits{
		RejectCallsPercent: s.DiskRefuse, TransferLeadershipPercent: s.DiskHandOver,
		BallastBytes: s.DiskBallast,
	}
}
