// Package rpc serves the queue's RPC: QueueService and the node's copy of the function table. It turns operations into
// commands and results into codes; it decides nothing that is replicated.
package rpc

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/queue/internal/dataapi"
	"github.com/slimfaas/slimfaas/queue/internal/dispatch"
	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/naming"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/serve"
	"github.com/slimfaas/slimfaas/shared/table"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/wireconnect"
)

const (
	// answerWithin bounds every request but long polls and streams.
	answerWithin = 5 * time.Second
	// maxWait of a long poll.
	maxWait = 60 * time.Second
	// maxWaiters are long polls under way at one time.
	maxWaiters = 10_000
	// maxOps of one Submit: a batch, and the frames of its one larger accept.
	maxOps = 2 * wire.MaxBatchOps
	// maxMessage one request may have, in bytes: a batch or one accept with the largest payload, and names.
	maxMessage = wire.MaxPayload + wire.MaxBatchBytes
	// maxUploads under way, all edges together: records of them are in memory.
	maxUploads = 4096
	// maxName of a function, session or lock, in bytes.
	maxName = 253
	// maxStoredName leaves room for a namespace behind the name of a function.
	maxStoredName = 2 * maxName
)

// How a proposal or a read can fail. Every other error means as well that nothing was handed over.
var (
	// ErrNotLeader: this node does not lead; nothing was handed over.
	ErrNotLeader = errors.New("node does not lead")
	// ErrUnknown: handed over, outcome unknown.
	ErrUnknown = errors.New("outcome unknown")
)

// Node is the Raft node.
type Node interface {
	Propose(ctx context.Context, commands []raftcmd.Command) ([]fsm.Result, uint64, error)
	// ReadBarrier returns when View shows all that was committed before.
	ReadBarrier(ctx context.Context) error
	View(read func(*fsm.Machine))
	// Payload reads what is stored with this sequence number: of a call, or its kept answer.
	Payload(seq uint64) ([]byte, error)
	// Refusal is why no calls are accepted now (the disk is nearly full), for people; empty: they are.
	Refusal() string
	// LogFull is why nothing at all can be written because disks are full; empty: the log can grow.
	LogFull() string
	// Room is how many more bytes the disk of this node takes before calls are refused.
	Room() int64
	// Encoding is the newest version of commands that every member reads.
	Encoding() byte
	// KindVersion is the newest version of a durable kind's commands that every member reads; 0: one knows none of them.
	KindVersion(kind string) uint8
	// SequenceFloor is the number that new ETags must exceed after a restore or a recovery, or 0.
	SequenceFloor() uint64
	// Part reads one part of the body with this sequence number.
	Part(seq uint64, number uint32) ([]byte, error)
	// Cluster describes members and leader as this node sees them, without the installation.
	Cluster() *wire.ClusterResponse
	// IsLeader reports whether this node believes that it leads.
	IsLeader() bool
}

// Dispatcher is what the leader does beside the log. Its errors mean that this node does not lead.
type Dispatcher interface {
	Deliver(ctx context.Context, receive func() (*wire.DeliverUp, error), send func(*wire.DeliverDown) error, cut func()) error
	Heartbeat(session uint64, incarnation string) (live bool, err error)
	Callback(id raftcmd.ID, function string, success bool) (f raftcmd.Finish, found bool, err error)
	Result(id raftcmd.ID, function string, status uint32) (f raftcmd.Finish, running bool, err error)
	Demand() (*wire.DemandReport, error)
	NoDemand() bool
	// Reserve keeps a run slot for a call that is being accepted, to be settled with the result of its grant; nil: it takes its turn.
	Reserve(id raftcmd.ID, function string, session uint64) *dispatch.Reservation
	Settle(r *dispatch.Reservation, granted *fsm.Result) *wire.Grant
}

