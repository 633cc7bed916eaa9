package laptop

import (
	"bytes"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/api/streams"
)

func beginFullAdviceTest(t *testing.T) Machine {
	if !isFullRun() {
		t.Skip("it takes minutes: set SLIMFAAS_FULL=1")
	}
	requirePrograms(t, "node")
	harness.LimitedParallel(t)
	return Machine{Command: localCommands(t)}
}

// publish adds a message to a stream, and returns the response's status.
func (c *checkout) publish(stream, orderingKey string, size int) int {
	r, _ := http.NewRequest(http.MethodPost, c.URL+"/publish-stream/"+stream, bytes.NewReader(make([]byte, size)))
	if orderingKey != "" {
		r.Header.Set("SlimFaas-Ordering-Key", orderingKey)
	}
	resp, err := Client.Do(r)
	if err != nil {
		c.t.Error(err)
		return 0
	}
	defer resp.Body.Close()
	_, _ = io.Copy(io.Discard, resp.Body)
	return resp.StatusCode
}

func (c *checkout) awaitSubscriber(stream, name string) {
	c.t.Helper()
	if !waitUntil(waitTimeout, func() bool {
		output, _ := c.tryCLI("streams", "ls", stream)
		return strings.Contains(output, " "+name+" ")
	}) {
		c.t.Fatalf("%s is not subscribed to %s", name, stream)
	}
}

func TestSuggestedCommandsWorkInEveryDirectoryForAFullStream(t *testing.T) {
	m := beginFullAdviceTest(t).withEnv("QUEUE_STREAM_BYTES=2000000")
	a, _, _ := startCheckouts(t, m, withParts(`  mail:
    command: `+respondsWith(200)+`
    health: {tcp: true}
    annotations: {SlimFaas/SubscribeStream: orders-WHO}
`, "", ""))
	for suffix, c := range a.bySuffix {
		stream := "orders-" + strings.TrimPrefix(c.who, "I-am-")
		c.awaitSubscriber(stream, "mail"+strings.TrimSuffix(suffix, ".slimfaas"))
		c.runCLI("pause", "mail")
		if !waitUntil(waitTimeout, func() bool { return c.publish(stream, "", 400_000) == http.StatusTooManyRequests }) {
			t.Fatal("the stream does not fill up")
		}
		a.follow(a.diagnose(waitTimeout, []string{suffix},
			problem{"lags behind", "calls mail@ --retry"}, problem{"lags behind", "calls mail@ --cancel"})...)
		if !waitUntil(waitTimeout, func() bool { return c.publish(stream, "", 400_000) == http.StatusAccepted }) {
			t.Fatal("the advice has not made room in the stream")
		}
		c.runCLI("resume", "mail")
	}
}

func TestSuggestedCommandsWorkInEveryDirectoryForAFullWindow(t *testing.T) {
	a, first, _ := startCheckouts(t, beginFullAdviceTest(t), withParts(`  busy:
    command: `+respondsWith(500)+`
    health: {tcp: true}
    annotations: {SlimFaas/SubscribeStream: retried, SlimFaas/Configuration: {DefaultAsync: {TimeoutRetries: [600]}}}
  hang:
    command: `+neverResponds+`
    health: {tcp: true}
    annotations: {SlimFaas/SubscribeStream: ordered, SlimFaas/Configuration: {DefaultAsync: {HttpTimeout: 600}}}
`, "", ""))
	for _, suffix := range []string{"", "-2"} {
		first.awaitSubscriber("retried", "busy"+suffix)
		first.awaitSubscriber("ordered", "hang"+suffix)
	}
	var publishers sync.WaitGroup
	const publisherCount = 20
	for range publisherCount {
		publishers.Go(func() {
			for range streams.WindowSize/publisherCount + 1 {
				first.publish("retried", "", 1)
			}
			for range streams.MaxBlockedMessages/publisherCount + 1 {
				first.publish("ordered", "k", 1)
			}
		})
	}
	publishers.Wait()
	commands := a.diagnose(2*waitTimeout, bothSuffixes, problem{"the limit of blocked messages", "explain hang@"})
	for suffix, c := range a.bySuffix {
		commands = append(commands, a.collect(c, "explain busy", "calls busy"+suffix)...)
	}
	a.follow(commands...)
}

func TestSuggestedCommandsWorkInEveryDirectoryForARefusedSchedule(t *testing.T) {
	a, _, _ := startCheckouts(t, beginFullAdviceTest(t), withParts(`  full:
    command: `+asksToRetryLater+`
    health: {tcp: true}
    annotations: {SlimFaas/Schedules: [{Schedule: '* * * * *', ConcurrencyPolicy: Forbid, Path: /}]}
`, "", ""))
	a.follow(a.diagnose(3*waitTimeout, bothSuffixes, problem{"is still being refused", "calls full@ --retry"})...)
}

// It takes six minutes, because a run or a scheduled call may wait five.
func TestSuggestedCommandsWorkInEveryDirectoryForWaitingRuns(t *testing.T) {
	const everyMinute = "SlimFaas/Schedules: [{Schedule: '* * * * *', ConcurrencyPolicy: Forbid"
	a, _, _ := startCheckouts(t, beginFullAdviceTest(t), withParts(
		"  crash: {command: 'cat who; exit 3', annotations: {"+everyMinute+", Path: /}]}}\n", "",
		"  nightly: {command: cat who, annotations: {SlimFaas/DependsOn: crash, "+everyMinute+"}]}}\n"+
			"  late: {command: cat who, annotations: {SlimFaas/DependsOn: crash}}\n"))
	for _, c := range a.bySuffix {
		c.awaitJob()
		c.runCLI("run", "late")
	}
	a.follow(a.diagnose(6*time.Minute, bothSuffixes,
		problem{"a call of", "explain crash@"},
		problem{"a run of", "explain job/nightly@"},
		problem{"A run of job", "explain job/late@"})...)
	for _, c := range a.bySuffix {
		wantSubstrings(t, c.runCLI("jobs", "late"), "No runs found")
	}
}
