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

	"github.com/slimfaas/slimfaas/integration/cluster"
	"github.com/slimfaas/slimfaas/integration/harness"
	"github.com/slimfaas/slimfaas/integration/history"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// loadCounter numbers the names that newUndeliveredFunction returns.
var loadCounter atomic.Int64

// newUndeliveredFunction returns a unique function name that is not deployed. Its calls are never delivered,
// so each one acts as a register whose state is absent, queued or cancelled.
func newUndeliveredFunction() string { return fmt.Sprintf("register-%d", loadCounter.Add(1)) }

// Many clients read and write the newest maxHotKeys calls at once. Older calls are left alone, so that the
// linearizability check of each call stays small.
const (
	maxHotKeys   = 64
	maxOpsPerKey = 150
)

// queueLoad runs concurrent writers and readers against the queue, through the client that edges use. It
// records their operations for stopAndVerify.
type queueLoad struct {
	function     string
	t            *testing.T
	c            *cluster.Cluster
	rec          *history.Recorder
	lastAccepted atomic.Pointer[trackedCall] // the most recently acknowledged accept
	cancel       context.CancelFunc
	wg           sync.WaitGroup
	verifier     *queueclient.Client

	mu         sync.Mutex // guards the fields below
	hotKeys    []*trackedCall
	allKeys    []*trackedCall
	ackTimes   []time.Duration // on the recorder's clock
	numClients int             // number of client ids handed out
}

// trackedCall is one async call and the outcomes of the attempts to submit it.
type trackedCall struct {
	id                       string
	operations               atomic.Int32
	accepted, outcomeUnknown atomic.Bool
}

