package history

import (
	"errors"
	"strings"
	"testing"
	"time"
)

func TestCheckReportsLostAndUnexpectedRequests(t *testing.T) {
	t.Parallel()
	var l Ledger
	for _, a := range []Attempt{
		{"kept", "1", OK}, {"lost", "2", OK}, {"refused", "", None}, {"untrue", "", None}, {"gone", "3", Unknown},
		{"came", "4", Unknown},
	} {
		l.Add(a)
	}
	r := Check(l.Attempts(), map[string]int{"kept": 3, "untrue": 1, "came": 1, "alien": 1})
	want := "ledger: 2 ok, 2 refused, 2 unknown (1 of them done); lost 1, untrue 1, unexpected 1, again 2"
	if r.String() != want {
		t.Errorf("report %q, want %q", r, want)
	}
	if err := r.Err(); err == nil || !strings.Contains(err.Error(), "lost [lost (id 2)]") ||
		!strings.Contains(err.Error(), "[alien]") {
		t.Errorf("error %v", err)
	}
	if err := Check([]Attempt{{"a", "", OK}}, map[string]int{"a": 1}).Err(); err != nil {
		t.Errorf("a clean ledger: %v", err)
	}
	if err := Check([]Attempt{{Key: "a"}}, nil).Err(); err == nil {
		t.Error("an attempt without an outcome passed")
	}
}

const sampleMetrics = `# HELP slimfaas_async_accepted_total Calls accepted.
# TYPE slimfaas_async_accepted_total counter
slimfaas_async_accepted_total{function="work"} 1.5e+06
slimfaas_async_succeeded_total{function="work"} 1.499998e+06
slimfaas_async_dead_total{function="work"} 1
slimfaas_async_queued{function="work"} 1
slimfaas_async_accepted_total{function="other"} 2
slimfaas_async_cancelled_total{function="other"} 2
slimfaas_queue_applied_index 77
`

func TestAgreementComparesCountersOfNodes(t *testing.T) {
	t.Parallel()
	parseCounters := func(node, text string) Counters {
		t.Helper()
		c, err := ParseCounters(node, strings.NewReader(text))
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	a, b := parseCounters("a", sampleMetrics), parseCounters("b", sampleMetrics)
	if a.Applied != 77 {
		t.Fatalf("Applied = %v, want 77", a.Applied)
	}
	work := a.Functions["work"]
	if work.Accepted != 1.5e6 {
		t.Fatalf("accepted calls of work = %v, want 1500000", work.Accepted)
	}
	if got := work.Unfinished(); got != 1 {
		t.Fatalf("unfinished calls of work = %v, want 1", got)
	}
	if err := CheckAgreement([]Counters{a, b}); err != nil {
		t.Error(err)
	}
	for name, oldAndNewText := range map[string][2]string{
		"counters do not balance": {`_dead_total{function="work"} 1`, `_dead_total{function="work"} 2`},
		"function names differ":   {`function="other"`, `function="mother"`},
	} {
		if err := CheckAgreement([]Counters{
			a, parseCounters("b", strings.ReplaceAll(sampleMetrics, oldAndNewText[0], oldAndNewText[1])),
		}); err == nil ||
			errors.Is(err, ErrIndexMismatch) {
			t.Errorf("%s: CheckAgreement() = %v, want an error other than ErrIndexMismatch", name, err)
		}
	}
	if err := CheckAgreement([]Counters{
		a, parseCounters("b", strings.Replace(sampleMetrics, "index 77", "index 78", 1)),
	}); !errors.Is(
		err, ErrIndexMismatch) {
		t.Errorf("different indexes: %v", err)
	}
	if _, err := ParseCounters("c", strings.NewReader("slimfaas_async_queued{function=\"work\"} 1\n")); err == nil {
		t.Error("metrics without an applied index were accepted")
	}
}

func TestRecorderChecksLinearizability(t *testing.T) {
	t.Parallel()
	op := func(kind Kind, result Seen, invokedAt, returnedAt int) Op {
		return Op{Kind: kind, Seen: result, Call: time.Duration(invokedAt), Return: time.Duration(returnedAt)}
	}
	for name, c := range map[string]struct {
		ops            []Op
		isLinearizable bool
	}{
		"full lifecycle": {[]Op{
			op(Read, Absent, 1, 2), op(Accept, Done, 3, 4), op(Read, Queued, 5, 6), op(Cancel, Done, 7, 8),
			op(Accept, Done, 9, 10), op(Read, Cancelled, 11, 12),
		}, true},
		"read misses an accepted call": {[]Op{op(Accept, Done, 1, 2), op(Read, Absent, 3, 4)}, false},
		"stale read after a cancel": {[]Op{
			op(Accept, Done, 1, 2), op(Cancel, Done, 3, 4), op(Read, Queued, 5, 6),
		}, false},
		"read concurrent with write": {[]Op{
			op(Accept, Done, 1, 10), op(Read, Absent, 2, 3), op(Read, Queued, 4, 5),
		}, true},
		"reads go back in time": {[]Op{
			op(Accept, Done, 1, 10), op(Read, Queued, 2, 3), op(Read, Absent, 4, 5),
		}, false},
		"indeterminate accept takes effect later": {[]Op{
			op(Accept, Indeterminate, 1, 2), op(Read, Absent, 3, 4), op(Read, Queued, 5, 6),
		}, true},
		"indeterminate accept never takes effect": {[]Op{
			op(Accept, Indeterminate, 1, 2), op(Read, Absent, 3, 4), op(Read, Absent, 5, 6),
		}, true},
		"indeterminate accept appears and disappears": {[]Op{
			op(Accept, Indeterminate, 1, 2), op(Read, Queued, 3, 4), op(Read, Absent, 5, 6),
		}, false},
		"read of a call never submitted": {[]Op{op(Read, Queued, 1, 2)}, false},
		"two cancels both succeed": {[]Op{
			op(Accept, Done, 1, 2), op(Cancel, Done, 3, 4), op(Cancel, Done, 5, 6),
		}, false},
		"second cancel finds the call cancelled": {[]Op{
			op(Accept, Done, 1, 2), op(Cancel, Done, 3, 4), op(Cancel, Cancelled, 5, 6),
		}, true},
		"cancel misses an accepted call": {[]Op{op(Accept, Done, 1, 2), op(Cancel, Absent, 3, 4)}, false},
		"cancel before accept":           {[]Op{op(Cancel, Absent, 1, 2), op(Accept, Done, 3, 4)}, true},
	} {
		r := NewRecorder()
		for _, o := range c.ops {
			o.Key = "k"
			r.Add(o)
		}
		if err := r.Linearizable(); (err == nil) != c.isLinearizable {
			t.Errorf("%s: linearizable %v, want %v: %v", name, err == nil, c.isLinearizable, err)
		}
	}
}
