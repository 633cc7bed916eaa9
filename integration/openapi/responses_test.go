package openapi

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"syscall"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

const unknownID = "00000000-0000-7000-8000-000000000001"

// TestResponsesMatchDocument calls every operation on a real stack, and provokes typical errors.
func TestResponsesMatchDocument(t *testing.T) {
	doc := loadStrictDocument(t)
	s := &stack{t: t, cluster: startCluster(t), validator: newValidator(doc), succeeded: map[*openapi3.Operation]bool{}}
	s.exerciseFunctionsAndEvents()
	s.exerciseAsyncCalls()
	s.exerciseDeadLetters()
	s.exerciseJobs()
	s.exerciseSchedules()
	s.exerciseValues()
	s.exerciseFiles()
	s.exerciseStreams()
	s.exerciseWorkers()
	s.exerciseStatus()
	s.exerciseInspection()
	s.exerciseDashboardStream()
	s.exerciseNamespaces()
	s.exerciseControl()
	s.exerciseWithoutScaler()
	s.exerciseHosts()
	for template, item := range doc.Paths.Map() {
		for method, operation := range item.Operations() {
			if !s.succeeded[operation] {
				t.Errorf("%s %s was not exercised: add a successful request to this test", method, template)
			}
		}
	}
}

// exerciseHosts replaces the cluster, because a function can vanish from it only by a restart.
func (s *stack) exerciseHosts() {
	state := s.t.TempDir()
	start := func(name, awaitedState string) {
		s.cluster = cluster.Start(s.t, cluster.Options{
			Queues: 1,
			Ports:  20,
			State:  state,
			Functions: fmt.Sprintf(
				"  %s: {command: [sleep, '600'], annotations: {SlimFaas/Function: 'true', SlimFaas/Host: %[1]s.test}}\n", name),
		})
		harness.HostClient{T: s.t, Cluster: s.cluster}.Await(200, "GET /hosts", awaitedState)
	}
	start("wiki", "Claimed")
	s.expect(409, "DELETE /hosts/wiki.test")
	s.cluster.Stop(syscall.SIGTERM)
	start("blog", "Vanished")
	s.expect(200, "DELETE /names/wiki")
	s.expect(200, "GET /hosts")
	s.expect(200, "DELETE /hosts/wiki.test")
	s.expect(404, "DELETE /hosts/wiki.test")
}

func (s *stack) exerciseFunctionsAndEvents() {
	s.expectForAllMethods(200, "/function/shop/hello/you")
	s.expect(404, "GET /function/unknown/hello/you")
	s.expect(401, "GET /function/spare/hello/you", "Sec-Fetch-Site: cross-site") // makes the caller external
	s.expect(200, "GET /function/failing/hello/you")                             // a cold start
	s.expectForAllMethods(204, "/wake-function/shop")
	s.expectForAllMethods(204, "/wake-functions")
	s.expect(204, "POST /wake-function/shop?wait=30s")
	s.expect(400, "POST /wake-function/shop?wait=soon")
	s.expect(404, "POST /wake-function/unknown")

	s.expectForAllMethods(204, "/publish-event/news/hello/you")
	s.expectText(`"Status":204`, "POST /publish-event/news/events text", "Prefer: return=representation")
	s.expect(404, "POST /publish-event/unknown/events")
}

// submit submits an async call and returns its ID.
func (s *stack) submit(target string, headers ...string) string {
	s.t.Helper()
	return s.expect(202, "POST /async-function/"+target+" text", headers...).header.Get("SlimFaas-Element-Id")
}

