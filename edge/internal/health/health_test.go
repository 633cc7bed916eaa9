package health

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

var now = time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)

func secondsAgo(seconds time.Duration) time.Time { return now.Add(-seconds * time.Second) }

// callsFinishedAgo returns calls that finished the given number of seconds ago, merged with others. pattern
// has one character per call, oldest first: x is a failure and a dot is a success.
func callsFinishedAgo(seconds time.Duration, pattern string, others ...RecentCalls) (c RecentCalls) {
	for _, call := range pattern {
		c.Latest = append(c.Latest, Call{FinishedAt: secondsAgo(seconds), Failed: call == 'x', Status: 500})
	}
	for _, other := range others {
		c.Add(other)
	}
	return c
}

// wantIssue checks that input yields exactly one issue, and that its "severity: text reason" contains want.
// If want is empty, there must be no issue.
func wantIssue(t *testing.T, name string, input Input, want string) {
	t.Helper()
	issues := Summarize(Find(input, now))
	if len(issues) != min(len(want), 1) {
		t.Errorf("%s: %+v, want %q", name, issues, want)
	}
	for _, issue := range issues {
		if !strings.Contains(fmt.Sprint(issue.Severity, ": ", issue.Text, " ", issue.Reason), want) || issue.Remedy == "" {
			t.Errorf("%s: %+v, want %q", name, issue, want)
		}
	}
}

func TestFailingCalls(t *testing.T) {
	t.Parallel()
	twentySuccesses := strings.Repeat(".", 20)
	for name, c := range map[string]struct {
		calls RecentCalls
		want  string
	}{
		"exactly a fifth failed": {callsFinishedAgo(0, twentySuccesses[4:]+"xxxx"), ""},
		"more than a fifth failed": {callsFinishedAgo(0, twentySuccesses[5:]+"xxxxx"),
			"bad: f failed 5 of its last 20 calls."},
		"single failure": {callsFinishedAgo(0, "x"), ""},
		"both of two calls failed": {callsFinishedAgo(59, "xx"),
			"2 of its last 2 calls. The last failed call returned status 500"},
		"failures older than a minute": {callsFinishedAgo(61, "xx"), ""},
		"failures on two edges add up": {callsFinishedAgo(1, "xxx", callsFinishedAgo(2, "xxx"),
			callsFinishedAgo(3, twentySuccesses)), "6 of its last 20"},
		"newer successes on another edge": {callsFinishedAgo(2, "xxxxxx", callsFinishedAgo(1, twentySuccesses)),
			""},
		"five successes, before the recovery delay": {callsFinishedAgo(4, "xxxxxx....."), "6 of its last 11"},
		"five successes, after the recovery delay":  {callsFinishedAgo(6, "xxxxxx....."), ""},
		"busy: high failure rate, last calls fine": {callsFinishedAgo(0, twentySuccesses,
			RecentCalls{FinishedInWindow: 1000, FailedInWindow: 201}),
			"5 of every 20"},
		"busy: low failure rate, last calls failed": {callsFinishedAgo(0, "xxxxx", RecentCalls{
			FinishedInWindow: 1000,
			FailedInWindow:   50,
		}), ""},
	} {
		wantIssue(t, name, Input{Functions: []Function{{Name: "f", RecentCalls: c.calls}}}, c.want)
	}
}

func TestFunctionIssues(t *testing.T) {
	t.Parallel()
	longAgo := secondsAgo(900)
	for name, c := range map[string]struct {
		f    Function
		want string
	}{
		"asleep": {Function{}, ""},
		"restarted since the failures": {Function{
			RecentCalls:      callsFinishedAgo(6, "xxx"),
			ReadySince:       secondsAgo(1),
			StartWasObserved: true,
		}, ""},
		"ready, but no restart observed": {Function{
			RecentCalls: callsFinishedAgo(6, "xxx"),
			ReadySince:  secondsAgo(1),
		}, "failed 3 of"},
		"first start within the threshold": {Function{StartingSince: secondsAgo(10)}, ""},
		"slow start with a pending request": {Function{
			StartingSince: secondsAgo(11),
			PendingSince:  secondsAgo(11),
		}, "bad: f is not ready."},
		"start under twice its typical time": {Function{
			StartingSince:    secondsAgo(119),
			TypicalStartTime: time.Minute,
			OldestAsyncDueAt: secondsAgo(119),
		}, ""},
		"start far over its typical time": {Function{
			StartingSince:    secondsAgo(6),
			TypicalStartTime: time.Second,
		}, "usually takes 1s."},
		"slow start with a known reason": {Function{
			StartingSince:  longAgo,
			NotReadyReason: "no room",
		}, "Cause: no room."},
		"start timeout": {Function{
			StartingSince: longAgo,
			CrashMessage:  "start timed out: wrong port",
			StartTimedOut: true,
		}, "Its start timed out: wrong port."},
		"crash with no ready replica": {Function{
			StartingSince: longAgo,
			CrashMessage:  "status 1",
		}, "bad: f is crashing."},
		"crash with another replica ready": {Function{
			ReadySince:   longAgo,
			CrashMessage: "status 1",
		}, "warn: A replica of f is crashing."},
		"long annotation error is truncated": {Function{
			AnnotationErrors: strings.Repeat("€", 999),
			OldestAsyncDueAt: longAgo,
		}, "€ …"},
		"async calls stuck behind a running call": {Function{
			ReadySince:        longAgo,
			OldestAsyncDueAt:  secondsAgo(11),
			RunningAsyncCalls: 1,
		}, "occupy all concurrency slots"},
		"async calls stuck with none running": {Function{
			ReadySince:       longAgo,
			OldestAsyncDueAt: secondsAgo(11),
		}, "No edge is delivering"},
		"pending request, but no start": {Function{PendingSince: secondsAgo(11)}, "No replica is being started."},
		"old calls, but only just ready": {Function{
			ReadySince:       secondsAgo(1),
			OldestAsyncDueAt: longAgo,
			PendingSince:     longAgo,
		}, ""},
		"old calls, but a recent attempt": {Function{
			OldestAsyncDueAt: longAgo,
			RecentCalls:      RecentCalls{LastAttemptAt: secondsAgo(9)},
		}, ""},
		"slow attempts raise the threshold": {Function{
			OldestAsyncDueAt: secondsAgo(100),
			RecentCalls:      RecentCalls{PeakAttemptDuration: time.Minute},
		}, ""},
		"callback awaited briefly": {Function{OldestAsyncDueAt: secondsAgo(100), AwaitingCallback: 1}, ""},
		"callback awaited too long": {Function{
			ReadySince:       longAgo,
			OldestAsyncDueAt: longAgo,
			AwaitingCallback: 1,
		}, "for their callbacks"},
		"one dead letter": {Function{DeadLetters: 1},
			"1 async call to f failed permanently. The queue keeps it as a dead letter."},
	} {
		c.f.Name = "f"
		wantIssue(t, name, Input{Functions: []Function{c.f}}, c.want)
	}
}

