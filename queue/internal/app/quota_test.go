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
	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/shared/api/callview"
	"github.com/slimfaas/slimfaas/shared/program/settings"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// The origins of a call, as the edge classifies them. External callers are those that are neither internal nor have an
// API key. They all share one quota.
const (
	externalCaller = wire.CallerKind_CALLER_KIND_OUTSIDE
	apiKeyCaller   = wire.CallerKind_CALLER_KIND_KEY
	internalCaller = wire.CallerKind_CALLER_KIND_INTERNAL
)

// One external caller must not be able to fill the queue for everybody with calls that have the maximum
// delay.
func TestQuotaLimitsExternalCallersAndEachFunction(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		// The cluster has 1 node. SharePercent caps each function, and all external callers together: here at 6
		// of the 12 unfinished calls that the queue may hold.
		c := newCluster(t, 1, func(config *Config) { config.MaxUnfinished, config.SharePercent = 12, 50 })
		// The client authenticates with the role of an edge.
		client := c.clientAs("edge", c.waitForLeader())
		maxDelayMs := uint64(wire.MaxDelay.Milliseconds())
		submit := func(function string, callerKind wire.CallerKind) *wire.OpResult {
			t.Helper()
			op := acceptOp(newID(), function, "x")
			op.GetAccept().CallerKind, op.GetAccept().DelayMs = callerKind, maxDelayMs
			return c.submit(client, op)[0]
		}
		// reason names the quota that rejected the call, and is 0 if the call is accepted.
		expectResult := func(description string, r *wire.OpResult, code wire.Code, reason wire.Reason) {
			t.Helper()
			if r.GetCode() != code || r.GetReason() != reason {
				t.Errorf("%s: result = %v, want code %v and reason %v", description, r, code, reason)
			}
		}
		for i := range 6 { // spread over several functions
			expectResult("external call", submit("f"+strconv.Itoa(i%3), externalCaller), wire.Code_CODE_OK, 0)
		}
		expectResult("seventh external call", submit("other", externalCaller), wire.Code_CODE_FULL,
			wire.Reason_REASON_OUTSIDE)
		expectResult("internal call", submit("f0", internalCaller), wire.Code_CODE_OK, 0)
		expectResult("call with an API key", submit("f1", apiKeyCaller), wire.Code_CODE_OK, 0)
		// A missing caller kind (0) counts as internal.
		expectResult("call from an edge of the previous release", submit("f2", 0), wire.Code_CODE_OK, 0)

		restarted := c.nodes[0]
		restarted.shutdown(t)
		c.nodes[0] = c.startNode(restarted.config)
		client = c.clientAs("edge", c.waitForLeader())
		expectResult("seventh external call after a restart", submit("other", externalCaller), wire.Code_CODE_FULL,
			wire.Reason_REASON_OUTSIDE)

		// Each of these functions has three calls, two of them external.
		for _, function := range []string{"f0", "f1"} {
			c.cancelCalls(function, "", 3)
		}
		expectResult("external call after others were cancelled", submit("other", externalCaller), wire.Code_CODE_OK, 0)

		for range 5 { // six in total with the external call
			expectResult("a call of one function", submit("other", apiKeyCaller), wire.Code_CODE_OK, 0)
		}
		expectResult("seventh call of one function", submit("other", apiKeyCaller), wire.Code_CODE_FULL,
			wire.Reason_REASON_FUNCTION)
	})
}

func TestQuotaLimitsIdempotencyKeys(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		// Each function, and all external callers together, may hold 2 of the 4 idempotency keys.
		c := newCluster(t, 1, func(config *Config) { config.MaxKeys, config.SharePercent = 4, 50 })
		client := c.clientAs("edge", c.waitForLeader())
		// hash stands for the request's content: the same key with the same hash is a duplicate (GetRepeated).
		// caller is an arbitrary string that identifies the individual caller.
		submit := func(function, key string, hash byte, callerKind wire.CallerKind, caller string) *wire.OpResult {
			op := acceptOp(newID(), function, "x")
			withIdempotencyKey(key, hash)(op.GetAccept())
			op.GetAccept().CallerKind, op.GetAccept().Caller = callerKind, []byte(caller)
			return c.submit(client, op)[0]
		}
		for _, key := range []string{"a", "b"} {
			if r := submit("f", key, 1, externalCaller, "external"); r.GetCode() != wire.Code_CODE_OK {
				t.Errorf("idempotency key of an external caller: %v", r)
			}
		}
		if r := submit("g", "c", 1, externalCaller, "another"); r.GetCode() != wire.Code_CODE_FULL ||
			r.GetReason() != wire.Reason_REASON_OUTSIDE {
			t.Errorf("key beyond the share of external callers: %v", r)
		}
		if r := submit("g", "c", 1, apiKeyCaller, "a holder"); r.GetCode() != wire.Code_CODE_OK {
			t.Errorf("idempotency key of a caller with an API key: %v", r)
		}
		if r := submit("f", "c", 1, apiKeyCaller, "a holder"); r.GetCode() != wire.Code_CODE_FULL ||
			r.GetReason() != wire.Reason_REASON_FUNCTION {
			t.Errorf("key beyond the share of one function: %v", r)
		}
		if r := submit("f", "a", 1, externalCaller, "anybody"); r.GetCode() != wire.Code_CODE_OK || !r.GetRepeated() {
			t.Errorf("a duplicate must not count against the quota: %v", r)
		}
	})
}

