package upgrade

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/integration/internal/history"
)

// upgradeLoad generates client traffic during an upgrade: async calls, sync calls to an awake function and to
// one that keeps going to sleep, job runs, and schedules. It records the outcomes for stopAndVerify.
type upgradeLoad struct {
	t      *testing.T
	c      *cluster.Cluster
	rec    harness.Records
	runLog harness.RunLog

	callLedger, runLedger history.Ledger // async calls, and runs of the job "write"
	stop                  chan struct{}
	clients               sync.WaitGroup
	scheduleCount         int
	startedAt             time.Time

	mu           sync.Mutex // guards the fields below
	sentCount    int        // number of sync and async calls
	failedCalls  []failedCall
	edgeRestarts []timeSpan // periods in which an edge was being replaced
	maxLatency   time.Duration
}

type timeSpan struct{ startedAt, endedAt time.Time }

func (s timeSpan) overlaps(other timeSpan) bool {
	return s.startedAt.Before(other.endedAt) && other.startedAt.Before(s.endedAt)
}

// failedCall is a call that got an unexpected response or none.
type failedCall struct {
	timeSpan
	gotResponse bool
	err         error
}

func newUpgradeLoad(t *testing.T) *upgradeLoad {
	return &upgradeLoad{t: t, rec: harness.NewRecords(t), runLog: harness.NewRunLog(t), stop: make(chan struct{})}
}

func (l *upgradeLoad) functions() []harness.Function {
	highConcurrency := map[string]string{
		"NumberParallelRequest": "64", "NumberParallelRequestPerPod": "64", "TimeoutSecondBeforeSetReplicasMin": "600",
	}
	shortIdleTimeout := map[string]string{"TimeoutSecondBeforeSetReplicasMin": "1"}
	return []harness.Function{
		{Name: "work", Annotations: highConcurrency},
		{Name: "told", Annotations: highConcurrency},
		{Name: "awake", Annotations: highConcurrency},
		{Name: "naps", Annotations: shortIdleTimeout},
	}
}

// jobsYAML returns two jobs. A run of "write" logs its first argument, sleeps for as many seconds as its
// second argument says, and is reported to the callback function "told". The job "minutely" logs the time
// every minute.
func (l *upgradeLoad) jobsYAML() string {
	return fmt.Sprintf(`jobs:
  write:
    command: [sh, -c, 'echo "+ $1" >> %[1]s; sleep $2; echo "- $1" >> %[1]s', sh]
    backoffLimit: 0
    annotations: {SlimFaas/Job: "true", SlimFaas/NumberParallelJob: "20", SlimFaas/JobCallbackFunction: told/ended}
  minutely:
    command: [sh, -c, 'echo "+ $(date -u +%%H:%%M)" >> %[2]s']
    backoffLimit: 0
    annotations: {SlimFaas/Job: "true", SlimFaas/Schedules: '[{"Schedule":"* * * * *"}]'}
`, l.runLog, l.minutelyLog())
}

func (l *upgradeLoad) minutelyLog() harness.RunLog { return l.runLog + "-minutes" }

// start starts the clients. They are stopped when the test ends.
func (l *upgradeLoad) start(c *cluster.Cluster) {
	l.c = c
	l.t.Cleanup(l.stopClients)
	for n := range 200 { // delayed calls that stay queued for most of the upgrade
		key := fmt.Sprintf("waits-%d", n)
		delayHeader := http.Header{"Slimfaas-Delay": {"40s"}}
		status, _, body, err := c.Send(n%2, http.MethodPost, "/async-function/work/work?key="+key, delayHeader, nil)
		if err := harness.CheckStatus(status, http.StatusAccepted, body, err); err != nil {
			l.t.Fatal(err)
		}
		l.callLedger.Add(history.Attempt{Key: key, Outcome: history.OK})
	}
	balancer := harness.StartBalancer(l.t, c.URL(0)[len("http://"):], c.URL(1)[len("http://"):])
	transport := &http.Transport{MaxIdleConnsPerHost: 64, IdleConnTimeout: 2 * time.Second}
	l.t.Cleanup(transport.CloseIdleConnections)
	client := &http.Client{Timeout: 30 * time.Second, Transport: transport}
	for clientID := range 12 {
		l.startClient(50*time.Millisecond, func(n int) {
			l.enqueue(client, balancer.URL(), fmt.Sprintf("%d-%d", clientID, n))
		})
	}
	for range 4 {
		l.startClient(20*time.Millisecond, func(n int) {
			l.send(client, []string{http.MethodGet, http.MethodPost}[n%2], balancer.URL()+"/function/awake/?ms=10",
				http.StatusOK)
		})
	}
	l.startClient(2500*time.Millisecond, func(int) {
		l.send(client, http.MethodGet, balancer.URL()+"/function/naps/", http.StatusOK)
	})
	harness.JobClient{T: l.t, Cluster: c}.WaitForJob("write")
	l.startedAt = time.Now() // a schedule counts from the time when the queue learns of it
	for clientID := range 2 {
		l.startClient(400*time.Millisecond, func(n int) { l.submitRun(fmt.Sprintf("%d-%d", clientID, n), n%4) })
	}
}

