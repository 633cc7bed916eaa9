package faults

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/integration/internal/history"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// loadCounter numbers the names that newUndeliveredFunction returns.
var loadCounter atomic.Int64

// newUndeliveredFunction returns a unique function name that is not deployed. Its calls are never delivered,
// so each one acts as a register whose state is absent, queued or cancelled.
func newUndeliveredFunction() string { return fmt.Sprintf("register-%d", loadCounter.Add(1)) }

// Many clients read and write the newest maxContendedCalls calls at once. Older calls are left alone, so that
// the linearizability check of each call stays small.
const (
	maxContendedCalls = 64
	maxOpsPerCall     = 150
)

// queueLoad runs concurrent writers and readers against the queue, through the client that edges use. It
// records their operations for stopAndVerify.
type queueLoad struct {
	function     string
	t            *testing.T
	c            *cluster.Cluster
	recorder     *history.Recorder
	lastAccepted atomic.Pointer[trackedCall] // the most recently acknowledged accept
	cancel       context.CancelFunc
	wg           sync.WaitGroup
	verifyClient *queueclient.Client

	mu             sync.Mutex // guards the fields below
	contendedCalls []*trackedCall
	allCalls       []*trackedCall
	ackTimes       []time.Duration // on the recorder's clock
	numClients     int             // number of client ids handed out
}

// trackedCall is one async call and the outcomes of the attempts to submit it.
type trackedCall struct {
	id                          string
	operationCount              atomic.Int32
	wasAccepted, outcomeUnknown atomic.Bool
}

// startQueueLoad starts writers and readers that together perform opsPerSecond operations per second.
func startQueueLoad(t *testing.T, c *cluster.Cluster, writers, readers, opsPerSecond int) *queueLoad {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	load := &queueLoad{
		function:     newUndeliveredFunction(),
		t:            t,
		c:            c,
		recorder:     history.NewRecorder(),
		cancel:       cancel,
		verifyClient: c.Client(queueclient.Options{Name: "final"}),
	}
	interval := time.Second * time.Duration(writers+readers) / time.Duration(opsPerSecond)
	var client *queueclient.Client
	for i := range writers + readers {
		if i%8 == 0 {
			// These clients give up as early as an edge does, so that a fault rejects some of their writes.
			client = c.Client(queueclient.Options{Name: "load", LeaderWait: queueclient.LeaderWait})
		}
		ownClient, clientID := client, load.newClientID()
		load.wg.Go(func() {
			tick := time.NewTicker(interval)
			defer tick.Stop()
			for ctx.Err() == nil {
				if i < writers {
					load.writeRandom(ownClient, clientID)
				} else if tracked := load.pickContendedCall(); tracked != nil {
					load.readCall(ctx, clientID, tracked, 5*time.Second, func(ctx context.Context) (*wire.Call, error) {
						r, err := ownClient.GetCall(ctx, &wire.GetCallRequest{Id: []byte(tracked.id)})
						return r.GetCall(), err
					})
				}
				select {
				case <-tick.C:
				case <-ctx.Done():
				}
			}
		})
	}
	t.Cleanup(func() { cancel(); load.wg.Wait() })
	return load
}

// startStaleReadProbe keeps reading the most recently accepted call from one particular node. This catches a
// node that serves stale state from before a fault.
func (l *queueLoad) startStaleReadProbe(node string) (stop func()) {
	ctx, cancel := context.WithCancel(l.t.Context())
	var wg sync.WaitGroup
	n := l.c.Node(node)
	for range 2 {
		clientID := l.newClientID()
		wg.Go(func() {
			for ctx.Err() == nil {
				if tracked := l.lastAccepted.Load(); tracked != nil {
					l.readCall(ctx, clientID, tracked, 200*time.Millisecond, func(ctx context.Context) (*wire.Call, error) {
						return n.GetCall(ctx, []byte(tracked.id))
					})
				}
				harness.Sleep(5 * time.Millisecond)
			}
		})
	}
	return func() { cancel(); wg.Wait() }
}

func (l *queueLoad) newClientID() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.numClients++
	return l.numClients
}

