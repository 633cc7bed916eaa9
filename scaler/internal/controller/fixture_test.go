package controller_test

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/scaler/internal/controller"
	"github.com/slimfaas/slimfaas/scaler/internal/demand"
	"github.com/slimfaas/slimfaas/scaler/internal/drain"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/orchestratortest"
	"github.com/slimfaas/slimfaas/scaler/internal/publisher"
	"github.com/slimfaas/slimfaas/scaler/internal/triggers"
	"github.com/slimfaas/slimfaas/scaler/internal/wake"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// fixture surrounds one controller with a fake orchestrator, bus, queue and edges. It runs in a synctest
// bubble, so its timing is exact.
type fixture struct {
	t            *testing.T
	orchestrator *orchestratortest.Fake
	queue        *fakeQueue
	edges        []*fakeEdge
	// blockJobRecords, if set, blocks the leader in announcing a job's record until the channel is closed.
	blockJobRecords chan struct{}
	onLoadRequest   func()       // if nil, the leader's requests for load reports are lost
	logHandler      slog.Handler // takes effect with resetScaler; if nil, the log is discarded

	mu          sync.Mutex
	records     []*wire.FunctionRecord
	digests     []*wire.TableDigest
	peerDigests []*wire.TableDigest // the other programs' responses to the leader's request for table digests

	workloads        *workload.Set
	loads            *demand.Loads
	demand           *demand.QueueDemand
	waker            *wake.Waker
	scalerController *controller.Controller
}

// runWithFixture runs test in a synctest bubble, with a fixture that has the named edges.
func runWithFixture(t *testing.T, edges []string, test func(fx *fixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		fx := &fixture{
			t:            t,
			orchestrator: orchestratortest.NewFake(),
			queue:        &fakeQueue{lastActiveAt: map[string]time.Time{}, overrides: map[string]fakeOverride{}},
		}
		fx.orchestrator.StartupDelay = 100 * time.Millisecond
		for _, name := range edges {
			fx.addEdge(name)
		}
		fx.resetScaler()
		test(fx)
	})
}

// resetScaler replaces the scaler with a newly started one.
func (fx *fixture) resetScaler() {
	log := slog.New(cmp.Or(fx.logHandler, slog.DiscardHandler))
	fx.workloads = workload.New(time.Now, log)
	fx.loads, fx.demand = demand.NewLoads(), demand.NewQueueDemand()
	fx.waker = wake.New(wake.Options{
		Orchestrator: fx.orchestrator,
		Workloads:    fx.workloads,
		Log:          log,
		PublishHint:  func(string, *workload.Function, *orchestrator.Replica) {},
		IsLeading:    func() bool { return fx.scalerController.Epoch() != 0 },
	})
	fx.scalerController = controller.New(controller.Options{
		Name:                    "scaler-0",
		Orchestrator:            fx.orchestrator,
		Workloads:               fx.workloads,
		EdgeLoads:               fx.loads,
		QueueDemand:             fx.demand,
		Publisher:               publisher.New("scaler-0", "here:1"),
		Bus:                     fakeBus{fx},
		Queue:                   fx.queue,
		Waker:                   fx.waker,
		Triggers:                triggers.New(triggers.Options{}),
		Log:                     log,
		ReadTable:               fx.pullTable,
		DrainTimeouts:           drain.Timeouts{Idle: 30 * time.Second, Manual: 300 * time.Second},
		VanishedEdgeGracePeriod: 60 * time.Second,
	})
}

// runAsLeader runs the scaler as leader, with the edges reporting periodically, until body returns.
func (fx *fixture) runAsLeader(token uint64, body func()) error {
	fx.t.Helper()
	ctx, cancel := context.WithCancel(fx.t.Context())
	var wg sync.WaitGroup
	var leadErr error
	wg.Go(func() { _ = fx.orchestrator.Watch(ctx, fx.workloads) })
	wg.Go(func() { _ = fx.waker.Run(ctx) })
	wg.Go(func() { leadErr = fx.scalerController.Lead(ctx, token, func() bool { return ctx.Err() == nil }) })
	wg.Go(func() {
		fullReportTicker := time.NewTicker(wire.FullReportInterval)
		defer fullReportTicker.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-fullReportTicker.C:
				fx.sendFullReports()
			}
		}
	})
	synctest.Wait()
	body()
	cancel()
	wg.Wait()
	return leadErr
}

func (fx *fixture) sendFullReports() {
	for _, e := range fx.edges {
		e.sendReport(true)
	}
}

