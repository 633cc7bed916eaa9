package web

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"
)

// healthFault is a fault to inject, and the health issue that SlimFaas must report for it.
type healthFault struct {
	kind, function, wantText string
	reportDelay              time.Duration // how long the fault must last before it is reported
	inject                   func(faultyStack) (undo func())
}

// faultGroups groups the faults that can be active together without masking each other.
var faultGroups = [][]healthFault{{
	{"slow-start", "newcomer", "newcomer is not ready.", 10 * time.Second, func(s faultyStack) func() {
		return s.injectBlockedStart("newcomer")
	}},
	{"stuck", "single", "Calls to single are stuck.", 10 * time.Second, faultyStack.injectStuckQueue},
	{"failing", "shop", "shop failed 8 of its last 20 calls.", 0, faultyStack.injectFailingCalls},
	{"schedule", "", "A schedule of job backup is failing.", 0, func(s faultyStack) func() {
		return s.scheduleEveryMinute("backup")
	}},
}, {
	{"slow-start", "napper", "napper is taking longer than usual", 4 * time.Second, func(s faultyStack) func() {
		s.waitForState("napper", "Asleep")
		s.expectStatus(1, "GET /function/napper/", "", http.StatusOK) // establishes the usual start time
		return s.injectBlockedStart("napper")
	}},
	{"crashing", "frail", "frail is crashing.", 0, func(s faultyStack) func() { return s.injectBlockedStart("frail") }},
	{"dead-letters", "shop", "1 async call to shop failed permanently.", 0, func(s faultyStack) func() {
		s.expectStatus(1, "POST /async-function/shop/status/400", "", http.StatusAccepted)
		return func() { s.runCLI(1, "dead-letters", "purge", "shop", "--all") }
	}},
	{"node-away", "", " is unreachable.", 0, func(s faultyStack) func() {
		return s.killAndBlockRestart("queue", s.queueFollowers()[0])
	}},
}, {
	{"no-scaler", "", "No scaler is the leader.", 0, func(s faultyStack) func() {
		return s.killAndBlockRestart("scaler", "scaler-0")
	}},
	{"no-leader", "", "The queue has no leader.", 0, func(s faultyStack) func() {
		return s.killAndBlockRestart("queue", s.queueFollowers()...)
	}},
}}

func (s faultyStack) waitForState(function, want string) {
	s.Eventually(waitTimeout, function+" is "+want, func() error {
		got, err := functionState(s.Cluster, function)
		if err == nil && got != want {
			err = fmt.Errorf("%s is %s", function, got)
		}
		return err
	})
}

// injectBlockedStart calls a function that cannot start. undo lets it start and waits for the response.
func (s faultyStack) injectBlockedStart(function string) (undo func()) {
	s.waitForState(function, "Asleep")
	var caller sync.WaitGroup
	s.t.Cleanup(caller.Wait)
	unblock := s.blockStart(function)
	caller.Go(func() { s.expectStatus(1, "GET /function/"+function+"/", "", http.StatusOK) })
	return func() {
		unblock()
		caller.Wait()
	}
}

// injectStuckQueue queues an async call behind a slow one.
func (s faultyStack) injectStuckQueue() (undo func()) {
	s.expectStatus(1, "GET /function/single/", "", http.StatusOK)
	s.expectStatus(1, "POST /async-function/single/slow?ms=25000", "", http.StatusAccepted)
	s.expectStatus(1, "POST /async-function/single/hello/you", "", http.StatusAccepted)
	return func() { s.runCLI(1, "calls", "single", "--cancel") }
}

// injectFailingCalls spreads failures over both edges, so that only their sum gives the expected text. undo
// sends successful calls through one edge.
func (s faultyStack) injectFailingCalls() (undo func()) {
	sendCalls := func(n, edges, status int) {
		for i := range n {
			s.expectStatus(i%edges, fmt.Sprint("GET /function/shop/status/", status), "", status)
		}
	}
	sendCalls(12, 2, http.StatusOK)
	sendCalls(8, 2, http.StatusInternalServerError)
	return func() { sendCalls(5, 1, http.StatusOK) }
}

// scheduleEveryMinute schedules a job. The schedule is backdated so that its first run starts at once.
func (s faultyStack) scheduleEveryMinute(job string) (undo func()) {
	backdatedTo := time.Now().Add(-time.Minute).UTC().Format(time.RFC3339)
	body := fmt.Sprintf(`{"Schedule": "* * * * *", "Since": %q, "BackoffLimit": 0}`, backdatedTo)
	var schedule struct{ ID string }
	if err := json.Unmarshal(s.expectStatus(1, "POST /job-schedules/"+job, body, http.StatusCreated),
		&schedule); err != nil {
		s.t.Fatal(err)
	}
	return func() { s.expectStatus(1, "DELETE /job-schedules/"+job+"/"+schedule.ID, "", http.StatusNoContent) }
}

func (s faultyStack) queueFollowers() []string {
	leader := s.QueueLeader(0)
	return slices.DeleteFunc(s.Queues(), func(name string) bool { return name == leader })
}

// killAndBlockRestart kills the named processes of a program and keeps them from restarting until undo.
func (s faultyStack) killAndBlockRestart(program string, names ...string) (undo func()) {
	undo = s.blockStart(program)
	for _, name := range names {
		s.Kill(name)
	}
	return undo
}