// pickContendedCall returns a random call that other clients use too, or nil if none is available.
func (l *queueLoad) pickContendedCall() *trackedCall {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.contendedCalls) == 0 {
		return nil
	}
	tracked := l.contendedCalls[rand.IntN(len(l.contendedCalls))]
	if tracked.operationCount.Add(1) > maxOpsPerCall {
		return nil
	}
	return tracked
}

// newUncontendedCall returns a new call that no other client reads or writes. stopAndVerify still checks it.
func (l *queueLoad) newUncontendedCall() *trackedCall {
	tracked := &trackedCall{id: newCallID()}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.allCalls = append(l.allCalls, tracked)
	return tracked
}

func (l *queueLoad) newContendedCall() *trackedCall {
	tracked := l.newUncontendedCall()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.contendedCalls = append(l.contendedCalls, tracked)
	if len(l.contendedCalls) > maxContendedCalls {
		l.contendedCalls = l.contendedCalls[1:]
	}
	return tracked
}

// newCallID returns a UUIDv7, as edges generate them.
func newCallID() string {
	var id [16]byte
	binary.BigEndian.PutUint64(id[:], uint64(time.Now().UnixMilli())<<16|0x7000|rand.Uint64N(1<<12))
	binary.BigEndian.PutUint64(id[8:], 1<<63|rand.Uint64N(1<<62))
	return string(id[:])
}

func hexID(id string) string { return hex.EncodeToString([]byte(id)) }

func decodeHexID(t *testing.T, key string) []byte {
	t.Helper()
	id, err := hex.DecodeString(key)
	if err != nil {
		t.Fatal(err)
	}
	return id
}

// callPayload is the 1 KiB body of every call.
var callPayload = make([]byte, 1<<10)

func acceptOp(function, id string) *wire.Op {
	return &wire.Op{
		Op: &wire.Op_Accept{
			Accept: &wire.Accept{Id: []byte(id), Function: function, Payload: callPayload, Size: uint64(len(callPayload))},
		},
	}
}

// writeRandom submits a new call, resubmits a known call, or cancels one. It is not interrupted when the load
// stops, because an abandoned accept could take effect after stopAndVerify has counted the calls.
func (l *queueLoad) writeRandom(client *queueclient.Client, clientID int) {
	kind, tracked := history.Accept, (*trackedCall)(nil)
	switch n := rand.IntN(10); {
	case n < 3:
		tracked = l.pickContendedCall()
	case n < 5:
		kind, tracked = history.Cancel, l.pickContendedCall()
	}
	if tracked == nil {
		kind, tracked = history.Accept, l.newContendedCall()
	}
	op := acceptOp(l.function, tracked.id)
	if kind == history.Cancel {
		op = &wire.Op{Op: &wire.Op_Cancel{Cancel: &wire.Cancel{Id: []byte(tracked.id)}}}
	}
	ctx, cancel := context.WithTimeout(l.t.Context(), 10*time.Second)
	defer cancel()
	o := history.Op{Client: clientID, Key: tracked.id, Kind: kind, Call: l.recorder.Now()}
	result, err := client.Do(ctx, op)
	o.Return = l.recorder.Now()
	switch {
	case err != nil && !errors.Is(err, queueclient.ErrOutcomeUnknown):
		return // nothing was submitted; stopAndVerify checks that this is true
	case err != nil:
		o.Seen = history.Indeterminate
		if kind == history.Accept {
			tracked.outcomeUnknown.Store(true)
		}
	case result.GetCode() == wire.Code_CODE_OK:
		o.Seen = history.Done
		l.mu.Lock()
		l.ackTimes = append(l.ackTimes, o.Return)
		l.mu.Unlock()
		if kind == history.Accept {
			tracked.wasAccepted.Store(true)
			l.lastAccepted.Store(tracked)
		}
	case kind == history.Cancel && result.GetCode() == wire.Code_CODE_NOT_FOUND:
		o.Seen = history.Absent
	case kind == history.Cancel && result.GetCode() == wire.Code_CODE_CONFLICT:
		o.Seen = history.Cancelled
	default:
		l.t.Errorf("%v got %v", o, result)
		return
	}
	l.recorder.Add(o)
}

