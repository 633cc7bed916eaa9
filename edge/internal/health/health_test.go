package health

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

var now = time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)

func ago(seconds time.Duration) time.Time { return now.Add(-seconds * time.Second) }

// callsAgo returns calls that ended the given number of seconds ago, merged with others. In calls, x is a
// failure and a dot is a success, oldest first.
func callsAgo(seconds time.Duration, calls string, others ...Calls) (c Calls) {
	for _, call := range calls {
		c.Last = append(c.Last, Call{At: ago(seconds), Failed: call == 'x', Status: 500})
	}
	for _, other := range others {
		c.Add(other)
	}
	return c
}

// wantIssue checks that there is exactly one issue, whose severity, text and reason contain want. If want is
// empty, there must be none.
func wantIssue(t *testing.T, name string, input Input, want string) {
	t.Helper()
	found := Summarize(Find(input, now))
	if len(found) != min(len(want), 1) {
		t.Errorf("%s: %+v, want %q", name, found, want)
	}
	for _, issue := range found {
		if !strings.Contains(fmt.Sprint(issue.Severity, ": ", issue.Text, " ", issue.Reason), want) || issue.Remedy == "" {
			t.Errorf("%s: %+v, want %q", name, issue, want)
		}
	}
}

func TestFailingCalls(t *testing.T) {
	t.Parallel()
	good := strings.Repeat(".", 20)
	for name, c := range map[string]struct {
		calls Calls
		want  string
	}{
		"a fifth":               {callsAgo(0, good[4:]+"xxxx"), ""},
		"more":                  {callsAgo(0, good[5:]+"xxxxx"), "bad: f fails 5 of its last 20 calls."},
		"one":                   {callsAgo(0, "x"), ""},
		"all of few":            {callsAgo(59, "xx"), "2 of its last 2 calls. The last call that failed got the"},
		"no more calls":         {callsAgo(61, "xx"), ""},
		"on two edges":          {callsAgo(1, "xxx", callsAgo(2, "xxx"), callsAgo(3, good)), "6 of its last 20"},
		"well on another edge":  {callsAgo(2, "xxxxxx", callsAgo(1, good)), ""},
		"five good ones":        {callsAgo(4, "xxxxxx....."), "6 of its last 11"},
		"five good ones, later": {callsAgo(6, "xxxxxx....."), ""},
		"busy and lucky":        {callsAgo(0, good, Calls{Ended: 1000, Failed: 201}), "5 of every 20"},
		"busy and unlucky":      {callsAgo(0, "xxxxx", Calls{Ended: 1000, Failed: 50}), ""},
	} {
		wantIssue(t, name, Input{Functions: []Function{{Name: "f", Calls: c.calls}}}, c.want)
	}
}

func TestFunctionIssues(t *testing.T) {
	t.Parallel()
	long := ago(900)
	for name, c := range map[string]struct {
		f    Function
		want string
	}{
		"asleep":         {Function{}, ""},
		"started anew":   {Function{Calls: callsAgo(6, "xxx"), ReadySince: ago(1), StartSeen: true}, ""},
		"a new edge":     {Function{Calls: callsAgo(6, "xxx"), ReadySince: ago(1)}, "fails 3 of"},
		"a first start":  {Function{StartingSince: ago(10)}, ""},
		"a caller hangs": {Function{StartingSince: ago(11), PendingSince: ago(11)}, "bad: f takes long to start."},
		"always slow":    {Function{StartingSince: ago(119), UsualStart: time.Minute, DueSince: ago(119)}, ""},
		"slower":         {Function{StartingSince: ago(6), UsualStart: time.Second}, "usually takes 1 s."},
		"no room":        {Function{StartingSince: long, Obstacle: "no room"}, "What is known: no room."},
		"crashes":        {Function{StartingSince: long, Crash: "status 1"}, "bad: f crashes."},
		"one of several": {Function{ReadySince: long, Crash: "status 1"}, "warn: A replica of f crashes."},
		"misspelt":       {Function{Problems: strings.Repeat("€", 999), DueSince: long}, "€ …"},
		"stands":         {Function{ReadySince: long, DueSince: ago(11), Running: 1}, "hold all places"},
		"undelivered":    {Function{ReadySince: long, DueSince: ago(11)}, "No edge delivers"},
		"not woken":      {Function{PendingSince: ago(11)}, "Nobody starts a replica."},
		"just woken":     {Function{ReadySince: ago(1), DueSince: long, PendingSince: long}, ""},
		"moves":          {Function{DueSince: long, Calls: Calls{LastAttemptAt: ago(9)}}, ""},
		"long calls":     {Function{DueSince: ago(100), Calls: Calls{AttemptDuration: time.Minute}}, ""},
		"calls back":     {Function{DueSince: ago(100), AwaitingCallback: 1}, ""},
		"never does":     {Function{ReadySince: long, DueSince: long, AwaitingCallback: 1}, "for their callbacks"},
		"dead":           {Function{DeadLetters: 1}, "1 call of f failed for good. The queue keeps the call."},
	} {
		c.f.Name = "f"
		wantIssue(t, name, Input{Functions: []Function{c.f}}, c.want)
	}
}

func TestSystemIssues(t *testing.T) {
	t.Parallel()
	nodes := func(silent time.Duration) Input {
		return Input{Nodes: []Node{{"a", true, 0, 0}, {"b", true, time.Second, 0}, {"c", true, silent, 0}}}
	}
	late := func(s LateSchedule) Input { return Input{Schedules: []LateSchedule{s, s}} }
	wantIssue(t, "all nodes", nodes(2*time.Second), "")
	wantIssue(t, "two nodes", nodes(4*time.Second), "node c is away. 2 of 3 nodes answer, and the queue needs 2.")
	wantIssue(t, "just due", late(LateSchedule{Overdue: time.Second}), "")
	wantIssue(t, "a long run", late(LateSchedule{Overdue: time.Hour, Running: true}), "")
	wantIssue(t, "no run", late(LateSchedule{Overdue: time.Hour}), "no run goes on")
	wantIssue(t, "runs again", late(LateSchedule{Job: "j", Running: true, Failure: "1"}), "warn: A schedule of the job j")
}

func TestSummarizeMergesIssuesMostSevereFirst(t *testing.T) {
	t.Parallel()
	input := Input{NoLeader: true}
	for i := range 2000 {
		input.Functions = append(input.Functions, Function{Name: fmt.Sprint("f", i), DeadLetters: 2, Crash: "status 1"})
	}
	found, texts := Find(input, now), ""
	for _, issue := range Summarize(found) {
		texts += issue.Text + " "
		if len(issue.Reason) > 200 {
			t.Errorf("a long reason: %s", issue.Reason)
		}
	}
	if texts != "The queue has no leader. 2000 functions crash. 4000 calls of 2000 functions failed for good. " {
		t.Error(texts)
	}
	if worst := WorstByFunction(found); len(worst) != 2000 || worst["f7"].Text != "f7 crashes." {
		t.Errorf("%d functions have issues, and f7 has %+v", len(worst), worst["f7"])
	}
}