func (s *stack) exerciseAsyncCalls() {
	s.expectForAllMethods(202, "/async-function/shop/hello/you")
	s.expect(400, "POST /async-function/shop/hello/you", "SlimFaas-Delay: soon")
	s.expect(404, "POST /async-function/unknown/hello/you")
	withoutResult := s.submit("shop/hello/you", "Idempotency-Key: one")
	s.expect(422, "POST /async-function/shop/hello/other", "Idempotency-Key: one")
	s.expectText(`"Succeeded"`, "GET /async-calls/"+withoutResult+"?wait=30s")
	s.expect(404, "GET /async-calls/"+withoutResult+"/result")
	s.expect(409, "DELETE /async-calls/"+withoutResult)
	s.expect(404, "GET /async-calls/"+unknownID)

	withResult := s.submit("shop/hello/you", "SlimFaas-Keep-Result: 1h")
	s.expect(200, "GET /async-calls/"+withResult+"/result")
	s.expectText(`"Attempts":[{`, "GET /async-calls/"+withResult+"/details")
	s.expect(404, "GET /async-calls/"+unknownID+"/details")

	awaitingCallback := s.submit("shop/status/202")
	s.expectText(`"Running"`, "GET /async-calls/"+awaitingCallback)
	s.expect(200, "POST /async-function-callback/shop/"+awaitingCallback+"/success")
	s.expect(400, "POST /async-function-callback/shop/invalid/success")

	delayed := s.submit("shop/hello/you", "SlimFaas-Delay: 1h", "SlimFaas-Max-Age: 2h")
	s.expect(409, "GET /async-calls/"+delayed+"/result")
	s.expect(200, "GET /async-calls/"+delayed+"/details")
	s.expectText(delayed, "GET /async-calls?function=shop&state=Waiting&limit=10")
	s.expect(400, "GET /async-calls?state=Lost")
	s.expect(204, "DELETE /async-calls/"+delayed)
	s.expectText(`"Cancelled"`, "GET /async-calls/"+delayed)
	s.expect(200, "DELETE /async-calls?function=shop&state=Waiting")
	s.expectText(delayed, "GET /async-calls?state=Finished")
	s.expectText(delayed, "GET /async-calls?shortId="+delayed[len(delayed)-8:])
	s.expect(400, "DELETE /async-calls")
}

func (s *stack) exerciseDeadLetters() {
	id := s.submit("failing/status/500")
	s.expectText(id, "GET /dead-letters/failing?limit=10")
	s.expectText(`"failing"`, "GET /dead-letters")
	s.expect(400, "GET /dead-letters/failing?limit=0")
	s.expect(409, "POST /async-calls/retry?id="+id)
	s.expect(200, "POST /async-calls/retry?function=failing")
	s.expect(200, "POST /dead-letters/failing/redrive?id="+id)
	s.expect(200, "DELETE /dead-letters/failing")
	s.submit("failing/status/500") // leaves a health issue for the overview
}

// parseID returns the Id field of a response.
func (s *stack) parseID(r reply) string {
	s.t.Helper()
	var created struct{ ID string }
	if err := json.Unmarshal([]byte(r.body), &created); err != nil {
		s.t.Fatal(err)
	}
	return created.ID
}

func (s *stack) exerciseJobs() {
	finished := s.parseID(s.expect(202, `POST /job/report {"Args":["42"]}`))
	s.expectText(`"Succeeded"`, "GET /job/report/"+finished+"?wait=30s")
	s.expectText("done", "GET /job/report/"+finished+"/logs?tail=10")
	s.expect(415, "POST /job/report text")
	s.expect(400, `POST /job/report {"BackoffLimit":-1}`)
	s.expect(404, "GET /job/report/"+unknownID)

	running := s.parseID(s.expect(202, "POST /job/endless {}"))
	s.expectText(`"Running"`, "GET /job/endless/"+running)
	queued := s.parseID(s.expect(202, "POST /job/endless {}"))
	s.expectText(`"Queued"`, "GET /job/endless/"+queued)
	s.expectText(queued, "GET /job/endless")
	s.expectText(queued, "GET /explain/job/endless")
	s.expect(200, "GET /explain/job/report")
	s.expectText(running, "GET /jobs/status")
	s.expect(200, "POST /job/endless/"+queued+"/cancel")
	s.expect(409, "POST /job/endless/"+queued+"/cancel")
	s.expect(200, "DELETE /job/endless/"+queued)
	s.expect(200, "DELETE /job/endless/"+running)
}

