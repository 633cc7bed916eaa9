package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/api/streams"
)

// The edges of TestStreams. All treat loopback as internal.
const (
	operatorEdge = 0 // serves the operator routes on its public port
	plainEdge    = 1 // does not, and buffers few requests
	openEdge     = 2 // does not either, but has public data, public stream administration and API keys
)

const streamEdgesPrelude = `
case "$EDGE_NAME" in
edge-1) export EDGE_INTERNAL_ON_PUBLIC=false EDGE_ASYNC_TAKING=4 ;;
edge-2) export EDGE_INTERNAL_ON_PUBLIC=false SlimFaas__Streams__DefaultVisibility=Public \
	Data__DefaultVisibility=Public EDGE_API_KEYS_FILE=%q ;;
esac`

// asExternal makes a request external: an edge does not trust a caller's address under a public host name.
const asExternal = "Host: faas.example.com"

// TestStreams runs the contract of the stream routes, their invalid inputs and their access rules.
func TestStreams(t *testing.T) {
	parallelAfterSharedCluster(t)
	records, subscribers := harness.NewRecords(t), map[string]*subscriber{}
	functions := []harness.Function{
		{Name: "sleeper", Annotations: map[string]string{"SubscribeStream": "delivery", "ReplicasMin": "0"}},
		{Name: "joiner", Annotations: map[string]string{"SubscribeStream": "backlog,keyed"}},
	}
	for name, annotations := range map[string]map[string]string{
		"billing":  {"SubscribeStream": "orders,large,credentials,Private:audit", "StreamMaxLength": "100000"},
		"shipping": {"SubscribeStream": "orders", "StreamMaxAge": "14d", "StreamMaxLength": "200000"},
		"flaky": {
			"SubscribeStream": "delivery,failures", "Configuration": `{"DefaultAsync":{"TimeoutRetries":[0,0]}}`,
		},
		"patient":  {"SubscribeStream": "callbacks,Private:private-callbacks,Private:disputed"},
		"short":    {"SubscribeStream": "short,Public:disputed", "StreamMaxLength": "3"},
		"owner":    {"SubscribeStream": "Private:backlog"},
		"retrying": {"SubscribeStream": "window", "Configuration": `{"DefaultAsync":{"TimeoutRetries":[600]}}`},
		"late":     {},
		"typo":     {"SubscribeStream": "mistyped", "StreamMaxAge": "tomorrow"},
		"hidden":   {"DefaultVisibility": "Private"},
		"guarded":  {"PathsStartWithVisibility": "Private:/admin"},
	} {
		subscribers[name] = startSubscriber(t, name)
		annotations["ReplicasMin"] = "1"
		functions = append(functions, harness.Function{Name: name, Annotations: annotations, DebugURL: subscribers[name].url})
	}
	c := cluster.Start(t, cluster.Options{
		Functions: records.FunctionsYAML(functions...),
		Queues:    1,
		Edges:     3,
		Ports:     20,
		Prelude:   map[string]string{"edge": fmt.Sprintf(streamEdgesPrelude, writeKeysFile(t))},
	})
	s := streamClient{t: t, cluster: c, subscribers: subscribers, records: records}
	for _, pair := range []string{
		"orders/billing", "orders/shipping", "large/billing", "credentials/billing", "audit/billing", "delivery/sleeper",
		"delivery/flaky", "failures/flaky", "callbacks/patient", "private-callbacks/patient", "short/short",
		"backlog/joiner", "keyed/joiner", "window/retrying",
	} {
		stream, function, _ := strings.Cut(pair, "/")
		s.awaitSubscription(stream, function, func(sub streams.Subscription) bool { return sub.Active })
	}
	harness.WaitForTable(t, c)
	for _, edge := range []int{plainEdge, openEdge} {
		s.on(edge).await(http.StatusOK, "GET /data/streams")
	}
	for _, test := range []struct {
		name string
		run  func(streamClient)
	}{
		{"publish and read", testPublishAndRead}, {"delivery", testStreamDelivery}, {"callbacks", testStreamCallbacks},
		{"failures", testStreamFailures}, {"pages and retention", testStreamPagesAndRetention},
		{"large bodies", testLargeMessages}, {"subscribe and replay", testSubscribeAndReplay},
		{"invalid input", testInvalidStreamInput}, {"explain", testStreamExplanations}, {"access", testStreamAccess},
		{"namespaces", testStreamNamespaces}, {"credentials", testStreamCredentials}, {"flood", testStreamFlood},
		{"idempotency", testStreamIdempotency}, {"backlog", testStreamBacklog}, {"full window", testFullStreamWindow},
	} {
		t.Run(test.name, func(t *testing.T) {
			s := s
			s.t, s.cluster = t, c.With(t)
			test.run(s)
		})
	}
}

// subscriber is a function that records the messages that it receives. It responds with the status in the query
// parameter of its own name, which lists one status for each attempt and repeats the last.
type subscriber struct {
	url      string
	mu       sync.Mutex
	received []delivery
}

type delivery struct {
	request, body string // the request is a method and a target
	header        http.Header
}

func startSubscriber(t *testing.T, name string) *subscriber {
	t.Helper()
	s := &subscriber{}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		id := r.Header.Get("SlimFaas-Stream-Message-Id")
		body, err := io.ReadAll(r.Body)
		if id == "" || err != nil {
			return
		}
		statuses, status := strings.Split(r.URL.Query().Get(name), ","), http.StatusOK
		_, _ = fmt.Sscan(statuses[min(len(s.attemptsOf(id)), len(statuses)-1)], &status) // absent means 200
		s.mu.Lock()
		defer s.mu.Unlock()
		s.received = append(s.received, delivery{r.Method + " " + r.RequestURI, string(body), r.Header})
		w.WriteHeader(status)
	}))
	t.Cleanup(server.Close)
	s.url = server.URL
	return s
}

