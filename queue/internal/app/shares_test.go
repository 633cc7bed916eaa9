package app

import (
	"bytes"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"

	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/settings"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const outside, key, inside = wire.CallerKind_CALLER_KIND_OUTSIDE, wire.CallerKind_CALLER_KIND_KEY, wire.CallerKind_CALLER_KIND_INTERNAL

// One stranger closed the queue for everybody, for as long as calls may be delayed.
func TestNobodyTakesMoreThanHalfOfTheQueue(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, func(config *Config) { config.MaxUnfinished, config.SharePercent = 12, 50 })
	client := c.as("edge", c.leader())
	month := uint64(wire.MaxDelay.Milliseconds())
	take := func(function string, from wire.CallerKind) *wire.OpResult {
		t.Helper()
		op := accept(newID(), function, "x")
		op.GetAccept().CallerKind, op.GetAccept().DelayMs = from, month
		return c.submit(client, op)[0]
	}
	want := func(what string, r *wire.OpResult, code wire.Code, reason wire.Reason) {
		t.Helper()
		if r.GetCode() != code || r.GetReason() != reason {
			t.Errorf("%s: %v", what, r)
		}
	}
	for i := range 6 { // of ever other functions
		want("a stranger's call", take("f"+strconv.Itoa(i%3), outside), wire.Code_CODE_OK, 0)
	}
	want("a stranger's seventh call", take("other", outside), wire.Code_CODE_FULL, wire.Reason_REASON_OUTSIDE)
	want("a function's call", take("f0", inside), wire.Code_CODE_OK, 0)
	want("the call of a holder of a key", take("f1", key), wire.Code_CODE_OK, 0)
	want("the call of an edge of the release before", take("f2", 0), wire.Code_CODE_OK, 0)

	restarted := c.nodes[0]
	restarted.halt(t)
	c.nodes[0] = c.start(restarted.config)
	client = c.as("edge", c.leader())
	want("a stranger's seventh call, to a new leader", take("other", outside), wire.Code_CODE_FULL, wire.Reason_REASON_OUTSIDE)

	for _, function := range []string{"f0", "f1"} {
		cancelled, err := client.CancelCalls(t.Context(), connect.NewRequest(&wire.CancelCallsRequest{Function: function}))
		if err != nil || cancelled.Msg.GetCount() != 3 {
			t.Fatalf("cancelled: %v, %v", cancelled, err)
		}
	}
	want("a stranger's call when others have gone", take("other", outside), wire.Code_CODE_OK, 0)

	for range 5 { // six with the stranger's
		want("a call of one function", take("other", key), wire.Code_CODE_OK, 0)
	}
	want("its seventh", take("other", key), wire.Code_CODE_FULL, wire.Reason_REASON_FUNCTION)
}

func TestIdempotencyKeysAreShared(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, func(config *Config) { config.MaxKeys, config.SharePercent = 4, 50 })
	client := c.as("edge", c.leader())
	take := func(function, text string, hash byte, from wire.CallerKind, caller string) *wire.OpResult {
		op := accept(newID(), function, "x")
		keyed(text, hash)(op.GetAccept())
		op.GetAccept().CallerKind, op.GetAccept().Caller = from, []byte(caller)
		return c.submit(client, op)[0]
	}
	for _, text := range []string{"a", "b"} {
		if r := take("f", text, 1, outside, "stranger"); r.GetCode() != wire.Code_CODE_OK {
			t.Errorf("a stranger's key: %v", r)
		}
	}
	if r := take("g", "c", 1, outside, "another"); r.GetCode() != wire.Code_CODE_FULL || r.GetReason() != wire.Reason_REASON_OUTSIDE {
		t.Errorf("a key too many of strangers: %v", r)
	}
	if r := take("g", "c", 1, key, "a holder"); r.GetCode() != wire.Code_CODE_OK {
		t.Errorf("the key of one who holds a key: %v", r)
	}
	if r := take("f", "c", 1, key, "a holder"); r.GetCode() != wire.Code_CODE_FULL || r.GetReason() != wire.Reason_REASON_FUNCTION {
		t.Errorf("a key too many of one function: %v", r)
	}
	if r := take("f", "a", 1, outside, "anybody"); r.GetCode() != wire.Code_CODE_OK || !r.GetRepeated() {
		t.Errorf("a repeat needs no room: %v", r)
	}
}