func (s *stack) exerciseSchedules() {
	const distantStart = `"Schedule":"0 0 1 1 *","Since":"2100-01-01T00:00:00Z"`
	id := s.parseID(s.expect(201, "POST /job-schedules/report {"+distantStart+`,"TimeZone":"Europe/Paris",
		"ConcurrencyPolicy":"Forbid","StartingDeadlineSeconds":60,"BackoffLimit":1,"DependsOn":["shop"],
		"Environments":[{"Name":"PLACE","Value":"there"}]}`))
	s.expect(201, "POST /job-schedules/report [{"+distantStart+"}]", "Idempotency-Key: yearly")
	s.expect(400, "POST /job-schedules/report {"+distantStart+`,"TimeZone":"Mars/Olympus"}`)
	s.expectText(id, "GET /job-schedules/report")
	s.expectText(id, "GET /status-jobs")
	s.expect(204, "DELETE /job-schedules/report/"+id)
	s.expect(404, "DELETE /job-schedules/report/"+id)
}

func (s *stack) exerciseValues() {
	s.expect(200, "POST /data/sets/a?ttl=3600000 text")
	s.expect(412, "POST /data/sets/a text", "If-None-Match: *")
	s.expect(400, "POST /data/sets/a!b")
	s.expect(200, "POST /data/sets/n/incrby?by=5&ttl=3600000&ttlMode=create")
	s.expect(200, "POST /data/sets/n/incr?by=5") // has a Warning header
	s.expect(400, "POST /data/sets/n/incrby")
	s.expect(409, "POST /data/sets/a/incr")
	s.expectText(`"EndsAt"`, "GET /data")
	for _, table := range []string{"/data/sets", "/data/hashsets"} {
		s.expect(200, "POST "+table+" text")
		etag := s.expect(200, "POST "+table+"?id=b text").header.Get("ETag")
		s.expect(200, "GET "+table+"/b")
		s.expect(304, "GET "+table+"/b?wait=10ms", "If-None-Match: "+etag)
		s.expectText(`"b"`, "GET "+table)
		s.expect(200, "GET "+table+"?limit=1&details=true")
		s.expect(400, "GET "+table+"?limit=0")
		s.expect(204, "DELETE "+table+"/b", "If-Match: "+etag)
		s.expect(404, "GET "+table+"/b")
		s.expect(204, "DELETE "+table+"/b")
	}
}

func (s *stack) exerciseFiles() {
	s.expect(200, "POST /data/files?ttl=3600000 text")
	s.expect(200, "PUT /data/files/f text", "Content-Disposition: attachment; filename=f.txt")
	s.expect(200, "GET /data/files/f")
	s.expect(200, "HEAD /data/files/f")
	s.expect(206, "GET /data/files/f", "Range: bytes=1-")
	s.expect(416, "GET /data/files/f", "Range: bytes=100-")
	s.expectText("f.txt", "GET /data/files?prefix=f&details=true")
	s.expect(204, "DELETE /data/files/f")
	s.expect(404, "HEAD /data/files/f")
}

func (s *stack) exerciseWorkers() {
	s.expect(101, "GET /ws", "Connection: Upgrade", "Upgrade: websocket", "Sec-WebSocket-Version: 13",
		"Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==")
	s.expect(400, "GET /ws")
	worker := harness.WorkerCluster{T: s.t, Cluster: s.cluster}.RegisterRaw("billing")
	defer worker.Close()
	s.expectText(`"Workers":1`, "GET /workers")
	s.expect(409, "DELETE /workers/billing")
	s.expect(404, "DELETE /workers/unknown")
	s.expect(200, "DELETE /workers/bill*")
}

func (s *stack) exerciseNamespaces() {
	s.expect(200, "POST /data/sets/seeded?namespace=old")
	s.expectText(`"Name":"old"`, "GET /namespaces")
	s.expect(200, "DELETE /namespaces/old")
	s.expect(404, "DELETE /namespaces/old")
}