func TestSystemIssues(t *testing.T) {
	t.Parallel()
	inputWithThreeNodes := func(timeSinceContact time.Duration) Input {
		return Input{QueueNodes: []Node{{"a", true, 0, 0}, {"b", true, time.Second, 0}, {"c", true, timeSinceContact, 0}}}
	}
	wantIssue(t, "all nodes reachable", inputWithThreeNodes(2*time.Second), "")
	wantIssue(t, "one node unreachable",
		inputWithThreeNodes(4*time.Second), "node c is unreachable. 2 of 3 nodes are reachable, and the queue needs 2.")
}

func TestSummarizeSeparatesStartTimeoutsFromCrashes(t *testing.T) {
	t.Parallel()
	summary := Summarize(Find(Input{Functions: []Function{
		{Name: "a", CrashMessage: "start timed out", StartTimedOut: true},
		{Name: "b", CrashMessage: "status 1"},
		{Name: "c", CrashMessage: "start timed out", StartTimedOut: true},
	}}, now))
	if len(summary) != 2 {
		t.Fatalf("Summarize() = %+v, want 2 issues", summary)
	}
	for i, want := range []string{"2 functions fail to start.", "b is crashing."} {
		if summary[i].Text != want {
			t.Errorf("Summarize()[%d].Text = %q, want %q", i, summary[i].Text, want)
		}
	}
}

func TestSummarizeMergesIssuesMostSevereFirst(t *testing.T) {
	t.Parallel()
	input := Input{NoQueueLeader: true}
	for i := range 2000 {
		input.Functions = append(input.Functions, Function{
			Name:         fmt.Sprint("f", i),
			DeadLetters:  2,
			CrashMessage: "status 1",
		})
	}
	issues, texts := Find(input, now), ""
	for _, issue := range Summarize(issues) {
		texts += issue.Text + " "
		if len(issue.Reason) > 200 {
			t.Errorf("a long reason: %s", issue.Reason)
		}
	}
	const want = "The queue has no leader. 2000 functions are crashing. " +
		"4000 async calls to 2000 functions failed permanently. "
	if texts != want {
		t.Errorf("texts of Summarize() = %q, want %q", texts, want)
	}
	if worst := WorstByFunction(issues); len(worst) != 2000 || worst["f7"].Text != "f7 is crashing." {
		t.Errorf("%d functions have issues, and f7 has %+v", len(worst), worst["f7"])
	}
}

func TestFailingWebhooksAreReportedBesideDeadLetters(t *testing.T) {
	t.Parallel()
	var issues []Issue
	for _, f := range []Function{
		{Name: "shop", FailingWebhooks: 1},
		{Name: "blog", FailingWebhooks: 2},
		{Name: "mail", FailingWebhooks: 2, DeadLetters: 1},
	} {
		issue, _ := checkDeadLetters(&f, now)
		issues = append(issues, issue)
	}
	if got, want := issues[0].Text, "1 webhook to shop failed at least four times."; got != want {
		t.Errorf("text = %q, want %q", got, want)
	}
	summary := Summarize(issues)
	if len(summary) != 2 || summary[0].Text != "Webhooks to 2 functions keep failing." ||
		!strings.Contains(summary[1].Reason, "2 webhooks to mail") {
		t.Errorf("Summarize() = %+v, want the webhooks of two functions, and the dead letter with those of mail", summary)
	}
}
