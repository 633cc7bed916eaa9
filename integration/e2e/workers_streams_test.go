package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/gorilla/websocket"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/dialin"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/api/streams"
)

// TestWorkerStreams checks the protocol streams-v1, and the command line on the streams that the workers create.
func TestWorkerStreams(t *testing.T) {
	parallelAfterSharedCluster(t)
	w := harness.WorkerCluster{
		T: t,
		Cluster: cluster.Start(t, cluster.Options{
			Queues:    1,
			Edges:     2,
			Functions: "  {}",
			Env:       []string{"EDGE_WORKERS_OPEN=true", "EDGE_INTERNAL_CIDRS=127.0.0.1"},
		}),
	}
	for name, run := range map[string]func(streamWorkers){
		"delivery": testWorkerStreamDelivery, "callbacks": testWorkerStreamCallbacks,
		"conflicts": testWorkerStreamConflicts, "large messages": testWorkerStreamLargeMessages,
		"external workers": testExternalWorkerStreams, "command line": testStreamCommands,
		"name takeover": testExternalWorkerTakesName, "shared name": testExternalWorkerSharesName,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(streamWorkers{w.With(t)})
		})
	}
}

// streamWorkers starts workers that subscribe to streams, and publishes to them.
type streamWorkers struct{ harness.WorkerCluster }

// newWorker returns the configuration of a worker that passes each message to the returned channel. Its result is
// the status in the message's query, as in ?400, or else 200. Each of extraFields is a `"name":value` pair.
func (w streamWorkers) newWorker(
	name, stream, visibility string, extraFields ...string,
) (dialin.Config, chan dialin.Call) {
	calls := make(chan dialin.Call, 100)
	subscription := fmt.Sprintf(`"subscribeStreams":[{"name":%q,"visibility":%q}]`, stream, visibility)
	return dialin.Config{
		URL:           w.RoundRobinURLs(0, 1),
		Name:          name,
		Configuration: harness.WorkerConfig(`{"DefaultAsync":{"TimeoutRetries":[0]}}`, append(extraFields, subscription)...),
		Async: func(call dialin.Call) int {
			calls <- call
			status := http.StatusOK
			_, _ = fmt.Sscanf(call.Query, "?%d", &status)
			return status
		},
	}, calls
}

func (w streamWorkers) publish(path string, header http.Header, body []byte) (messageID string) {
	w.T.Helper()
	var published streams.Published
	got := harness.DataClient{T: w.T, Cluster: w.Cluster, Edge: 1}.PublishUntilKnown(path, header, body)
	if got.Status != http.StatusAccepted || json.Unmarshal([]byte(got.Body), &published) != nil {
		w.T.Fatalf("publishing to %s: %v, want 202 with a message ID", path, got)
	}
	return published.MessageID
}

// runCLI runs a command as an operator, and returns its output with single spaces between words.
func (w streamWorkers) runCLI(line string) string {
	url := fmt.Sprintf("http://127.0.0.1:%d", w.Cluster.Ports()["edge-0"]["internal"])
	out, _ := harness.RunEdgeClient(w.T, url, "", strings.Fields(line)...) // the output has the error
	return strings.Join(strings.Fields(out), " ")
}

func (w streamWorkers) waitForOutput(line, want string) {
	w.T.Helper()
	w.Cluster.Eventually(harness.WorkerTimeout, fmt.Sprintf("%s prints %q", line, want), func() error {
		if out := w.runCLI(line); !strings.Contains(out, want) {
			return fmt.Errorf("got %s", out)
		}
		return nil
	})
}

func (w streamWorkers) waitForSubscription(stream, function, description string, cond func(streams.Subscription) bool) {
	w.T.Helper()
	w.Cluster.Eventually(harness.WorkerTimeout, description, func() error {
		var subscription streams.Subscription
		_, body, err := w.Cluster.Get(0, "/data/streams/"+stream+"/functions/"+function)
		if err != nil || json.Unmarshal(body, &subscription) != nil || !subscription.Active || !cond(subscription) {
			return fmt.Errorf("%s %w", body, err)
		}
		return nil
	})
}

func (w streamWorkers) waitForAcknowledgement(stream, function string, number uint64) {
	w.T.Helper()
	w.waitForSubscription(stream, function, fmt.Sprint("message ", number, " is acknowledged"),
		func(s streams.Subscription) bool { return s.AcknowledgedThrough == number && s.Lag == 0 })
}

