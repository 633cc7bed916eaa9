package access_test

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/events"
	"github.com/slimfaas/slimfaas/edge/internal/health"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/asyncapi"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/dataapi"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/eventapi"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/jobapi"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/statusapi"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/streamapi"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/wakeapi"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/workerapi"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/recent"
	"github.com/slimfaas/slimfaas/edge/internal/worker"
	"github.com/slimfaas/slimfaas/shared/api/callid"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/api/streams"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// This file registers the real handlers of all routes that take part in a decision. The queue is another program, so
// its replies are made here, and the table records how the edge has described the caller to it.

var quotaRule = quota.Rule{Percent: 100, Log: discardLog}

func newSlots() *quota.Pool { return quota.NewPool("slots", 1000, quotaRule) }

func newBudget() *storedrequest.Budget { return storedrequest.NewBudget(1000, 1<<30, quotaRule) }

func (e *edge) registerRoutes(isOpen bool) {
	for family := route.Function; family < route.Home; family++ {
		if family == route.Function || family.IsOperatorOnly() {
			e.API.Handle(family, func(http.ResponseWriter, *http.Request, *httpapi.RequestInfo) {})
		}
	}
	stopped := make(chan struct{})
	close(stopped)
	statusapi.RegisterHealth(e.API, func() error { return nil },
		http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	wakeapi.Register(e.API, idle{}, nil)
	statusapi.RegisterHome(e.API, &statusapi.Home{
		Version:       "1.0",
		HealthChecker: idle{},
		Dashboard:     &statusapi.Dashboard{Feed: idle{}},
	})
	statusapi.RegisterStream(e.API, statusapi.Stream{
		QueueLengths: idle{},
		StreamSlots:  newSlots(),
		Shutdown:     stopped,
	})
	queue := fakeQueue{edge: e}
	dataapi.Register(e.API, dataapi.Routes{
		Queue:       queue,
		IsPublic:    isOpen,
		ValueBudget: newBudget(),
		FileBudget:  newBudget(),
		Log:         discardLog,
	})
	streamRoutes := &streamapi.Routes{
		IsAdministrationPublic: isOpen,
		Queue:                  queue,
		Budget:                 newBudget(),
		Log:                    discardLog,
	}
	streamapi.Register(e.API, streamRoutes)
	e.workers = workerapi.Register(e.API, workerapi.Routes{
		Hub:          fakeHub{e},
		AllowAnyone:  isOpen,
		OnPublicPort: true,
	})
	e.registerAsync(queue)
	e.registerEvents()
	jobapi.Register(e.API, jobapi.Routes{Queue: queue, Log: discardLog})
}

// idle stands for the components that take no part in a decision. It does nothing and has nothing to report.
type idle struct{}

func (idle) Wake(*replica.Function)                                   {}
func (idle) IssuesFor(context.Context, string) ([]health.Issue, bool) { return nil, true }
func (idle) Summaries() map[string]statusview.FunctionSummary         { return nil }
func (idle) Subscribe(context.Context, func([]byte) error) error      { return nil }
func (idle) Read(context.Context) (map[string]uint64, error)          { return map[string]uint64{}, nil }

func answer(isAllowed bool) *wire.AskResponse {
	if isAllowed {
		return &wire.AskResponse{Status: http.StatusNoContent}
	}
	return &wire.AskResponse{Status: http.StatusNotFound}
}

var kindNames = map[wire.CallerKind]string{
	wire.CallerKind_CALLER_KIND_INTERNAL: "int", wire.CallerKind_CALLER_KIND_KEY: "key",
	wire.CallerKind_CALLER_KIND_OUTSIDE: "ext",
}

// storedCalls has the function and path of each async call. The last byte of a call's ID is its index.
var storedCalls = []string{"shop/x", "shop/admin", "vault/x", "vault/hook", "keyed/x", "nothing/x"}

var (
	anyID      = callID("shop/x")
	deliveryID = callid.ID{6: 0x80, 8: 0x80}.ElementID() // delivers a message of the private stream to shop
)

func callID(call string) string {
	return callid.ID{6: 0x70, 8: 0x80, 15: byte(slices.Index(storedCalls, call))}.String()
}

func (e *edge) storedCall(id []byte) *wire.Call {
	name, path, _ := strings.Cut(storedCalls[id[15]], "/")
	call := &wire.Call{Function: name, FinishedUnixMs: 1}
	if f, ok := e.Functions.Get(name); ok {
		call.Attributes = []byte(storedrequest.EncodeAttributes(f.Spec(), "/"+path))
	}
	if callid.ID(id).IsStreamDelivery() {
		call.Stream = "private"
	}
	return call
}

func (e *edge) registerAsync(queue fakeQueue) {
	asyncapi.Register(e.API, asyncapi.Routes{
		Enqueuer:         queue,
		Queue:            queue,
		SubmissionBudget: newBudget(),
		MaxBodyBytes:     1 << 20,
		MaxKeylessDelay:  time.Hour,
		Log:              discardLog,
	})
}

// fakeQueue replies for the queue, and notes how the edge has described the caller.
type fakeQueue struct {
	*edge
	dataapi.Queue // nil, because no test reads a file
}

func (q fakeQueue) ForwardDataRequest(_ context.Context, r *wire.DataRequest) (*wire.DataResponse, error) {
	q.admittedAs = r.GetNamespace()
	return &wire.DataResponse{Answer: answer(true)}, nil
}

func (q fakeQueue) Enqueue(
	_ context.Context, _ string, _ *wire.StoredRequest, o storedrequest.CallOptions,
) (storedrequest.Receipt, error) {
	q.admittedAs = kindNames[o.CallerKind]
	return storedrequest.Receipt{ID: anyID}, nil
}

func (q fakeQueue) Do(context.Context, *wire.Op) (*wire.OpResult, error) {
	return &wire.OpResult{Code: wire.Code_CODE_OK}, nil
}

func (q fakeQueue) GetCall(_ context.Context, r *wire.GetCallRequest) (*wire.GetCallResponse, error) {
	return &wire.GetCallResponse{Call: q.storedCall(r.GetId())}, nil
}

func (q fakeQueue) GetResult(_ context.Context, r *wire.GetResultRequest) (*wire.GetResultResponse, error) {
	result, err := proto.Marshal(&wire.StoredAnswer{Status: http.StatusOK})
	return &wire.GetResultResponse{Call: q.storedCall(r.GetId()), Answer: result}, err
}

func (e *edge) registerEvents() {
	pool := upstream.New()
	e.t.Cleanup(pool.Close)
	publisher := events.NewPublisher(events.Options{
		Functions:        e.Functions,
		Transport:        pool,
		Budget:           newBudget(),
		RecentDeliveries: &recent.AttemptLog{},
		Log:              discardLog,
	})
	e.t.Cleanup(publisher.Close)
	eventapi.Register(e.API, eventapi.Routes{Publisher: publisher, Budget: newBudget(), MaxBodyBytes: 1 << 20})
}

func scopeOf(stream string) streams.Scope {
	return streams.Scope{Private: stream == "private", Namespace: "home"}
}

// Publish accepts a message by the queue's rule, and prepares its delivery to shop.
func (q fakeQueue) Publish(_ context.Context, m *wire.PublishMessage) (*wire.OpResult, error) {
	if !streams.MayPublish(m.GetCaller(), scopeOf(m.GetStream())) {
		return &wire.OpResult{Code: wire.Code_CODE_NOT_FOUND, Data: &wire.DataResponse{Answer: answer(false)}}, nil
	}
	stored := &wire.StoredRequest{}
	if err := proto.Unmarshal(m.GetPayload(), stored); err != nil {
		return nil, err
	}
	stored.Headers = append(stored.Headers, &wire.Header{Name: wire.HeaderStreamName, Values: []string{m.GetStream()}})
	q.admittedAs = m.GetCaller().GetNamespace()
	shop, _ := q.Functions.Get("shop")
	if storedrequest.PrepareStreamMessage(stored, shop.Record(), shop.Spec()) != access.Allow {
		q.admittedAs = "dead"
	}
	return &wire.OpResult{Code: wire.Code_CODE_OK}, nil
}

func (q fakeQueue) ForwardStreamRequest(_ context.Context, r *wire.StreamRequest) (*wire.StreamResponse, error) {
	rule := streams.MayRead
	switch {
	case r.GetOperation() == wire.StreamOperation_STREAM_OPERATION_CHECK_PUBLISH:
		rule = streams.MayPublish
	case streams.IsChange(r.GetOperation()):
		rule = streams.MayAdminister
	}
	return &wire.StreamResponse{Answer: answer(rule(r.GetCaller(), scopeOf(r.GetStream())))}, nil
}

// fakeHub notes how a worker is admitted.
type fakeHub struct{ *edge }

func (e fakeHub) Accept(_ http.ResponseWriter, _ *http.Request, identity worker.Identity) {
	switch {
	case identity.KeyOwner != "":
		e.admittedAs = "key"
	case identity.AllowExternal:
		e.admittedAs = "ext"
	default:
		e.admittedAs = cmp.Or(identity.Namespace, "int")
	}
}

func (e *edge) noteJobCaller(kind wire.CallerKind, neighbor *wire.JobNeighbor) {
	e.admittedAs = cmp.Or(strings.Join(neighbor.GetNamespaces(), ","), kindNames[kind])
	if neighbor.GetLockedOut() {
		e.admittedAs += "!"
	}
}

type jobRequest interface {
	GetJob() string
	GetCallerKind() wire.CallerKind
}

func isHidden(r jobRequest) bool {
	return r.GetJob() == "private" && r.GetCallerKind() != wire.CallerKind_CALLER_KIND_INTERNAL
}

func (q fakeQueue) ChangeJobs(_ context.Context, changes []*wire.JobChange) ([]*wire.OpResult, error) {
	switch c := changes[0].GetChange().(type) {
	case *wire.JobChange_Submit:
		q.noteJobCaller(c.Submit.GetCallerKind(), c.Submit.GetNeighbor())
		if isHidden(c.Submit) {
			return []*wire.OpResult{{Code: wire.Code_CODE_NOT_FOUND}}, nil
		}
	case *wire.JobChange_Cancel:
		q.noteJobCaller(c.Cancel.GetCallerKind(), c.Cancel.GetNeighbor())
	case *wire.JobChange_CancelUnfinished:
		q.noteJobCaller(c.CancelUnfinished.GetCallerKind(), c.CancelUnfinished.GetNeighbor())
	case *wire.JobChange_Put:
		q.noteJobCaller(c.Put.GetSchedules()[0].GetCallerKind(), c.Put.GetNeighbor())
	case *wire.JobChange_Drop:
		q.noteJobCaller(c.Drop.GetCallerKind(), c.Drop.GetNeighbor())
	}
	return []*wire.OpResult{{Code: wire.Code_CODE_OK}}, nil
}

func (q fakeQueue) GetJobRun(_ context.Context, r *wire.GetJobRunRequest) (*wire.GetJobRunResponse, error) {
	q.noteJobCaller(r.GetCallerKind(), r.GetNeighbor())
	return &wire.GetJobRunResponse{Run: &wire.JobRun{Id: r.GetId(), Output: []byte("printed")}}, nil
}

func (q fakeQueue) ListJobRuns(_ context.Context, r *wire.ListJobRunsRequest) (*wire.ListJobRunsResponse, error) {
	q.noteJobCaller(r.GetCallerKind(), r.GetNeighbor())
	return &wire.ListJobRunsResponse{Found: !isHidden(r)}, nil
}

func (q fakeQueue) ListJobs(_ context.Context, r *wire.ListJobsRequest) (*wire.ListJobsResponse, error) {
	if r.GetLookup() != nil { // names have no namespaces
		return &wire.ListJobsResponse{}, nil
	}
	q.noteJobCaller(r.GetCallerKind(), r.GetNeighbor())
	return &wire.ListJobsResponse{}, nil
}

func (q fakeQueue) ListJobSchedules(
	_ context.Context, r *wire.ListJobSchedulesRequest,
) (*wire.ListJobSchedulesResponse, error) {
	q.noteJobCaller(r.GetCallerKind(), r.GetNeighbor())
	return &wire.ListJobSchedulesResponse{Found: true}, nil
}
