// Package dataapi answers the routes of /data on the leader of the queue. An edge has judged who asks. The package
// decides about limits and times, makes the commands of fsm/data, reads, waits, and removes what is over.
package dataapi

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	kind "github.com/slimfaas/slimfaas/queue/internal/fsm/data"
	"github.com/slimfaas/slimfaas/queue/internal/httpapi"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/data"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/problem"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Node is the Raft node.
type Node interface {
	Propose(ctx context.Context, commands []raftcmd.Command) ([]fsm.Result, uint64, error)
	// ReadBarrier returns when View shows all that was committed before.
	ReadBarrier(ctx context.Context) error
	View(read func(*fsm.Machine))
	Payload(seq uint64) ([]byte, error)
	Part(seq uint64, number uint32) ([]byte, error)
	// Refusal is why no calls are accepted now; empty: they are.
	Refusal() string
	// Room is how many more bytes the disk takes before calls are refused.
	Room() int64
	KindVersion(kind string) uint8
	// SequenceFloor is the number that new ETags must exceed after a restore or a recovery, or 0.
	SequenceFloor() uint64
}

// Limits of data.
type Limits struct {
	Bytes      uint64        // of everything together
	Keys       uint64        // idempotency keys; 0: any number
	UploadIdle time.Duration // a file of which no part comes for so long is dropped; 0: as late as possible
}

// Service answers requests. Tell the service of Changed, and run Lead while the node leads.
type Service struct {
	node    Node
	limits  Limits
	log     *slog.Logger
	watches watches
	readers readers
	pace    pace

	lastRefused atomic.Pointer[refusedWrite] // for lack of capacity

	due   atomic.Int64  // when Lead looks next, in UTC milliseconds
	early notify.Signal // something is due before that
}

// New returns a Service.
func New(node Node, limits Limits, log *slog.Logger) *Service {
	if limits.UploadIdle <= 0 || limits.UploadIdle > longestIdle {
		limits.UploadIdle = longestIdle
	}
	return &Service{node: node, limits: limits, log: log, early: notify.New()}
}

// request is one request with its answer.
type request struct {
	*wire.DataRequest
	service *Service
	id      string
	query   data.Query
	w       httpapi.Recorder
	file    *wire.StoredFile
}

// refusal is an answer that tells the caller what to do.
type refusal problem.Problem

func (r *refusal) Error() string { return r.Detail }

func refuse(p problem.Problem) error { return (*refusal)(&p) }

func badRequest(format string, args ...any) error {
	return refuse(problem.Problem{
		Status: http.StatusBadRequest, Type: "urn:slimfaas:bad-request", Title: "Bad request",
		Detail: fmt.Sprintf(format, args...),
	})
}

// originalError is a 400 whose body is a JSON string, as the original answers.
type originalError string

func (e originalError) Error() string { return string(e) }

// Read answers a GET or a trial. An error is that of Node.ReadBarrier, or the end of ctx.
func (s *Service) Read(ctx context.Context, ask *wire.DataRequest) (*wire.DataResponse, error) {
	r := s.request(ask)
	barrier := func() error { return s.node.ReadBarrier(ctx) }
	err := r.known(barrier)
	switch {
	case err != nil:
	case r.GetTrial():
		err = r.trial(barrier)
	case r.id == "":
		err = r.list(ctx)
	default:
		err = r.read(ctx)
	}
	return r.response(err)
}

func (s *Service) request(ask *wire.DataRequest) *request {
	return &request{
		DataRequest: ask, service: s, id: string(ask.GetId()), query: data.ParseQuery(string(ask.GetQuery())),
		w: httpapi.NewRecorder(),
	}
}

// response returns the answer, after a handler has ended with err. An error that is no refusal stays an error.
func (r *request) response(err error) (*wire.DataResponse, error) {
	if refused, ok := errors.AsType[*refusal](err); ok {
		data.WriteProblem(r.w, problem.Problem(*refused))
	} else if text, ok := errors.AsType[originalError](err); ok {
		data.WriteText(r.w, http.StatusBadRequest, string(text))
	} else if err != nil {
		return nil, err
	}
	return &wire.DataResponse{Answer: r.w.Response, File: r.file}, nil
}