// waitUntil advances the fake clock until cond is true, and returns how long that took. It fails the test
// after timeout.
func (fx *fixture) waitUntil(description string, timeout time.Duration, cond func() bool) time.Duration {
	fx.t.Helper()
	startedAt := time.Now()
	for !cond() {
		if time.Since(startedAt) > timeout {
			fx.t.Fatalf("%s: not within %s; requests so far %v", description, timeout, fx.orchestrator.RequestLog())
		}
		synctest.Sleep(10 * time.Millisecond)
	}
	return time.Since(startedAt)
}

// assertNever fails the test if cond becomes true within the given time.
func (fx *fixture) assertNever(description string, duration time.Duration, cond func() bool) {
	fx.t.Helper()
	for startedAt := time.Now(); time.Since(startedAt) < duration; {
		if cond() {
			fx.t.Fatalf("%s, after %s; requests %v", description, time.Since(startedAt), fx.orchestrator.RequestLog())
		}
		synctest.Sleep(50 * time.Millisecond)
	}
}

func (fx *fixture) requestedReplicas(name string) int {
	return fx.orchestrator.Get(name).DesiredReplicas
}

// lastRecord returns the last record announced for a function.
func (fx *fixture) lastRecord(name string) *wire.FunctionRecord {
	fx.mu.Lock()
	defer fx.mu.Unlock()
	for _, record := range slices.Backward(fx.records) {
		if record.GetName() == name {
			return record
		}
	}
	return nil
}

// recordSummary returns the requested replica count and the replica states in a function's last record, such
// as "1 READY DRAINING".
func (fx *fixture) recordSummary(name string) string {
	record := fx.lastRecord(name)
	if record == nil {
		return "none"
	}
	var states []string
	for _, replica := range record.GetReplicas() {
		states = append(states, strings.TrimPrefix(replica.GetState().String(), "REPLICA_STATE_"))
	}
	return fmt.Sprintf("%d %s", record.GetDesiredReplicas(), strings.Join(states, " "))
}

// scaleDirectly scales a function in the orchestrator, bypassing the controller, and waits for it to start.
func (fx *fixture) scaleDirectly(name string, replicas int) {
	f := fx.orchestrator.Get(name)
	if _, err := fx.orchestrator.Scale(fx.t.Context(),
		orchestrator.ScaleRequest{Function: name, Replicas: replicas, IfRevision: f.Revision}); err != nil {
		fx.t.Fatal(err)
	}
	synctest.Sleep(fx.orchestrator.StartupDelay)
}

func (fx *fixture) explain(name string) *statusview.Explanation {
	fx.t.Helper()
	e, found, err := fx.scalerController.Explain(fx.t.Context(), name)
	if err != nil || !found {
		fx.t.Fatalf("explain %s: %v, %v", name, found, err)
	}
	return e
}

// fakeBus delivers records to the edges immediately and without loss.
type fakeBus struct{ fixture *fixture }

func (b fakeBus) Publish(subject string, message proto.Message) error {
	fx := b.fixture
	switch m := proto.Clone(message).(type) {
	case *wire.RecordAnnouncement:
		if fx.blockJobRecords != nil && m.GetRecord().GetKind() == "Job" {
			<-fx.blockJobRecords
		}
		fx.mu.Lock()
		fx.records = append(fx.records, m.GetRecord())
		fx.mu.Unlock()
		for _, e := range fx.edges {
			e.applyRecord(m.GetRecord())
		}
	case *wire.TableDigest:
		fx.mu.Lock()
		fx.digests = append(fx.digests, m)
		fx.mu.Unlock()
	case *wire.LoadAsk:
		if fx.onLoadRequest != nil {
			fx.onLoadRequest()
		}
	default:
		fx.t.Errorf("published on %s: %T", subject, m)
	}
	return nil
}

func (b fakeBus) RequestMany(ctx context.Context, _ string, _ proto.Message, timeout time.Duration) ([][]byte, error) {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-timer.C:
	}
	b.fixture.mu.Lock()
	defer b.fixture.mu.Unlock()
	var responses [][]byte
	for _, digest := range b.fixture.peerDigests {
		response, err := proto.Marshal(digest)
		if err != nil {
			return nil, err
		}
		responses = append(responses, response)
	}
	return responses, nil
}

// pullTable stands in for a queue node's copy of the function table: it returns every announced record,
// newest last.
func (fx *fixture) pullTable(context.Context, *wire.Version) iter.Seq2[*wire.PullResponse, error] {
	fx.mu.Lock()
	defer fx.mu.Unlock()
	page := &wire.PullResponse{Full: true, Records: slices.Clone(fx.records)}
	return func(yield func(*wire.PullResponse, error) bool) { yield(page, nil) }
}