// startQueueLoad starts writers and readers that together perform perSecond operations per second.
func startQueueLoad(t *testing.T, c *cluster.Cluster, writers, readers, perSecond int) *queueLoad {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	load := &queueLoad{
		function: newUndeliveredFunction(), t: t, c: c, rec: history.NewRecorder(), cancel: cancel,
		verifier: c.Client(queueclient.Options{Name: "final"}),
	}
	interval := time.Second * time.Duration(writers+readers) / time.Duration(perSecond)
	var client *queueclient.Client
	for i := range writers + readers {
		if i%8 == 0 {
			client = c.Client(queueclient.Options{Name: "load"})
		}
		ownClient, clientID := client, load.newClientID()
		load.wg.Go(func() {
			tick := time.NewTicker(interval)
			defer tick.Stop()
			for ctx.Err() == nil {
				if i < writers {
					load.writeRandom(ownClient, clientID)
				} else if k := load.pickHotKey(); k != nil {
					load.readKey(ctx, clientID, k, 5*time.Second, func(ctx context.Context) (*wire.Call, error) {
						r, err := ownClient.GetCall(ctx, &wire.GetCallRequest{Id: []byte(k.id)})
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
				if k := l.lastAccepted.Load(); k != nil {
					l.readKey(ctx, clientID, k, 200*time.Millisecond, func(ctx context.Context) (*wire.Call, error) {
						return n.GetCall(ctx, []byte(k.id))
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

// pickHotKey returns a random call that other clients use too, or nil if none is available.
func (l *queueLoad) pickHotKey() *trackedCall {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.hotKeys) == 0 {
		return nil
	}
	k := l.hotKeys[rand.IntN(len(l.hotKeys))]
	if k.operations.Add(1) > maxOpsPerKey {
		return nil
	}
	return k
}

// newPrivateKey returns a new call that no other client reads or writes. stopAndVerify still checks it.
func (l *queueLoad) newPrivateKey() *trackedCall {
	k := &trackedCall{id: newCallID()}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.allKeys = append(l.allKeys, k)
	return k
}

func (l *queueLoad) newHotKey() *trackedCall {
	k := l.newPrivateKey()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.hotKeys = append(l.hotKeys, k)
	if len(l.hotKeys) > maxHotKeys {
		l.hotKeys = l.hotKeys[1:]
	}
	return k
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
	kind, k := history.Accept, (*trackedCall)(nil)
	switch n := rand.IntN(10); {
	case n < 3:
		k = l.pickHotKey()
	case n < 5:
		kind, k = history.Cancel, l.pickHotKey()
	}
	if k == nil {
		kind, k = history.Accept, l.newHotKey()
	}
	op := acceptOp(l.function, k.id)
	if kind == history.Cancel {
		op = &wire.Op{Op: &wire.Op_Cancel{Cancel: &wire.Cancel{Id: []byte(k.id)}}}
	}
	ctx, cancel := context.WithTimeout(l.t.Context(), 10*time.Second)
	defer cancel()
	o := history.Op{Client: clientID, Key: k.id, Kind: kind, Call: l.rec.Now()}
	result, err := client.Do(ctx, op)
	o.Return = l.rec.Now()
	switch {
	case err != nil && !errors.Is(err, queueclient.ErrUnknown):
		return // nothing was submitted; stopAndVerify checks that this is true
	case err != nil:
		o.Seen = history.Indeterminate
		if kind == history.Accept {
			k.outcomeUnknown.Store(true)
		}
	case result.GetCode() == wire.Code_CODE_OK:
		o.Seen = history.Done
		l.mu.Lock()
		l.ackTimes = append(l.ackTimes, o.Return)
		l.mu.Unlock()
		if kind == history.Accept {
			k.accepted.Store(true)
			l.lastAccepted.Store(k)
		}
	case kind == history.Cancel && result.GetCode() == wire.Code_CODE_NOT_FOUND:
		o.Seen = history.Absent
	case kind == history.Cancel && result.GetCode() == wire.Code_CODE_CONFLICT:
		o.Seen = history.Cancelled
	default:
		l.t.Errorf("%v got %v", o, result)
		return
	}
	l.rec.Add(o)
}

// readKey reads one call and records the result. A failed read carries no information and is not recorded.
func (l *queueLoad) readKey(
	ctx context.Context, clientID int, k *trackedCall, timeout time.Duration, get func(
		context.Context,
	) (*wire.Call, error),
) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	o := history.Op{Client: clientID, Key: k.id, Kind: history.Read, Call: l.rec.Now()}
	call, err := get(ctx)
	o.Return = l.rec.Now()
	if err != nil || k.operations.Add(1) > 2*maxOpsPerKey {
		return
	}
	o.Seen = stateOf(l.t, call)
	l.rec.Add(o)
}

func stateOf(t *testing.T, call *wire.Call) history.Seen {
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

// longestWriteGap returns the longest time without an acknowledged write between from and to.
func (l *queueLoad) longestWriteGap(from, to time.Duration) time.Duration {
	l.mu.Lock()
	acks := slices.Sorted(slices.Values(l.ackTimes))
	l.mu.Unlock()
	last, longest := from, time.Duration(0)
	for _, at := range acks {
		if at > from && at < to {
			longest, last = max(longest, at-last), at
		}
	}
	return max(longest, to-last)
}

// waitForAck waits for a write that is acknowledged later than the time after.
func (l *queueLoad) waitForAck(after time.Duration, limit time.Duration) {
	l.t.Helper()
	l.c.Eventually(limit, "writes are acknowledged again", func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		if len(l.ackTimes) == 0 || l.ackTimes[len(l.ackTimes)-1] <= after {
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
	seen := map[string]int{}
	var mu sync.Mutex // guards seen
	var readers sync.WaitGroup
	keys := make(chan *trackedCall)
	for range 16 {
		readers.Go(func() {
			for k := range keys {
				r, err := l.verifier.GetCall(l.t.Context(), &wire.GetCallRequest{Id: []byte(k.id)})
				if err != nil {
					l.t.Errorf("reading %x at the end: %v", k.id, err)
				} else if r.GetCall() != nil {
					mu.Lock()
					seen[hexID(k.id)]++
					mu.Unlock()
				}
			}
		})
	}
	for _, k := range l.allKeys {
		a := history.Attempt{Key: hexID(k.id), Outcome: history.None}
		if k.accepted.Load() {
			a.Outcome = history.OK
		} else if k.outcomeUnknown.Load() {
			a.Outcome = history.Unknown
		}
		ledger.Add(a)
		keys <- k
	}
	close(keys)
	readers.Wait()
	report := history.Check(ledger.Attempts(), seen)
	l.t.Log(report)
	if err := report.Err(); err != nil {
		l.t.Error(err)
	}
	if got := nodes[0].Functions[l.function].Accepted; int(got) != len(seen) {
		l.t.Errorf("%.0f calls were accepted and %d are there: each must have exactly one record", got, len(seen))
	}
	operations, numCalls := l.rec.Size()
	start := time.Now()
	if err := l.rec.Linearizable(); err != nil {
		l.t.Error(err)
	}
	l.t.Logf("history: %d operations on %d calls over %v, checked in %v; nodes agree at index %.0f", operations, numCalls,
		l.rec.Now().Round(time.Second), time.Since(start).Round(time.Millisecond), nodes[0].Applied)
}