// Config of the API.
type Config struct {
	Name       string // of this node
	Node       Node
	Dispatcher Dispatcher
	Table      *table.Table
	Names      *naming.Resolver
	Tokens     map[string]string // role → token
	// WorkerFunctionsKept is how long a function stays in the table after its last worker has left.
	WorkerFunctionsKept time.Duration
	// MaxDepartedNames is how many names without workers each holder may keep; 0: any number.
	MaxDepartedNames int
	// MaxUnfinished calls in the queue, all functions together; over it accepts are refused. 0: no limit.
	MaxUnfinished uint64
	// SharePercent of the calls, the bytes and the idempotency keys is what one function may have at most, and what callers from outside
	// without a key may have together. 0 and 100: all.
	SharePercent uint64
	// MaxKeys is how many idempotency keys are remembered; over it accepts with a new one are refused. 0: no limit.
	MaxKeys uint64
	// MaxUploadBytes of bodies whose calls are not accepted yet, all edges together; over it parts are refused. 0: no limit.
	MaxUploadBytes uint64
	// StatsBytes is how much memory statistics may take. 0: none are kept.
	StatsBytes int64
	// Data bounds values and files.
	Data dataapi.Limits
	// ReadLog gets a log from the leading scaler, see Puller.
	ReadLog func(ctx context.Context, what *wire.ReadLogRequest, send func(*wire.ReadLogResponse) error) error
	Log     *slog.Logger
}

// Server answers the RPC of one node.
type Server struct {
	config  Config
	waiters waiters
	data    *dataapi.Service

	instants instants
	watchers watchers
	names    workerNames
}

var (
	_ wireconnect.QueueServiceHandler = (*Server)(nil)
	_ wireconnect.TableServiceHandler = (*Server)(nil)
)

// New makes the API. The node must be told of Changed.
func New(c Config) *Server {
	return &Server{
		config: c, waiters: waiters{by: map[raftcmd.ID][]notify.Signal{}}, data: dataapi.New(c.Node, c.Data, c.Log),
		names: workerNames{claimed: notify.New()},
	}
}

// Handler is what the API listener serves; every request needs the token of a role.
func (s *Server) Handler(admin *Admin) http.Handler {
	options := []connect.HandlerOption{
		connect.WithCodec(wire.Codec{}),
		connect.WithReadMaxBytes(maxMessage),
		connect.WithCompression("gzip", nil, nil), // payloads are the callers' and the network is near
		connect.WithInterceptors(roleCheck{}),
	}
	mux := http.NewServeMux()
	mux.Handle(wireconnect.NewQueueServiceHandler(s, options...))
	mux.Handle(wireconnect.NewTableServiceHandler(s, options...))
	mux.Handle(wireconnect.NewJobServiceHandler(s, options...))
	mux.Handle(wireconnect.NewWorkerServiceHandler(s, options...))
	mux.Handle(wireconnect.NewLogServiceHandler(s, options...))
	mux.Handle(wireconnect.NewAskServiceHandler(s, options...))
	mux.Handle(wireconnect.NewDataServiceHandler(s, options...))
	mux.Handle(wireconnect.NewStatsServiceHandler(s, options...))
	mux.Handle(wireconnect.NewAdminServiceHandler(admin, options...))
	return serve.RequireToken(s.config.Tokens, withCut(mux))
}

// NotLeader is the error that tells a client where to go; nothing was handed over.
func (s *Server) NotLeader() error {
	cluster := s.config.Node.Cluster()
	if cluster.GetLeader() == s.config.Name {
		cluster.Leader, cluster.LeaderApi = "", "" // it begins to lead, or ceases
	}
	text := "no leader is known"
	if cluster.GetLeader() != "" {
		text = cluster.GetLeader() + " leads"
	}
	err := connect.NewError(connect.CodeUnavailable, errors.New("node does not lead: "+text))
	detail, detailErr := connect.NewErrorDetail(&wire.NotLeader{LeaderName: cluster.GetLeader(), LeaderApi: cluster.GetLeaderApi()})
	if detailErr == nil {
		err.AddDetail(detail)
	}
	return err
}

// failed read or proposal as an error of the whole request.
func (s *Server) failed(err error) error {
	switch {
	case errors.Is(err, ErrNotLeader):
		return s.NotLeader()
	case errors.Is(err, context.DeadlineExceeded):
		return connect.NewError(connect.CodeUnavailable, errors.New("leadership could not be confirmed in time"))
	case errors.Is(err, context.Canceled):
		return connect.NewError(connect.CodeCanceled, err)
	default:
		return connect.NewError(connect.CodeUnavailable, err)
	}
}