func testWorkerStreamDelivery(w streamWorkers) {
	config, calls := w.newWorker("Billing", "orders", "Public")
	worker := w.DialWorker(config)
	w.WaitForRegistration(worker)
	// The subscription exists as soon as the registration is accepted.
	id := w.publish("orders/new/a%20b?x=1", http.Header{"X-Order": {"7"}, "Authorization": {"Bearer a"}}, []byte("one"))
	got := harness.Receive(w.T, calls)
	if got.StreamName != "orders" || got.MessageID != id || got.Method != http.MethodPost || got.Path != "new/a b" ||
		got.Query != "?x=1" || string(got.Body) != "one" || got.TryNumber != 0 || got.Headers["X-Order"] == nil ||
		got.Headers["Authorization"] == nil {
		w.T.Errorf("got %+v", got)
	}
	w.waitForAcknowledgement("orders", "billing", 1)

	worker.Stop()
	w.WaitForReadyWorkers("billing", harness.Exactly(0))
	id = w.publish("orders", nil, nil)
	worker = w.StartWorker(config)
	if got = harness.Receive(w.T, calls); got.MessageID != id {
		w.T.Errorf("after an absence, got %+v, want %s", got, id)
	}
	w.waitForAcknowledgement("orders", "billing", 2)

	// A caller cannot make an async call look like a stream message.
	forged := http.Header{"SlimFaas-Stream-Name": {"orders"}, "SlimFaas-Stream-Message-Id": {id}}
	_, _, err := w.Cluster.Do(0, http.MethodPost, "/async-function/billing/", forged, nil)
	harness.Must(w.T, err)
	if got = harness.Receive(w.T, calls); got.StreamName != "" || got.MessageID != "" {
		w.T.Errorf("an async call arrived as %+v", got)
	}

	// Its subscribers learn which attempt has published a message, but not that attempt's token.
	const tokenHeader = "SlimFaas-Producer-Token"
	produced := http.Header{tokenHeader: got.Headers[tokenHeader], "SlimFaas-Idempotency-Key": {"piece-0"}}
	if first, second := w.publish("orders", produced, nil), w.publish("orders", produced, nil); first != second {
		w.T.Errorf("a repeated message has the ID %s, want %s", second, first)
	}
	got = harness.Receive(w.T, calls)
	if !slices.Equal(got.Headers["SlimFaas-Producer-Try-Number"], []string{"0"}) || got.Headers[tokenHeader] != nil {
		w.T.Errorf("headers of the message = %v, want SlimFaas-Producer-Try-Number: 0 and no token", got.Headers)
	}
	w.waitForAcknowledgement("orders", "billing", 3)

	worker.Stop()
	w.WaitForReadyWorkers("billing", harness.Exactly(0))
	config.Configuration = ""
	w.StartWorker(config)
	w.waitForOutput("streams orders", "orders Public 3 (none)")
}

func testWorkerStreamCallbacks(w streamWorkers) {
	config, calls := w.newWorker("slow", "reports", "Private")
	worker := w.StartWorker(config)
	waitsForCallback := func(s streams.Subscription) bool { return s.WaitingForCallbackCount == 1 }
	w.publish("reports?202", nil, nil)
	first := harness.Receive(w.T, calls)
	w.waitForSubscription("reports", "slow", "the first attempt waits for its callback", waitsForCallback)
	harness.Must(w.T, worker.Callback(first.ElementID, http.StatusInternalServerError))
	second := harness.Receive(w.T, calls)
	if second.ElementID != first.ElementID || second.MessageID != first.MessageID || !second.IsLastTry {
		w.T.Errorf("the attempts are %+v and %+v", first, second)
	}
	w.waitForSubscription("reports", "slow", "the second attempt waits for its callback", waitsForCallback)
	worker.Drop() // it reconnects to the other edge
	w.WaitForWorker(worker, "the worker has reconnected", harness.HasReconnected)
	harness.Must(w.T, worker.Callback(second.ElementID, http.StatusOK))
	w.waitForAcknowledgement("reports", "slow", 1)
}

func testWorkerStreamConflicts(w streamWorkers) {
	for visibility, other := range map[string]string{"Private": "Public", "Public": "Private"} {
		stream := "conflict-" + visibility
		config, _ := w.newWorker(stream+"-owner", stream, visibility, `"streamMaxLength":5`)
		w.WaitForRegistration(w.DialWorker(config))
		config, _ = w.newWorker(stream+"-other", stream, other)
		w.ExpectRejection(config, "Conflicting Stream configuration.")
		config, _ = w.newWorker(stream+"-owner", stream, visibility, `"streamMaxLength":6`)
		w.ExpectRejection(config, "different configuration")
		// Another retention is no conflict.
		config.Name = stream + "-second"
		w.StartWorker(config)
		w.waitForOutput("streams --json "+stream, `"MaxLength": 6,`)
	}
	config, _ := w.newWorker("invalid", "a b", "Public")
	w.ExpectRejection(config, "a name in subscribeStreams")

	// A name without a visibility joins a private stream.
	config, calls := w.newWorker("conflict-joiner", "conflict-Private", "")
	config.Configuration = `{"subscribeStreams":["conflict-Private"]}`
	w.StartWorker(config)
	w.publish("conflict-Private", nil, nil)
	harness.Receive(w.T, calls)
}