// A caller that sends junk under the key order-1002 must not turn another caller's real order into a conflict
// for the 24 hours that the key is kept.
func TestIdempotencyKeyConflictsOnlyForSameCaller(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		leader := c.waitForLeader()
		client := c.clientAs("edge", leader)
		submit := func(hash byte, caller string) (id []byte, r *wire.OpResult) {
			op := acceptOp(newID(), "shop", "x")
			withIdempotencyKey("order-1002", hash)(op.GetAccept())
			op.GetAccept().Caller = []byte(caller)
			return op.GetAccept().GetId(), c.submit(client, op)[0]
		}
		const junkHash, orderHash, changedOrderHash = 1, 2, 3
		if _, r := submit(junkHash, "external"); r.GetCode() != wire.Code_CODE_OK {
			t.Fatalf("result of the external junk call = %v, want CODE_OK", r)
		}
		id, r := submit(orderHash, "customer")
		if r.GetCode() != wire.Code_CODE_OK || r.GetRepeated() {
			t.Errorf("the order: %v", r)
		}
		if _, r := submit(orderHash, "customer at another address"); !r.GetRepeated() || !bytes.Equal(r.GetId(), id) {
			t.Errorf("the order again: %v, want %x", r, id)
		}
		if _, r := submit(changedOrderHash, "customer"); r.GetCode() != wire.Code_CODE_CONFLICT {
			t.Errorf("another order of the same customer: %v", r)
		}
	})
}

// syncBuffer is a buffer that a test can read while a logger writes to it.
type syncBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (b *syncBuffer) Write(line []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(line)
}

func (b *syncBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

// An earlier release may have stored a million dead letters, all for one function, for up to 7 days. After an upgrade,
// the default limits must not delete them.
func TestDefaultLimitsKeepStoredDeadLetters(t *testing.T) {
	t.Parallel()
	var c Config
	if _, err := settings.Load("QUEUE_", &c.Retention, nil); err != nil {
		t.Fatal(err)
	}
	const storedCount, storedAge = 1_000_000, 7 * 24 * time.Hour
	limits := c.dispatchLimits()
	if limits.MaxDeadLetters > 0 && limits.MaxDeadLetters < storedCount ||
		limits.MaxDeadLettersPerFunction > 0 && limits.MaxDeadLettersPerFunction < storedCount ||
		limits.DeadLetterRetention < storedAge {
		t.Errorf("dead calls kept: %d, of one function %d, for %v; stored may be %d, for %v",
			limits.MaxDeadLetters, limits.MaxDeadLettersPerFunction,
			limits.DeadLetterRetention, storedCount, storedAge)
	}
}

// Calls that expire without an attempt become dead letters too. A flood of them must not evict the dead
// letters of other functions.
func TestDeadLetterEvictionSparesOtherFunctions(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		var log syncBuffer
		c := newCluster(t, 1, func(config *Config) {
			// At most 10 dead letters are kept in total, and 8 per function.
			config.DeadCount = 10
			config.DeadPerFunction = 8
			config.HousekeepingInterval = 20 * time.Millisecond
			config.Log = slog.New(slog.NewTextHandler(&log, nil))
		})
		client := c.clientAs("edge", c.waitForLeader())
		// The call reaches its maximum age long before its delay allows a first attempt.
		expireAtOnce := func(a *wire.Accept) { a.MaxAgeMs, a.DelayMs = 1, 60_000 }
		deadLetterID := c.submitCallWith(client, "shop", expireAtOnce)
		// The call becomes a dead letter after 0 attempts.
		c.waitForFinalState(client, deadLetterID, stateDead, 0)
		listDead := func(function string) []callview.Line { return c.listDeadLetters(function, "") }
		var lastID []byte
		for range 30 {
			lastID = c.submitCallWith(client, "flooded", expireAtOnce)
		}
		c.waitForFinalState(client, lastID, stateDead, 0)
		c.eventually("eviction down to the per-function limit", func() bool { return len(listDead("flooded")) == 8 })
		for range 30 {
			lastID = c.submitCallWith(client, "more", expireAtOnce)
		}
		c.waitForFinalState(client, lastID, stateDead, 0)
		c.eventually("eviction down to the global limit", func() bool {
			// The tenth dead letter is that of "shop".
			return len(listDead("flooded"))+len(listDead("more")) == 9
		})
		c.eventually("the log to say what was deleted", func() bool {
			text := log.String()
			return strings.Contains(text, "fn=flooded deleted=") &&
				strings.Contains(text, "QUEUE_DEAD_COUNT_PER_FUNCTION=8")
		})
		if remaining := listDead("shop"); len(remaining) != 1 || remaining[0].ID != formatID(deadLetterID) {
			t.Errorf("the shop has %v", remaining)
		}
	})
}