// readCall reads one call and records the result. A failed read carries no information and is not recorded.
func (l *queueLoad) readCall(
	ctx context.Context, clientID int, tracked *trackedCall, timeout time.Duration, get func(
		context.Context,
	) (*wire.Call, error),
) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	o := history.Op{Client: clientID, Key: tracked.id, Kind: history.Read, Call: l.recorder.Now()}
	call, err := get(ctx)
	o.Return = l.recorder.Now()
	if err != nil || tracked.operationCount.Add(1) > 2*maxOpsPerCall {
		return
	}
	o.Seen = observedState(l.t, call)
	l.recorder.Add(o)
}

func observedState(t *testing.T, call *wire.Call) history.Seen {
	switch call.GetState() {
	case wire.CallState_CALL_STATE_UNSPECIFIED:
		return history.Absent
	case wire.CallState_CALL_STATE_QUEUED:
		return history.Queued
	case wire.CallState_CALL_STATE_CANCELLED:
		return history.Cancelled
	}
	t.Errorf("an undeliverable call has the unexpected state %v", call)
	return history.Absent
}

// longestWriteGap returns the longest time without an acknowledged write in a window on the recorder's clock.
func (l *queueLoad) longestWriteGap(windowStart, windowEnd time.Duration) time.Duration {
	l.mu.Lock()
	acks := slices.Sorted(slices.Values(l.ackTimes))
	l.mu.Unlock()
	lastAckAt, longest := windowStart, time.Duration(0)
	for _, ackAt := range acks {
		if ackAt > windowStart && ackAt < windowEnd {
			longest, lastAckAt = max(longest, ackAt-lastAckAt), ackAt
		}
	}
	return max(longest, windowEnd-lastAckAt)
}

// waitForAck waits for a write that is acknowledged later than notBefore, a time on the recorder's clock.
func (l *queueLoad) waitForAck(notBefore time.Duration, timeout time.Duration) {
	l.t.Helper()
	l.c.Eventually(timeout, "writes are acknowledged again", func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		if len(l.ackTimes) == 0 || l.ackTimes[len(l.ackTimes)-1] <= notBefore {
			return harness.ErrConditionNotMet
		}
		return nil
	})
}

// stopAndVerify stops the load and checks that no call was lost or duplicated, that no rejected call exists,
// that the history is linearizable, and that all nodes agree on balanced counters.
func (l *queueLoad) stopAndVerify() {
	l.t.Helper()
	l.cancel()
	l.wg.Wait()
	nodes := l.c.WaitForAgreement(30 * time.Second)
	var ledger history.Ledger
	storedCalls := map[string]int{}
	var mu sync.Mutex // guards storedCalls
	var readers sync.WaitGroup
	callsToCheck := make(chan *trackedCall)
	for range 16 {
		readers.Go(func() {
			for tracked := range callsToCheck {
				r, err := l.verifyClient.GetCall(l.t.Context(), &wire.GetCallRequest{Id: []byte(tracked.id)})
				if err != nil {
					l.t.Errorf("reading %x at the end: %v", tracked.id, err)
				} else if r.GetCall() != nil {
					mu.Lock()
					storedCalls[hexID(tracked.id)]++
					mu.Unlock()
				}
			}
		})
	}
	for _, tracked := range l.allCalls {
		a := history.Attempt{Key: hexID(tracked.id), Outcome: history.None}
		if tracked.wasAccepted.Load() {
			a.Outcome = history.OK
		} else if tracked.outcomeUnknown.Load() {
			a.Outcome = history.Unknown
		}
		ledger.Add(a)
		callsToCheck <- tracked
	}
	close(callsToCheck)
	readers.Wait()
	report := history.Check(ledger.Attempts(), storedCalls)
	l.t.Log(report)
	if err := report.Err(); err != nil {
		l.t.Error(err)
	}
	if got := nodes[0].Functions[l.function].Accepted; int(got) != len(storedCalls) {
		l.t.Errorf("%.0f calls were accepted and %d are there: each must have exactly one record", got, len(storedCalls))
	}
	operations, numCalls := l.recorder.Size()
	start := time.Now()
	if err := l.recorder.Linearizable(); err != nil {
		l.t.Error(err)
	}
	l.t.Logf("history: %d operations on %d calls over %v, checked in %v; nodes agree at index %.0f", operations, numCalls,
		l.recorder.Now().Round(time.Second), time.Since(start).Round(time.Millisecond), nodes[0].Applied)
}