// startClient starts a client that calls do after each interval, until the load is stopped.
func (l *upgradeLoad) startClient(interval time.Duration, do func(n int)) {
	l.clients.Go(func() {
		for n := 0; ; n++ {
			select {
			case <-l.stop:
				return
			case <-time.After(interval):
				do(n)
			}
		}
	})
}

func (l *upgradeLoad) stopClients() {
	select {
	case <-l.stop:
	default:
		close(l.stop)
	}
	l.clients.Wait()
}

// enqueue submits an async call through a balancer that does not know about edge restarts.
func (l *upgradeLoad) enqueue(client *http.Client, url, key string) {
	url += "/async-function/work/work?ms=5&key=" + key
	status, header, body, err := l.send(client, http.MethodPost, url, http.StatusAccepted)
	l.callLedger.Add(harness.AttemptFromResponse(key, status, header, body, err))
}

// send sends a request and records a failure unless the response has wantStatus.
func (l *upgradeLoad) send(client *http.Client, method, url string, wantStatus int) (
	status int, header http.Header, body []byte, err error,
) {
	call := failedCall{timeSpan: timeSpan{startedAt: time.Now()}}
	request, err := http.NewRequestWithContext(l.t.Context(), method, url, nil)
	if err != nil {
		return 0, nil, nil, err
	}
	response, err := client.Do(request)
	if err == nil {
		status = response.StatusCode
		header = response.Header
		body, err = io.ReadAll(response.Body)
		response.Body.Close()
	}
	call.endedAt, call.gotResponse, call.err = time.Now(), err == nil, harness.CheckStatus(status, wantStatus, body, err)
	if wantStatus == http.StatusAccepted && status == http.StatusServiceUnavailable {
		call.err = nil // a leader election; the ledger checks that the rejection was truthful
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sentCount++
	l.maxLatency = max(l.maxLatency, call.endedAt.Sub(call.startedAt))
	if call.err != nil {
		call.err = fmt.Errorf("%s %s: %w", method, url, call.err)
		l.failedCalls = append(l.failedCalls, call)
	}
	return status, header, body, err
}

func (l *upgradeLoad) recordEdgeRestart(startedAt, endedAt time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.edgeRestarts = append(l.edgeRestarts, timeSpan{startedAt, endedAt})
}

// submitRun submits one run with an idempotency key, and retries until it is accepted.
func (l *upgradeLoad) submitRun(key string, seconds int) {
	header := harness.JSONHeader.Clone()
	header.Set("Idempotency-Key", key)
	request, edge := fmt.Appendf(nil, `{"Args":["%s","%d"]}`, key, seconds), 0
	err := cluster.Await(l.t.Context(), 30*time.Second, func() error {
		edge++
		status, body, err := l.c.Do(edge%2, http.MethodPost, "/job/write", header, request)
		return harness.CheckStatus(status, http.StatusAccepted, body, err)
	})
	if err != nil {
		l.t.Errorf("run %s was not accepted for 30 s: %v", key, err)
		return
	}
	l.runLedger.Add(history.Attempt{Key: key, Outcome: history.OK})
}

// scheduleRun creates a schedule that is due immediately.
func (l *upgradeLoad) scheduleRun(key string) {
	l.t.Helper()
	cron, activeSince := harness.ScheduleDueNow()
	status, body, err := l.c.Do(0, http.MethodPost, "/job-schedules/write", harness.JSONHeader,
		fmt.Appendf(nil, `{"Schedule":%q,"Since":%q,"Args":["after-%s","0"]}`, cron, activeSince, key))
	if err := harness.CheckStatus(status, http.StatusCreated, body, err); err != nil {
		l.t.Errorf("scheduling after %s was replaced: %v", key, err)
		return
	}
	l.scheduleCount++
	l.runLedger.Add(history.Attempt{Key: "after-" + key, Outcome: history.OK})
}

// stopAndVerify stops the load and compares the responses with what actually happened.
func (l *upgradeLoad) stopAndVerify() {
	l.t.Helper()
	l.stopClients()
	harness.CheckLedger(l.t, l.c, l.rec, "work", &l.callLedger)
	expectedFailures := 0
	for _, call := range l.failedCalls {
		if l.isExpectedFailure(call) {
			expectedFailures++
			l.t.Logf("ended with its edge's connection at %v: %v", call.startedAt.Format(time.StampMilli), call.err)
		} else {
			l.t.Errorf("a call failed outside an edge restart, at %v: %v", call.startedAt.Format(time.StampMilli), call.err)
		}
	}
	l.t.Logf("%d calls, %d of them ended with their edge's connection, the slowest took %v",
		l.sentCount, expectedFailures, l.maxLatency.Round(time.Millisecond))
	l.verifyRuns()
}

// isExpectedFailure reports whether the call got no response while an edge was being replaced.
func (l *upgradeLoad) isExpectedFailure(call failedCall) bool {
	for _, restart := range l.edgeRestarts {
		if restart.overlaps(call.timeSpan) {
			return !call.gotResponse
		}
	}
	return false
}

func (l *upgradeLoad) verifyRuns() {
	l.t.Helper()
	submittedRuns := l.runLedger.Attempts()
	l.c.Eventually(120*time.Second, "each run has finished and its callback was delivered", func() error {
		callbacks, err := l.c.Counters()
		if err == nil && callbacks[0].Functions["told"].Succeeded < float64(len(submittedRuns)) {
			err = fmt.Errorf("callbacks for %d runs: %+v", len(submittedRuns), callbacks[0].Functions["told"])
		}
		return err
	})
	starts, _ := l.runLog.Read(l.t)
	report := history.Check(submittedRuns, starts)
	if err := errors.Join(report.Err(), checkNoDuplicateStarts(starts)); err != nil {
		l.t.Errorf("runs: %v", err)
	}
	harness.CheckAllRunsFinished(l.t, l.c, "write", len(submittedRuns))
	if callbacks := harness.WaitForEmptyQueue(l.c, "told",
		30*time.Second); callbacks.Accepted != float64(len(submittedRuns)) {
		l.t.Errorf("callbacks for %d runs: %+v", len(submittedRuns), callbacks)
	}
	l.t.Logf("runs: %v; %d of them by a schedule, %d minutes", report, l.scheduleCount, l.verifyMinutelyRuns())
}

// verifyMinutelyRuns checks that the job "minutely" has run exactly once in each minute since the load
// started. It returns the number of runs.
func (l *upgradeLoad) verifyMinutelyRuns() int {
	l.t.Helper()
	firstMinute := l.startedAt.UTC().Truncate(time.Minute).Add(time.Minute)
	l.c.Eventually(time.Until(firstMinute)+30*time.Second, "the first minutely run has started", func() error {
		if starts, _ := l.minutelyLog().Read(l.t); len(starts) == 0 {
			return harness.ErrConditionNotMet
		}
		return nil
	})
	starts, _ := l.minutelyLog().Read(l.t)
	if err := checkNoDuplicateStarts(starts); err != nil {
		l.t.Errorf("minutes: %v", err)
	}
	for minute := firstMinute; time.Since(minute) > 30*time.Second; minute = minute.Add(time.Minute) {
		if starts[minute.Format("15:04")] == 0 {
			l.t.Errorf("nothing ran at %v", minute)
		}
	}
	return len(starts)
}

// checkNoDuplicateStarts returns an error that lists the runs that started more than once.
func checkNoDuplicateStarts(starts map[string]int) error {
	var names []string
	for name, times := range starts {
		if times > 1 {
			names = append(names, fmt.Sprintf("%s %d times", name, times))
		}
	}
	if len(names) == 0 {
		return nil
	}
	return fmt.Errorf("%d started more than once: %s", len(names), strings.Join(names, ", "))
}