func TestLimitsAreReportedUntilAMinuteAfterTheLastRefusal(t *testing.T) {
	const (
		calls    = wire.QueueLimit_QUEUE_LIMIT_CALLS
		keys     = wire.QueueLimit_QUEUE_LIMIT_KEYS
		function = wire.Reason_REASON_FUNCTION
		outside  = wire.Reason_REASON_OUTSIDE
	)
	for name, test := range map[string]struct {
		limit wire.QueueLimit
		quota wire.Reason
	}{
		"all calls":          {calls, 0},
		"a function's calls": {calls, function},
		"all keys":           {keys, 0},
		"a function's keys":  {keys, function},
		"external keys":      {keys, outside},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.Simulate(t, func(t *testing.T) {
				c := newCluster(t, 1, func(config *Config) { // ten calls fit
					size := uint64(10)
					if test.quota != 0 {
						size = 20
						config.SharePercent = 50
					}
					if test.limit == calls {
						config.MaxUnfinished = size
					} else {
						config.MaxKeys = size
					}
				})
				client := c.clientAs("edge", c.waitForLeader())
				submit := func(i int) *wire.OpResult {
					op := acceptOp(newID(), "shop", "x")
					withIdempotencyKey(strconv.Itoa(i), 1)(op.GetAccept())
					op.GetAccept().Caller = []byte("caller")
					if test.quota != function && i%4 == 2 {
						op.GetAccept().Function = "other"
					}
					if test.quota == outside {
						op.GetAccept().CallerKind = externalCaller
					}
					return c.submit(client, op)[0]
				}
				expect := func(when string, used uint64, hasRefused bool) {
					t.Helper()
					report, err := client.Demand(t.Context(), connect.NewRequest(&wire.DemandRequest{WithHealth: true}))
					if err != nil {
						t.Fatal(err)
					}
					want := &wire.LimitReport{
						Limit:      test.limit,
						Quota:      test.quota,
						Function:   "shop",
						Used:       used,
						Allowed:    10,
						HasRefused: hasRefused,
					}
					got := report.Msg.GetLimits()
					switch isReported := hasRefused || (test.limit == keys && used >= 8); {
					case !isReported && len(got) > 0:
						t.Errorf("limits %s = %v, want none", when, got)
					case isReported && (len(got) == 0 || !proto.Equal(got[0], want)):
						t.Errorf("limits %s = %v, want %v first", when, got, want)
					}
				}
				for i := range 10 {
					submit(i)
					expect("before the limit", uint64(i+1), false)
				}
				for range 2 {
					if r := submit(10); r.GetCode() != wire.Code_CODE_FULL || r.GetLimit() != test.limit {
						t.Errorf("result of the eleventh call = %v, want CODE_FULL and %v", r, test.limit)
					}
					time.Sleep(59 * time.Second)
					expect("after a refusal", 0, true)
				}
				time.Sleep(time.Second)
				expect("a minute after the last refusal", 10, false)
			})
		})
	}
}

func TestRefusedUploadIsReported(t *testing.T) {
	for callerKind, want := range map[wire.CallerKind]*wire.LimitReport{
		internalCaller: {Allowed: 10},
		externalCaller: {Allowed: 5, Quota: wire.Reason_REASON_OUTSIDE},
	} {
		want.Limit = wire.QueueLimit_QUEUE_LIMIT_UPLOADS
		want.HasRefused = true
		t.Run(callerKind.String(), func(t *testing.T) {
			testkit.Simulate(t, func(t *testing.T) {
				c := newCluster(t, 1, func(config *Config) {
					config.MaxUploadBytes = 10
					config.SharePercent = 50
				})
				leader := c.waitForLeader()
				client := c.clientAs("edge", leader)
				edge := c.attachEdge(leader, "edge-0", "a", 10)
				op := putPartOp(newID(), edge.welcome.GetSession(), 0, make([]byte, 11))
				op.GetPutPart().CallerKind = callerKind
				if r := c.submit(client, op)[0]; r.GetLimit() != want.GetLimit() || r.GetReason() != want.GetQuota() {
					t.Errorf("result of an upload by %v = %v, want %v and %v", callerKind, r, want.GetLimit(), want.GetQuota())
				}
				report, err := client.Demand(t.Context(), connect.NewRequest(&wire.DemandRequest{WithHealth: true}))
				if err != nil {
					t.Fatal(err)
				}
				if got := report.Msg.GetLimits(); len(got) != 1 || !proto.Equal(got[0], want) {
					t.Errorf("limits after an upload by %v = %v, want %v", callerKind, got, want)
				}
			})
		})
	}
}