// Who sent junk under order-1002 made the real order a conflict, for a day.
func TestAnIdempotencyKeyIsNobodysAlone(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	leader := c.leader()
	c.eventually("all nodes to say what they read", func() bool { return leader.node.Encoding() >= raftcmd.VersionCallers })
	client := c.as("edge", leader)
	take := func(hash byte, caller string) (id []byte, r *wire.OpResult) {
		op := accept(newID(), "shop", "x")
		keyed("order-1002", hash)(op.GetAccept())
		op.GetAccept().Caller = []byte(caller)
		return op.GetAccept().GetId(), c.submit(client, op)[0]
	}
	const junk, order, change = 1, 2, 3
	if _, r := take(junk, "stranger"); r.GetCode() != wire.Code_CODE_OK {
		t.Fatalf("junk: %v", r)
	}
	id, r := take(order, "customer")
	if r.GetCode() != wire.Code_CODE_OK || r.GetRepeated() {
		t.Errorf("the order: %v", r)
	}
	if _, r := take(order, "customer at another address"); !r.GetRepeated() || !bytes.Equal(r.GetId(), id) {
		t.Errorf("the order again: %v, want %x", r, id)
	}
	if _, r := take(change, "customer"); r.GetCode() != wire.Code_CODE_CONFLICT {
		t.Errorf("another order of the same customer: %v", r)
	}
}

// lines is a log that a test reads while it is written.
type lines struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *lines) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(line)
}

func (l *lines) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// Dead calls that an earlier release has stored may be as many as QUEUE_DEAD_COUNT, all of one function: no default
// deletes them.
func TestDefaultsDeleteNoStoredDeadCalls(t *testing.T) {
	t.Parallel()
	var c Config
	if _, err := settings.Load("QUEUE_", &c.Keep, nil); err != nil {
		t.Fatal(err)
	}
	const kept, age = 1_000_000, 7 * 24 * time.Hour
	l := c.limits()
	if l.KeepDead > 0 && l.KeepDead < kept || l.KeepDeadOf > 0 && l.KeepDeadOf < kept || l.DeadAge < age {
		t.Errorf("dead calls kept: %d, of one function %d, for %v; stored may be %d, for %v", l.KeepDead, l.KeepDeadOf,
			l.DeadAge, kept, age)
	}
}

// Calls that expire untried are dead letters, too: sixty of them pushed out everybody's.
func TestNobodysDeadLettersPushOutAnothers(t *testing.T) {
	t.Parallel()
	var log lines
	c := newCluster(t, 1, func(config *Config) {
		config.DeadCount, config.DeadPerFunction, config.HousekeepEvery = 10, 8, 20*time.Millisecond
		config.Log = slog.New(slog.NewTextHandler(&log, nil))
	})
	client := c.as("edge", c.leader())
	expires := func(a *wire.Accept) { a.MaxAgeMs, a.DelayMs = 1, 60_000 }
	letter := c.acceptedWith(client, "shop", expires)
	c.ended(client, letter, stateDead, 0)
	dead := func(function string) []*wire.Call {
		r, err := client.ListDead(t.Context(), connect.NewRequest(&wire.ListDeadRequest{Function: function}))
		if err != nil {
			t.Fatal(err)
		}
		return r.Msg.GetCalls()
	}
	var last []byte
	for range 30 {
		last = c.acceptedWith(client, "strangers", expires)
	}
	c.ended(client, last, stateDead, 0)
	c.eventually("as many as one function may have", func() bool { return len(dead("strangers")) == 8 })
	for range 30 {
		last = c.acceptedWith(client, "more", expires)
	}
	c.ended(client, last, stateDead, 0)
	c.eventually("as many as all may have", func() bool { return len(dead("strangers"))+len(dead("more")) == 9 })
	c.eventually("the log to say what was deleted", func() bool {
		text := log.String()
		return strings.Contains(text, "fn=strangers deleted=") &&
			strings.Contains(text, "QUEUE_DEAD_COUNT_PER_FUNCTION=8")
	})
	if left := dead("shop"); len(left) != 1 || !bytes.Equal(left[0].GetId(), letter) {
		t.Errorf("the shop has %v", left)
	}
}