// fakeEdge applies records and, like a real edge, reports as soon as its calls or a drain change.
type fakeEdge struct {
	begunCalls atomic.Uint64 // reported for every function, unless it is zero

	fixture       *fixture
	name          string
	incarnation   string
	ignoreRecords bool
	muted         bool // sends no reports

	mu           sync.Mutex
	sequence     uint64
	epoch        uint64
	records      map[string]*wire.FunctionRecord
	openCalls    map[string]map[string]int  // by function and replica
	connections  map[string]fakeConnections // by function; they are open on its replica 0
	servedCalls  map[string]int             // by function; those of openCalls that a draining replica 0 took
	waitingCalls map[string]int
	lastActiveAt map[string]time.Time
}

func (fx *fixture) addEdge(name string) *fakeEdge {
	e := &fakeEdge{
		fixture:      fx,
		name:         name,
		incarnation:  "1",
		records:      map[string]*wire.FunctionRecord{},
		openCalls:    map[string]map[string]int{},
		servedCalls:  map[string]int{},
		waitingCalls: map[string]int{},
		lastActiveAt: map[string]time.Time{},
	}
	fx.edges = append(fx.edges, e)
	fx.queue.mu.Lock()
	fx.queue.sessions = append(fx.queue.sessions, &wire.Session{
		Name:        name,
		Incarnation: "1",
		Kind:        wire.SessionKind_SESSION_KIND_EDGE,
	})
	fx.queue.mu.Unlock()
	return e
}

func (e *fakeEdge) applyRecord(record *wire.FunctionRecord) {
	e.mu.Lock()
	if e.ignoreRecords {
		e.mu.Unlock()
		return
	}
	e.records[record.GetName()] = record
	e.epoch = max(e.epoch, record.GetVersion().GetEpoch())
	e.mu.Unlock()
	e.sendReport(false)
}

func (e *fakeEdge) setMuted(mute bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.muted = mute
}

func (e *fakeEdge) setIgnoreRecords(ignore bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.ignoreRecords = ignore
}

func (e *fakeEdge) clearActivity() {
	e.mu.Lock()
	defer e.mu.Unlock()
	clear(e.lastActiveAt)
}

// addCalls opens n calls on a replica, or ends them if n is negative.
func (e *fakeEdge) addCalls(function, replica string, n int) {
	e.mu.Lock()
	if e.openCalls[function] == nil {
		e.openCalls[function] = map[string]int{}
	}
	e.openCalls[function][replica] += n
	e.lastActiveAt[function] = time.Now()
	e.mu.Unlock()
	e.sendReport(false)
}

// addServedCalls is addCalls for the calls that replica 0 takes while it is draining.
func (e *fakeEdge) addServedCalls(function string, n int) {
	e.mu.Lock()
	e.servedCalls[function] += n
	if e.openCalls[function] == nil {
		e.openCalls[function] = map[string]int{}
	}
	e.openCalls[function][function+"-0"] += n
	e.mu.Unlock()
	e.sendReport(false)
}

// fakeConnections counts standing connections, and the silent ones among them.
type fakeConnections struct{ standing, silent uint32 }

// setConnections replaces the edge's standing connections with the given ones, to replica 0 of a function.
func (e *fakeEdge) setConnections(function string, standing, silent uint32) {
	e.mu.Lock()
	e.connections = map[string]fakeConnections{function: {standing, silent}}
	e.mu.Unlock()
	e.sendReport(false)
}

// addWaitingCalls adds n calls that wait for a replica, or removes them if n is negative.
func (e *fakeEdge) addWaitingCalls(function string, n int) {
	e.mu.Lock()
	e.waitingCalls[function] += n
	e.lastActiveAt[function] = time.Now()
	e.mu.Unlock()
	e.sendReport(false)
}