func (s *stack) exerciseStatus() {
	for _, target := range []string{"/", "/status-functions", "/status-function/shop", "/health", "/ready", "/metrics"} {
		s.expectForAllMethods(200, target)
	}
	s.expect(404, "GET /status-function/unknown")
	s.expect(200, "GET /status-functions-stream")
	s.expect(200, "GET /status-functions-stream", "Sec-Fetch-Site: cross-site")
	s.expectText(`"dead-letters"`, "GET /?troubles=true")
	s.expectText(`"Checks":[{`, "GET /?troubles=true&checks=true")
}

func (s *stack) exerciseInspection() {
	for _, target := range []string{
		"/cluster", "/explain/shop", "/explain/spare", "/logs/shop?tail=10", "/debug/store", "/front/style.css",
	} {
		s.expectForAllMethods(200, target)
	}
	s.expectText(`"Signals":[{`, "GET /explain/shop")
	s.expect(404, "GET /explain/unknown")
	s.expect(404, "GET /cluster", "Sec-Fetch-Site: cross-site")
	s.expect(200, "GET /logs/shop?since=1h&timestamps=true")
	s.expect(400, "GET /logs/shop?tail=many")
	s.expectText(`"Event":"news"`, "GET /activity/shop")
	for _, suffix := range []string{"", "/shop"} {
		s.expect(200, "GET /history"+suffix+"?range=hour&step=60")
		s.expectText(`"Name":"shop"`, "GET /savings"+suffix)
	}
	s.expect(400, "GET /history?range=year")
	s.expect(404, "GET /savings/unknown")
	s.expect(200, `POST /debug/promql/eval {"Query":"sum(orders)","Deployment":"shop","Source":"orders"}`)
	s.expect(400, `POST /debug/promql/eval {"Query":""}`)
	s.expect(200, "GET /live?once=true")
}

// exerciseDashboardStream validates the dashboard's stream until it reports that a function was paused.
func (s *stack) exerciseDashboardStream() {
	ctx, cancel := context.WithTimeout(s.t.Context(), timeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, s.cluster.URL(0)+"/live", nil)
	harness.Must(s.t, err)
	response, err := cluster.Client.Do(request)
	harness.Must(s.t, err)
	defer response.Body.Close()
	documented := s.validator.doc.Paths.Value("/live").Get.Responses.Status(200).Value.Content.Get("text/event-stream")
	events := bufio.NewReader(response.Body)
	data, err := s.validator.validateEvent(documented, events)
	harness.Must(s.t, err)
	s.expectOneOf("PUT /pause/spare", 202, 204)
	for !strings.Contains(string(data), `"Paused":true`) {
		data, err = s.validator.validateEvent(documented, events)
		harness.Must(s.t, err)
	}
}

// exerciseControl expects the function "spare" to be paused.
func (s *stack) exerciseControl() {
	s.expectText(`"Pause":{`, "GET /explain/spare")
	s.expect(503, "GET /function/spare/hello/you")
	s.expect(202, "POST /function/spare/hello/you text", "Prefer: respond-async")
	s.expect(503, "POST /wake-function/spare")
	s.expect(409, "POST /restart/spare")
	s.expect(409, `PUT /scale/spare {"Replicas":1}`)
	s.expect(204, `PUT /keep-awake {"TimeoutSeconds":600}`)
	s.expectText(`"Skipped":[{`, "GET /keep-awake")
	s.expect(400, `PUT /keep-awake {"TimeoutSeconds":0}`)
	s.expect(204, "DELETE /keep-awake")
	s.expectOneOf("DELETE /pause/spare", 202, 204)
	s.expect(200, `PUT /scale/failing {"Replicas":1,"ForSeconds":600}`)
	s.expectText(`"Override":{`, "GET /explain/failing")
	s.expect(400, "PUT /scale/failing {}")
	s.expect(200, "POST /restart/failing")
}

func (s *stack) exerciseWithoutScaler() {
	s.cluster.Kill("scaler-0")
	if got := s.expect(503, "GET /explain/shop"); !strings.Contains(got.body, `"Known"`) {
		s.t.Errorf("the problem lacks the edge's view of the function: %s", got.body)
	}
	s.expectText(`"Seq"`, `PUT /scale/shop {"Replicas":1}`)
}