func testWorkerStreamLargeMessages(w streamWorkers) {
	small, smallCalls := w.newWorker("small", "scans", "Public")
	smallWorker := w.StartWorker(small)
	large, largeCalls := w.newWorker("large", "scans", "Public")
	large.MaxMessage, large.URL = 8<<20, func() string { return w.WorkerURL(0) + "?maxMessage=8388608" }
	w.StartWorker(large)
	bodies := [][]byte{bytes.Repeat([]byte("a"), 900_000), bytes.Repeat([]byte("b"), 3<<20), []byte("fits")}
	for i, body := range bodies {
		w.publish("scans", nil, body)
		if got := harness.Receive(w.T, largeCalls); !bytes.Equal(got.Body, body) {
			w.T.Errorf("message %d has %d bytes, want %d", i+1, len(got.Body), len(body))
		}
	}
	if got := harness.Receive(w.T, smallCalls); string(got.Body) != "fits" {
		w.T.Errorf("the worker with the default limit got %d bytes", len(got.Body))
	}
	w.waitForOutput("streams scans", "large 0 0 0 scans Public 3 small 2 2 0")
	out := w.runCLI("dead-letters ls small")
	if strings.Count(out, "too large for the worker") != 2 || strings.Count(out, "worker's URL POST / scans") != 2 {
		w.T.Errorf("the dead letters are: %s", out)
	}
	if history := smallWorker.History(); history.Registered != 1 {
		w.T.Errorf("the worker lost its connection: %+v", history)
	}

	smallWorker.Stop()
	w.WaitForReadyWorkers("small", harness.Exactly(0))
	small.MaxMessage = large.MaxMessage
	small.URL = large.URL
	w.StartWorker(small)
	w.waitForOutput("dead-letters redrive small", "2 dead letters of small")
	w.waitForAcknowledgement("scans", "small", 3)
}

func testExternalWorkerStreams(w streamWorkers) {
	inside, insideCalls := w.newWorker("inside", "payments", "Private")
	insideWorker := w.StartWorker(inside)
	// An external worker creates no stream, and cannot tell a private stream from one that does not exist.
	var waiting *dialin.Worker
	var outsideCalls chan dialin.Call
	for i, subscription := range [][2]string{{"payments", "Private"}, {"payments", "Public"}, {"news", "Public"}} {
		var config dialin.Config
		config, outsideCalls = w.newWorker(fmt.Sprint("outside-", i), subscription[0], subscription[1],
			`"streamMaxLength":99`)
		config.From = harness.ExternalIP
		waiting = w.DialWorker(config)
		history := w.WaitForWorker(waiting, "the worker is told to try again", func(h dialin.History) bool {
			return slices.Contains(h.Closes, websocket.CloseTryAgainLater)
		})
		if history.Registered > 0 || history.Refusal != "" {
			w.T.Errorf("subscribing to %s: %+v", subscription, history)
		}
	}
	w.ExpectStatus(0, http.MethodGet, "/data/streams/news/metadata", nil, http.StatusNotFound)

	owner, _ := w.newWorker("newsroom", "news", "Public", `"streamMaxLength":5`)
	w.StartWorker(owner)
	w.WaitForRegistration(waiting)
	header := http.Header{
		"Authorization": {"Bearer secret"}, "Cookie": {"session=secret"}, "X-Order": {"7"},
		"Slimfaas-Forward-Credentials": {"true"}, "Slimfaas-Event-Public": {"true"},
	}
	w.publish("news", header, nil)
	got := harness.Receive(w.T, outsideCalls)
	if text := fmt.Sprint(got.Headers); strings.Contains(text, "secret") || strings.Contains(text, "X-Forwarded") ||
		got.Headers["X-Order"] == nil {
		w.T.Errorf("the external worker got %s", text)
	}
	w.waitForOutput("streams --json news", `"MaxLength": 5,`)

	// An external worker that takes over a name does not get the private messages that are stored under it.
	w.publish("payments?400", header, []byte("secret"))
	harness.Receive(w.T, insideCalls)
	w.waitForOutput("streams payments", "inside 1 1 0")
	insideWorker.Stop()
	w.WaitForReadyWorkers("inside", harness.Exactly(0))
	inside.Configuration = ""
	insideWorker = w.StartWorker(inside)
	w.waitForOutput("streams payments", "(none)")
	insideWorker.Stop()
	w.WaitForReadyWorkers("inside", harness.Exactly(0))
	inside.From = harness.ExternalIP
	w.StartWorker(inside)
	w.waitForOutput("dead-letters redrive inside", "1 dead letter of inside")
	w.waitForOutput("dead-letters ls inside", "an external worker gets only public messages")
	if len(insideCalls) > 0 {
		w.T.Errorf("the external worker got %+v", <-insideCalls)
	}
}