// sendReport sends a load report. Unlike a real edge's, a partial report also lists every function.
func (e *fakeEdge) sendReport(full bool) {
	e.mu.Lock()
	if e.muted {
		e.mu.Unlock()
		return
	}
	e.sequence++
	report := &wire.LoadReport{
		Edge:        e.name,
		Incarnation: e.incarnation,
		Epoch:       e.epoch,
		Sequence:    e.sequence,
		Full:        full,
		Parts:       1,
	}
	for name, record := range e.records {
		// "Parked" is the protocol's name for calls that wait for a replica.
		load := &wire.FunctionLoad{Function: name, Parked: uint32(e.waitingCalls[name])}
		for _, open := range e.openCalls[name] {
			load.InFlight += uint32(open)
		}
		if begun := e.begunCalls.Load(); begun > 0 {
			load.Calls = &wire.WorkCount{Begun: begun}
		}
		load.Standing = e.connections[name].standing
		load.Silent = e.connections[name].silent
		load.InFlight += load.Standing
		if at, ok := e.lastActiveAt[name]; ok {
			load.HasBeenActive, load.AgeMs = true, uint64(time.Since(at).Milliseconds())
		}
		for _, replica := range record.GetReplicas() {
			if replica.GetState() == wire.ReplicaState_REPLICA_STATE_DRAINING {
				drained := &wire.DrainReport{Replica: replica.GetName(), Version: record.GetVersion()}
				if replica.GetName() == name+"-0" {
					drained.Connections = load.Standing
					drained.Served = uint32(e.servedCalls[name])
				}
				drained.Open = uint32(e.openCalls[name][replica.GetName()]) + drained.Connections
				load.Draining = append(load.Draining, drained)
			} else if open := e.openCalls[name][replica.GetName()]; open > 0 {
				load.Busy = append(load.Busy, &wire.BusyReplica{Replica: replica.GetName(), Open: uint32(open)})
			}
		}
		report.Functions = append(report.Functions, load)
	}
	e.mu.Unlock()
	if e.fixture.loads.Apply(time.Now(), report) {
		e.fixture.scalerController.NotifyDemandChanged()
	}
}

// fakeQueue implements controller.Queue in memory.
type fakeQueue struct {
	mu             sync.Mutex
	unavailable    bool
	sessions       []*wire.Session
	lastActiveAt   map[string]time.Time
	overrides      map[string]fakeOverride
	demand         *wire.DemandReport
	operationTotal int // number of successful calls of Do
}

type fakeOverride struct {
	replicas  int
	expiresAt time.Time
}

func (q *fakeQueue) setUnavailable(down bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.unavailable = down
}

func (q *fakeQueue) operationCount() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.operationTotal
}

func (q *fakeQueue) Do(_ context.Context, op *wire.Op) (*wire.OpResult, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.unavailable {
		return nil, context.DeadlineExceeded
	}
	q.operationTotal++
	for _, activity := range op.GetRecordActivity().GetActivities() {
		q.lastActiveAt[activity.GetFunction()] = time.Now().Add(-time.Duration(activity.GetAgeMs()) * time.Millisecond)
	}
	return &wire.OpResult{Code: wire.Code_CODE_OK}, nil
}

// queueClockSkew is the offset of the queue's clock from ours. The controller must not be affected by it.
const queueClockSkew = 42 * time.Hour

func (q *fakeQueue) CoordinationState(context.Context) (*wire.CoordinationState, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.unavailable {
		return nil, context.DeadlineExceeded
	}
	queueUnixMs := func(at time.Time) int64 { return at.Add(queueClockSkew).UnixMilli() }
	response := &wire.CoordinationState{NowUnixMs: queueUnixMs(time.Now())}
	for _, session := range q.sessions {
		response.Sessions = append(response.Sessions, proto.CloneOf(session))
	}
	for name, at := range q.lastActiveAt {
		response.History = append(response.History, &wire.LastActivity{Function: name, AtUnixMs: queueUnixMs(at)})
	}
	for name, o := range q.overrides {
		response.Overrides = append(response.Overrides, &wire.Override{
			Function:    name,
			Replicas:    int32(o.replicas),
			UntilUnixMs: queueUnixMs(o.expiresAt),
		})
	}
	return response, nil
}

func (q *fakeQueue) Demand(context.Context) (*wire.DemandReport, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.unavailable {
		return nil, context.DeadlineExceeded
	}
	if q.demand == nil {
		return &wire.DemandReport{Term: 1, Full: true, Parts: 1}, nil
	}
	return q.demand, nil
}

// setOverride pins a replica count, as PUT /scale does.
func (fx *fixture) setOverride(name string, replicas int, duration time.Duration) {
	fx.queue.mu.Lock()
	fx.queue.overrides[name] = fakeOverride{replicas, time.Now().Add(duration)}
	fx.queue.mu.Unlock()
	fx.scalerController.NotifyQueueStateChanged()
	synctest.Wait()
}

// expireEdge makes an edge vanish: its session expires without being closed.
func (fx *fixture) expireEdge(name string) {
	fx.queue.mu.Lock()
	for _, session := range fx.queue.sessions {
		if session.GetName() == name {
			session.Vanished, session.EndedUnixMs = true, time.Now().Add(queueClockSkew).UnixMilli()
		}
	}
	fx.queue.mu.Unlock()
	for _, e := range fx.edges {
		if e.name == name {
			e.setMuted(true)
			e.setIgnoreRecords(true)
		}
	}
	fx.scalerController.NotifyQueueStateChanged()
}