// known refuses a request about data that a queue node does not know.
func (r *request) known(barrier func() error) error {
	t := r.GetTable()
	if t >= wire.DataTable_DATA_TABLE_SETS && t <= wire.DataTable_DATA_TABLE_FILES &&
		r.service.node.KindVersion(kind.Kind.Name) > 0 {
		return nil
	}
	if err := barrier(); err != nil { // only the leader's word counts
		return err
	}
	return refuse(data.Unavailable(data.Older))
}

// supports reports whether every queue node reads this version of the commands.
func (s *Service) supports(version uint8) bool { return s.node.KindVersion(kind.Kind.Name) >= version }

// checkID refuses an id that nothing can have.
func (r *request) checkID() error {
	reserved := r.GetTable() == wire.DataTable_DATA_TABLE_FILES && data.Reserved(r.id)
	switch {
	case !data.ValidID(r.id):
		r.w.Header().Set(data.HeaderDetail, data.IDRule)
		return originalError(data.InvalidID)
	case reserved && r.GetMethod() == http.MethodPost:
		r.w.Header().Set(data.HeaderDetail, "Ids of the form sf-internal-*-internal are reserved.")
		return originalError(data.InvalidID)
	case reserved:
		return refuse(data.NotFound())
	}
	return nil
}

// setETag names the version of an answer. 0: there is none.
func (r *request) setETag(etag uint64) {
	if etag != 0 {
		r.w.Header().Set("ETag", `"`+strconv.FormatUint(etag, 10)+`"`)
	}
}

func (s *Service) view(read func(*kind.State)) {
	s.node.View(func(m *fsm.Machine) { read(fsm.StateOf[*kind.State](m)) })
}

// room returns how many bytes data may take. Data gets at most half of the disk that calls have left.
func (s *Service) room(used uint64) uint64 {
	if s.node.Refusal() != "" {
		return 0
	}
	return min(s.limits.Bytes, (used+uint64(s.node.Room()))/2)
}

func toKind(c *wire.DataCommand) (raftcmd.Command, error) {
	body, err := proto.Marshal(c)
	if err != nil {
		return nil, fmt.Errorf("encoding a command about data: %w", err)
	}
	return raftcmd.ToKind{Kind: kind.Kind.Number, Body: body}, nil
}

// Changed follows the state machine, and never blocks. nil stands for a snapshot, after which anything may differ.
func (s *Service) Changed(changes []fsm.Change) {
	if changes == nil {
		s.watches.wakeAll()
	}
	for i := range changes {
		if changes[i].Topic != fsm.TopicKind {
			continue
		}
		switch what := changes[i].Kind.What.(type) {
		case kind.Changed:
			s.pace.changed()
			s.watches.wake(what)
		case kind.Due:
			s.pace.changed()
			if int64(what) < s.due.Load() {
				s.early.Send()
			}
		}
	}
}

// Summary says how much data there is.
func (s *Service) Summary(m *fsm.Machine) data.Summary {
	const endingSoon = 10
	state := fsm.StateOf[*kind.State](m)
	all := data.Summary{UsedBytes: state.Used(), LimitBytes: s.limits.Bytes, EndingSoon: []data.Ending{}}
	all.Sets.Count, all.Sets.Bytes = state.Sum(wire.DataTable_DATA_TABLE_SETS)
	all.Hashsets.Count, all.Hashsets.Bytes = state.Sum(wire.DataTable_DATA_TABLE_HASHSETS)
	all.Files.Count, all.Files.Bytes = state.Sum(wire.DataTable_DATA_TABLE_FILES)
	for _, e := range state.EndingSoon(endingSoon, time.Now().UnixMilli()) {
		all.EndingSoon = append(all.EndingSoon, data.Ending{
			Table: data.Name(e.Table), Namespace: e.Namespace, ID: e.ID, Bytes: e.Size, EndsAt: time.UnixMilli(e.End).UTC(),
		})
	}
	return all
}