// testExternalWorkerTakesName checks that an external worker can neither get nor drop a private stream's backlog by
// registering the name of an absent subscriber.
func testExternalWorkerTakesName(w streamWorkers) {
	config, calls := w.newWorker("payroll", "salaries", "Private")
	w.StartWorker(config).Stop()
	w.WaitForReadyWorkers("payroll", harness.Exactly(0))
	for range 3 {
		w.publish("salaries", nil, []byte("secret"))
	}
	for _, visibility := range []string{"Private", "Public"} {
		claiming, _ := w.newWorker("payroll", "salaries", visibility)
		claiming.From = harness.ExternalIP
		w.expectPostponed(claiming)
	}
	withoutStream := config
	withoutStream.From = harness.ExternalIP
	withoutStream.Configuration = ""
	w.expectPostponed(withoutStream)
	w.waitForOutput("streams salaries", "payroll 3 0 0")
	if len(calls) > 0 {
		w.T.Errorf("the external worker got %+v", <-calls)
	}

	w.StartWorker(config)
	for range 3 {
		harness.Receive(w.T, calls)
	}
}

// testExternalWorkerSharesName checks that an external worker cannot join the connected workers of a private stream's
// subscriber, either with their configuration or without it.
func testExternalWorkerSharesName(w streamWorkers) {
	config, _ := w.newWorker("auditor", "ledger", "Private")
	w.WaitForRegistration(w.DialWorker(config))
	config.From = harness.ExternalIP
	w.expectPostponed(config)
	config.Configuration = ""
	w.expectPostponed(config)
}

// expectPostponed checks that a worker is told to try again instead of being registered.
func (w streamWorkers) expectPostponed(config dialin.Config) {
	w.T.Helper()
	worker := w.DialWorker(config)
	defer worker.Stop()
	history := w.WaitForWorker(worker, "the worker is told to try again", func(h dialin.History) bool {
		return slices.Contains(h.Closes, websocket.CloseTryAgainLater)
	})
	if history.Registered > 0 {
		w.T.Errorf("a worker has registered with %s", config.Configuration)
	}
}

func testStreamCommands(w streamWorkers) {
	config, calls := w.newWorker("archive", "logs", "Public", `"streamMaxLength":2`)
	w.StartWorker(config).Stop()
	w.WaitForReadyWorkers("archive", harness.Exactly(0))
	var ids []string
	for range 5 {
		ids = append(ids, w.publish("logs", nil, nil))
	}
	w.waitForOutput("streams", "logs Public 2 archive 2 0 3")
	w.waitForOutput("doctor", "archive missed messages of the stream logs.")

	w.StartWorker(config)
	w.waitForAcknowledgement("logs", "archive", 5)
	for len(calls) > 0 {
		<-calls
	}
	for _, replay := range []struct {
		from string
		want []string
	}{{"24h", ids[3:]}, {ids[4], ids[4:]}, {"earliest", ids[3:]}} {
		out := w.runCLI("streams replay logs archive --from " + replay.from)
		if !strings.HasPrefix(out, fmt.Sprint("replaying ", len(replay.want), " message")) {
			w.T.Fatalf("replaying from %s: %s", replay.from, out)
		}
		var got []string
		for range replay.want {
			got = append(got, harness.Receive(w.T, calls).MessageID)
		}
		slices.Sort(got)
		if !slices.Equal(got, replay.want) {
			w.T.Errorf("from %s: got %q, want %q", replay.from, got, replay.want)
		}
		w.waitForAcknowledgement("logs", "archive", 5)
	}
	for line, want := range map[string]string{
		"streams replay logs archive --from " + ids[0]: "(410)", "streams replay logs archive --from tomorrow": "(400)",
		"streams replay logs nobody --from 1h": "is not subscribed", "streams nothing": "not found",
	} {
		if out := w.runCLI(line); !strings.Contains(out, want) {
			w.T.Errorf("%s: %s, want %q", line, out, want)
		}
	}
	w.waitForOutput("streams rm logs", "stream logs deleted")
	w.waitForOutput("streams logs", "logs Public 0 archive 0 0 0")
}