func (s *subscriber) attemptsOf(messageID string) []delivery {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(s.received), func(d delivery) bool {
		return d.header.Get("SlimFaas-Stream-Message-Id") != messageID
	})
}

// streamClient sends requests to one edge, with a fixed set of headers.
type streamClient struct {
	t           *testing.T
	cluster     *cluster.Cluster
	subscribers map[string]*subscriber
	records     harness.Records
	edge        int
	headers     []string // each as "Name: value"
}

func (s streamClient) on(edge int, headers ...string) streamClient {
	s.edge = edge
	s.headers = headers
	return s
}

// send sends a request that is written as "METHOD /target", optionally followed by a space and the body.
func (s streamClient) send(request string) harness.DataResponse {
	method, rest, _ := strings.Cut(request, " ")
	target, body, _ := strings.Cut(rest, " ")
	r, err := http.NewRequestWithContext(s.t.Context(), method, s.cluster.URL(s.edge)+target, strings.NewReader(body))
	if err != nil {
		return harness.DataResponse{Body: err.Error()}
	}
	for _, header := range s.headers {
		name, value, _ := strings.Cut(header, ": ")
		switch name {
		case "Host":
			r.Host = value
		case "Transfer-Encoding":
			r.ContentLength = -1
		default:
			r.Header.Set(name, value)
		}
	}
	response, err := cluster.Client.Do(r)
	if err != nil {
		return harness.DataResponse{Body: err.Error()}
	}
	defer response.Body.Close()
	content, err := io.ReadAll(response.Body)
	if err != nil {
		return harness.DataResponse{Body: err.Error()}
	}
	return harness.DataResponse{Status: response.StatusCode, Header: response.Header, Body: string(content)}
}

// expect checks a response's status, and that its body contains each of texts. It repeats a request that had no effect
// because the machine was busy. Every error of a stream route must be a problem with the fields of SlimFaas for .NET.
func (s streamClient) expect(status int, request string, texts ...string) (got harness.DataResponse) {
	s.t.Helper()
	s.cluster.Eventually(time.Minute, "the queue is available", func() error {
		got = s.send(request)
		if got.Status == http.StatusServiceUnavailable && got.Header.Get("Outcome") == "none" {
			return fmt.Errorf("%v", got)
		}
		return nil
	})
	if status >= http.StatusBadRequest && !strings.Contains(request[:min(len(request), 20)], " /async-") {
		texts = append(texts, `"type":"urn:slimfaas:`, `"Error":"`, `"EarliestMessageId":`)
	}
	if got.Status != status || slices.ContainsFunc(texts, func(t string) bool { return !strings.Contains(got.Body, t) }) {
		s.t.Fatalf("%.150s on edge %d with %q: %d %.600s, want %d with %q",
			request, s.edge, s.headers, got.Status, got.Body, status, texts)
	}
	return got
}

// await repeats a request until it gets the status, with a body that contains each of texts.
func (s streamClient) await(status int, request string, texts ...string) {
	s.t.Helper()
	s.cluster.Eventually(time.Minute, fmt.Sprintf("%s gets %d with %q", request, status, texts), func() error {
		got := s.send(request)
		if got.Status != status || slices.ContainsFunc(texts, func(t string) bool { return !strings.Contains(got.Body, t) }) {
			return fmt.Errorf("%d %s", got.Status, got.Body)
		}
		return nil
	})
}

// publish sends a POST to a target, optionally followed by a space and the body, and returns the message's ID.
func (s streamClient) publish(targetAndBody string) string {
	s.t.Helper()
	got := s.expect(http.StatusAccepted, "POST "+targetAndBody)
	var published streams.Published
	harness.Must(s.t, json.Unmarshal([]byte(got.Body), &published))
	if want := "/data/streams/" + published.Stream + "/messages/" + published.MessageID; got.Header.Get("Location") != want {
		s.t.Errorf("Location is %q, want %q", got.Header.Get("Location"), want)
	}
	return published.MessageID
}

func getStreamJSON[T any](s streamClient, path string) (value T) {
	s.t.Helper()
	harness.Must(s.t, json.Unmarshal([]byte(s.expect(http.StatusOK, "GET /data/streams"+path).Body), &value))
	return value
}

func (s streamClient) awaitSubscription(stream, function string, isWanted func(streams.Subscription) bool) {
	s.t.Helper()
	s.cluster.Eventually(time.Minute, "the subscription of "+function+" to "+stream, func() error {
		got := s.send("GET /data/streams/" + stream + "/functions/" + function)
		var sub streams.Subscription
		if got.Status != http.StatusOK || json.Unmarshal([]byte(got.Body), &sub) != nil || !isWanted(sub) {
			return fmt.Errorf("%d %s", got.Status, got.Body)
		}
		return nil
	})
}

// awaitAcknowledged waits until a function is done with a message and all before it.
func (s streamClient) awaitAcknowledged(stream, function, messageID string) {
	s.t.Helper()
	_, number, ok := streams.ParseMessageID(messageID)
	s.awaitSubscription(stream, function, func(sub streams.Subscription) bool {
		return ok && sub.AcknowledgedThrough >= number
	})
}

// awaitAttempts waits until a function has had at least count attempts of a message, and returns them.
func (s streamClient) awaitAttempts(function, messageID string, count int) (attempts []delivery) {
	s.t.Helper()
	s.cluster.Eventually(time.Minute, function+" receives "+messageID, func() error {
		attempts = s.subscribers[function].attemptsOf(messageID)
		if len(attempts) < count {
			return fmt.Errorf("%d of %d attempts", len(attempts), count)
		}
		return nil
	})
	return attempts
}
