package openapi

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/getkin/kin-openapi/openapi3"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
)

const timeout = time.Minute

// functionsYAML runs the demo function in several roles. "shop" has a scaling target and a trigger so that its
// explanation has every part.
const functionsYAML = `  shop:
    command: [PROGRAM]
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/ReplicasMin: "1"
      SlimFaas/SubscribeEvents: news
      SlimFaas/SubscribeStream: orders
      SlimFaas/Scale: >-
        {"ReplicaMax":1,"ScrapeIntervalMilliseconds":1000,"Sources":[{"Name":"orders","Url":"METRICS"}],
        "Target":{"Concurrency":4},
        "Triggers":[{"MetricName":"orders","MetricType":"Value","Query":"sum(orders)","Source":"orders","Threshold":9}]}
  failing:
    command: [PROGRAM]
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/Configuration: '{"DefaultAsync":{"TimeoutRetries":[],"HttpStatusRetries":[]}}'
  spare:
    command: [PROGRAM]
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/RequireKey: "true"
`

const jobsYAML = `jobs:
  report:
    command: [echo, done]
    annotations: {SlimFaas/Job: "true"}
  endless:
    command: [sleep, "600"]
    annotations: {SlimFaas/Job: "true"}
`

func startCluster(t *testing.T) *cluster.Cluster {
	t.Helper()
	demo, err := filepath.Abs(filepath.Join(cluster.Bin(), "demo-function"))
	if err != nil {
		t.Fatal(err)
	}
	metrics := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintln(w, "orders 1")
	}))
	t.Cleanup(metrics.Close)
	return cluster.Start(t, cluster.Options{
		Functions: strings.NewReplacer("PROGRAM", demo, "METRICS", metrics.URL).Replace(functionsYAML),
		Extra:     jobsYAML,
		Queues:    1,
		Ports:     20,
		NoRestart: true,
	})
}

// stack sends requests to a running SlimFaas, and validates every exchange against the document.
type stack struct {
	t         *testing.T
	cluster   *cluster.Cluster
	validator *validator
	succeeded map[*openapi3.Operation]bool
}

// reply is a validated response.
type reply struct {
	status int
	header http.Header
	body   string
}

// portNames maps the document's servers to the edge's ports in the test cluster.
var portNames = map[string]string{"http://127.0.0.1:5001": "internal", "http://127.0.0.1:5003": "websocket"}

// send sends a request to the port that the document names for the operation. The request is written as
// "METHOD /target", optionally followed by a space and the body, and each header as "Name: value".
func (s *stack) send(request string, headers ...string) (reply, error) {
	method, rest, _ := strings.Cut(request, " ")
	target, body, _ := strings.Cut(rest, " ")
	ctx, cancel := context.WithTimeout(s.t.Context(), timeout)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, method, s.cluster.URL(0)+target, strings.NewReader(body))
	if err != nil {
		return reply{}, err
	}
	if strings.HasPrefix(body, "{") || strings.HasPrefix(body, "[") {
		r.Header.Set("Content-Type", "application/json")
	} else if body != "" {
		r.Header.Set("Content-Type", "text/plain")
	}
	for _, header := range headers {
		name, value, _ := strings.Cut(header, ": ")
		r.Header.Set(name, value)
	}
	input, err := s.validator.matchOperation(r)
	if err != nil {
		return reply{}, err
	}
	if servers := input.Route.Operation.Servers; servers != nil {
		r.URL.Host = fmt.Sprint("127.0.0.1:", s.cluster.Ports()["edge-0"][portNames[(*servers)[0].URL]])
		r.Host = r.URL.Host
	}
	requestErr := s.validator.validateRequest(input)
	response, err := cluster.Client.Do(r)
	if err != nil {
		return reply{}, err
	}
	defer response.Body.Close()
	responseBody, err := s.validator.validateResponse(input, response)
	got := reply{response.StatusCode, response.Header, string(responseBody)}
	if err != nil || got.status >= http.StatusBadRequest {
		return got, err
	}
	s.succeeded[input.Route.Operation] = true
	return got, requestErr // the document must allow a request that SlimFaas accepts
}

// await repeats a request until the response satisfies isWanted. An exchange that contradicts the document fails
// the test immediately, except for a 503, which any route may return on a busy machine.
func (s *stack) await(request string, headers []string, isWanted func(reply) bool) (got reply) {
	s.t.Helper()
	s.cluster.Eventually(timeout, request, func() (err error) {
		got, err = s.send(request, headers...)
		switch {
		case err != nil && (got.status != http.StatusServiceUnavailable || isWanted(got)):
			s.t.Errorf("%s: %d %s\n%v", request, got.status, got.body, err)
		case !isWanted(got):
			return fmt.Errorf("got %d %s", got.status, got.body)
		}
		return nil
	})
	return got
}

// expect sends a request until the response has the given status.
func (s *stack) expect(status int, request string, headers ...string) reply {
	s.t.Helper()
	return s.await(request, headers, func(r reply) bool { return r.status == status })
}

// expectOneOf sends a request until the response has one of the given statuses.
func (s *stack) expectOneOf(request string, statuses ...int) {
	s.t.Helper()
	s.await(request, nil, func(r reply) bool { return slices.Contains(statuses, r.status) })
}

// expectText sends a request until the response is a 200 whose body contains text.
func (s *stack) expectText(text, request string, headers ...string) {
	s.t.Helper()
	s.await(request, headers, func(r reply) bool { return r.status == http.StatusOK && strings.Contains(r.body, text) })
}

// expectForAllMethods is like expect, once for each method that the document lists for the target's path.
func (s *stack) expectForAllMethods(status int, target string) {
	s.t.Helper()
	input, err := s.validator.matchOperation(httptest.NewRequest(http.MethodGet, target, nil))
	if err != nil {
		s.t.Fatalf("%s: %v", target, err)
	}
	for method := range input.Route.PathItem.Operations() {
		s.expect(status, method+" "+target)
	}
}
