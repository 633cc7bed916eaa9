package surface

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
)

// functions of the stack: each is in another state. The demo function does what its path says.
const functions = `  steady:
    command: [PROGRAM]
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/ReplicasMin: "1"
      SlimFaas/SubscribeEvents: news
      SlimFaas/Scale: >-
        {"ReplicaMax":2,"ScrapeIntervalMilliseconds":1000,
        "Sources":[{"Name":"shop","Url":"SOURCE"},{"Name":"broken","Url":"SOURCE/broken"}],
        "Target":{"Concurrency":4},"Triggers":[
        {"MetricName":"orders","MetricType":"Value","Query":"sum(orders)","Source":"shop","Threshold":9},
        {"MetricName":"none","MetricType":"Value","Query":"sum(none)","Source":"broken","Threshold":9}]}
  failing:
    command: [PROGRAM]
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/ReplicasMin: "1"
      SlimFaas/Configuration: '{"DefaultAsync":{"TimeoutRetries":[],"HttpStatusRetries":[]}}'
  patient:
    command: [PROGRAM]
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/ReplicasMin: "1"
      SlimFaas/Configuration: '{"DefaultAsync":{"TimeoutRetries":[3600],"HttpStatusRetries":[500]}}'
  asleep:
    command: [PROGRAM]
    annotations:
      SlimFaas/Function: "true"
  lazy:
    command: [PROGRAM]
    annotations:
      SlimFaas/Function: "true"
  silent:
    command: [sleep, "60"]
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/ReplicasMin: "1"
`

const jobs = `jobs:
  report:
    command: [env]
    annotations:
      SlimFaas/Job: "true"
      SlimFaas/DefaultVisibility: Public
      SlimFaas/DependsOn: steady
`

// stack is a running SlimFaas that is asked for all that it answers.
type stack struct {
	t      *testing.T
	c      *cluster.Cluster
	facts  Facts
	types  Types
	routes []*pattern
}

// pattern is a route as the edge lists it.
type pattern struct {
	path    string
	matches *regexp.Regexp
	names   int // segments that are not the route's own
}

// profiles are on the admin ports of programs that are told so.
var profiles = []string{"EDGE_PROFILE=true", "QUEUE_PROFILE=true", "SCALER_PROFILE=true"}

func startStack(t *testing.T, facts Facts) *stack {
	t.Helper()
	demo, err := filepath.Abs(filepath.Join(cluster.Bin(), "demo-function"))
	if err != nil {
		t.Fatal(err)
	}
	s := &stack{t: t, facts: facts, types: TypesOf(facts)}
	for fact := range facts {
		name, _, _ := strings.Cut(fact, " | ")
		parts := strings.Fields(name)
		if parts[0] != "route" || parts[1] == "*" {
			continue
		}
		text := strings.NewReplacer(`\{\}`, `[^/]+`, "/…", `(/.*)?`).Replace(regexp.QuoteMeta(parts[2]))
		names := strings.Count(parts[2], "{}") + 2*strings.Count(parts[2], "…")
		s.routes = append(s.routes, &pattern{path: parts[2], matches: regexp.MustCompile("^" + text + "$"), names: names})
	}
	shop := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/broken" {
			w.WriteHeader(http.StatusInternalServerError)
		}
		fmt.Fprintln(w, "orders 1")
	}))
	t.Cleanup(shop.Close)
	s.c = cluster.Start(t, cluster.Options{
		Functions: strings.NewReplacer("PROGRAM", demo, "SOURCE", shop.URL).Replace(functions), Extra: jobs,
		Queues: 1, Ports: 20, NoRestart: true,
		Env: profiles,
	})
	return s
}

// route is what a request is for, as the list calls it.
func (s *stack) route(method, path string) string {
	path, _, _ = strings.Cut(path, "?")
	var best *pattern
	for _, p := range s.routes {
		if p.matches.MatchString(path) && (best == nil || p.names < best.names) {
			best = p
		}
	}
	if best == nil {
		return method + " elsewhere"
	}
	// What stands behind these is the edge's own, and no path of a function.
	if own, ok := strings.CutSuffix(best.path, "/…"); ok && (own == "/debug" || own == "/dead-letters/{}") {
		segments := strings.Split(path, "/")
		return method + " " + strings.Join(append([]string{own}, segments[strings.Count(own, "/")+1:]...), "/")
	}
	return method + " " + best.path
}

// ask sends a request, and adds what the answer shows: its status, its headers, and the type of a problem. JSON has to be
// as it is listed.
func (s *stack) ask(method, path string, header http.Header, body string) (status int, answer []byte) {
	s.t.Helper()
	status, got, answer, err := s.c.Send(0, method, path, header, []byte(body))
	if err != nil {
		s.t.Fatalf("%s %s: %v", method, path, err)
	}
	route := s.route(method, path)
	s.facts.Add("answer %s %d", route, status)
	for name := range got {
		if !slices.Contains([]string{"Date", "Content-Length", "Connection"}, name) && !strings.HasPrefix(name, "X-Demo-") {
			s.facts.Add("answer %s %d header %s", route, status, strings.ToLower(name))
		}
	}
	kind, _, _ := strings.Cut(got.Get("Content-Type"), ";")
	var value any
	if !strings.HasSuffix(kind, "json") || strings.Contains(path, "/echo") {
		return status, answer
	}
	if err := json.Unmarshal(answer, &value); err != nil {
		s.t.Errorf("%s %s answers %d with what is no JSON: %v\n%s", method, path, status, err, answer)
		return status, answer
	}
	if kind == "application/problem+json" {
		problem, _ := value.(map[string]any)
		s.facts.Add("problem %s %d", problem["type"], status)
		for member := range problem {
			s.facts.Add("problem member %s", member)
		}
		return status, answer
	}
	if _, text := value.(string); text { // which has no members
		s.facts.Add("answer %s %d is a JSON string", route, status)
	} else if status < 300 && !strings.HasSuffix(path, "/result") { // which is the function's
		s.check(route, "", value)
	}
	return status, answer
}

func (s *stack) check(what, path string, value any) {
	s.t.Helper()
	for _, wrong := range s.types.Check(what, path, value) {
		s.t.Error(wrong)
	}
}

// until asks again and again until the answer has a text, and notes the last answer.
func (s *stack) until(path, text string) {
	s.t.Helper()
	s.c.Eventually(20*time.Second, "GET "+path+" has "+text, func() error {
		_, answer, err := s.c.Get(0, path)
		if err == nil && !strings.Contains(string(answer), text) {
			err = fmt.Errorf("%s", answer)
		}
		return err
	})
	s.ask(http.MethodGet, path, nil, "")
}

// id of what was accepted.
func (s *stack) id(status int, answer []byte) string {
	s.t.Helper()
	var accepted struct{ Id string }
	if err := json.Unmarshal(answer, &accepted); err != nil || accepted.Id == "" {
		s.t.Fatalf("%d %s has no Id", status, answer)
	}
	return accepted.Id
}

// marked requests are those whose headers are looked at where they arrive.
var marked = http.Header{"X-Marked": {"yes"}}

var asJSON = http.Header{"Content-Type": {"application/json"}}

// async puts a call into the queue.
func (s *stack) async(path string, header http.Header) (id string) {
	s.t.Helper()
	status, got, answer, err := s.c.Send(0, http.MethodPost, "/async-function/"+path, header, []byte("text"))
	if err != nil || status != http.StatusAccepted {
		s.t.Fatalf("POST /async-function/%s: %d %s %v", path, status, answer, err)
	}
	return got.Get("SlimFaas-Element-Id")
}

// explore asks for everything.
func (s *stack) explore() {
	kept := s.async("steady/echo", http.Header{"Slimfaas-Keep-Result": {"1h"}})
	s.async("failing/status/500", nil)
	waiting := s.async("patient/status/500", nil)
	delayed := s.async("steady/slow", http.Header{"Slimfaas-Delay": {"1h"}})
	run := s.id(s.ask(http.MethodPost, "/job/report", asJSON, `{}`))
	s.ask(http.MethodPost, "/job-schedules/report", asJSON, `{"Schedule":"0 0 1 1 *","TimeZone":"Europe/Paris"}`)

	s.ask(http.MethodPost, "/async-function/steady/events", marked, "text")
	for _, path := range []string{
		"/", "/health", "/ready", "/metrics", "/cluster", "/debug/store", "/nowhere", "/data/streams/x",
		"/logs/steady", "/logs/nobody",
		"/status-functions", "/status-function/steady", "/status-function/nobody", "/function/nobody/x", "/function/steady/echo",
		"/explain/steady", "/explain/asleep", "/explain/nobody", "/explain/job/report",
		"/async-calls/" + delayed, "/async-calls/00000000-0000-0000-0000-000000000000",
		"/jobs/status", "/status-jobs", "/job-schedules/report", "/job/report",
	} {
		s.ask(http.MethodGet, path, nil, "")
	}
	s.ask(http.MethodGet, "/function/asleep/hello/you", nil, "")
	s.ask(http.MethodPost, "/wake-function/steady", nil, "")
	s.ask(http.MethodPost, "/cluster", nil, "")
	s.ask(http.MethodPost, "/job/report", nil, `{}`)
	s.ask(http.MethodPut, "/scale/patient", nil, `{"Replicas":1,"ForSeconds":60}`)
	s.ask(http.MethodPut, "/scale/patient", nil, `{}`)
	s.ask(http.MethodGet, "/keep-awake", nil, "")
	s.ask(http.MethodDelete, "/keep-awake", nil, "")
	s.ask(http.MethodDelete, "/pause/patient", nil, "")
	s.ask(http.MethodPost, "/publish-event/news/events", marked, "text")
	s.ask(http.MethodPost, "/publish-event/news/events", http.Header{"Prefer": {"return=representation"}}, "text")
	s.ask(http.MethodPost, "/function/lazy/hello/you", http.Header{"Prefer": {"respond-async"}}, "text")
	s.ask(http.MethodPost, "/async-function/steady/x", http.Header{"Idempotency-Key": {"one"}}, "text")
	s.ask(http.MethodPost, "/async-function/steady/x", http.Header{"Idempotency-Key": {"one"}}, "another text")
	for _, name := range []string{"Slimfaas-Delay", "Slimfaas-Max-Age", "Slimfaas-Keep-Result"} {
		wrong := http.Header{name: {"wrong"}}
		if status, _, _ := s.c.Do(0, http.MethodPost, "/async-function/steady/x", wrong, nil); status == http.StatusBadRequest {
			s.facts.Add("header %s is read", strings.ToLower(name))
		}
	}

	s.until("/async-calls/"+kept, `"State":"Succeeded"`)
	s.ask(http.MethodGet, "/async-calls/"+kept+"/result", nil, "")
	s.until("/async-calls/"+kept+"/details", `"Attempts":[{`)
	s.until("/async-calls/"+waiting, `"State":"Waiting"`)
	s.until("/dead-letters/failing", `"State":"Dead"`)
	s.until("/dead-letters", `{"Function":"failing","Dead":`)
	s.until("/async-calls?function=patient", `"State":"Waiting"`)
	s.until("/job/report/"+run, `"State":"Succeeded"`)
	s.until("/activity/steady", `"Event":"news"`)
	for _, of := range []string{"", "/steady"} {
		s.until("/history"+of, `"Range":"hour"`)
		s.until("/savings"+of, `"Name":"steady"`)
	}
	s.until("/explain/patient", `"Waiting":1`)
	s.until("/job/report/"+run+"/logs", "SLIMFAAS_JOB_NAME=")
	s.data()
	s.live()
	s.parameters(run, kept)
	s.demo()
	s.printed()
	s.ask(http.MethodPost, "/dead-letters/failing/redrive", nil, "")
	s.ask(http.MethodDelete, "/dead-letters/failing", nil, "")
	s.ask(http.MethodDelete, "/async-calls/"+delayed, nil, "")
	s.ask(http.MethodDelete, "/async-calls?function=patient", nil, "")
}

// data asks for values and files.
func (s *stack) data() {
	for _, ask := range []string{
		"POST /data/sets/a?ttl=600000", "POST /data/sets/n/incr", "POST /data/sets/a/incr", "POST /data/files?id=a",
		"GET /data/sets/a", "GET /data/files/a", "GET /data/sets?limit=1", "GET /data/sets/nothing", "GET /data",
		"GET /data/sets/%20",
	} {
		method, path, _ := strings.Cut(ask, " ")
		s.ask(method, path, nil, "")
	}
	s.ask(http.MethodPost, "/data/sets/a", http.Header{"If-None-Match": {"*"}}, "")
}

// demo adds the paths of the demo function, which pages show and tests of others use.
func (s *stack) demo() {
	for _, ask := range []string{
		"GET /", "GET /health", "GET /hello/you", "GET /fibonacci/5", "GET /slow?ms=1", "GET /status/418",
		"GET /stream?count=1", "GET /events", "GET /events/x", "POST /events", "POST /events/x", "POST /callback-later", "POST /shutdown",
	} {
		method, path, _ := strings.Cut(ask, " ")
		status, _, err := s.c.Do(0, method, "/function/steady"+path, nil, nil)
		if err != nil {
			s.t.Fatal(err)
		}
		s.facts.Add("demo-function %s | %d", ask, status)
	}
}

// printed adds nothing: what commands print with --json has to be as it is listed.
func (s *stack) printed() {
	e := terminal{s.t, s.t.TempDir()}
	secrets := filepath.Join(s.c.State, "secrets")
	if own := filepath.Join(secrets, "queue-0"); os.Getenv("SLIMFAAS_LOCAL_TLS") == "true" {
		secrets = own
	}
	queue := fmt.Sprintf(" --secrets %s --api 127.0.0.1:%d", secrets, s.c.Ports()["queue-0"]["api"])
	for line, listed := range map[string]string{
		"edge ls": "GET / Functions", "edge explain steady": "GET /explain/{}", "edge cluster": "GET /cluster",
		"edge calls": "GET /async-calls", "edge dead-letters list failing": "GET /dead-letters/{}",
		"edge jobs": "GET /jobs/status", "edge scale patient 1": "PUT /scale/{}",
		"edge publish news /events": "POST /publish-event/{}/…", "local status --state " + s.c.State: "local status",
		"queue status" + queue: "queue status", "queue members" + queue: "queue members",
	} {
		words := append(strings.Fields(line), "--json")
		out, complaint, status := e.run(words[0], []string{"SLIMFAAS_URL=" + s.c.URL(0)}, words[1:]...)
		var value any
		if err := json.Unmarshal([]byte(out), &value); err != nil || status != 0 {
			s.t.Errorf("%s --json ends with %d and prints %q: %v\n%s", line, status, out, err, complaint)
			continue
		}
		what, path, _ := strings.Cut(listed, " Functions")
		if what != listed {
			path = "Functions"
		}
		s.check(what, path, value)
	}
}

// admin adds what the admin ports answer.
func (s *stack) admin() {
	for _, program := range []string{"edge", "queue", "scaler"} {
		for _, path := range []string{
			"/health", "/ready", "/metrics",
			"/debug/pprof/", "/debug/pprof/cmdline", "/debug/pprof/symbol", "/debug/pprof/trace?seconds=0.01",
		} {
			res, err := cluster.Client.Get(fmt.Sprintf("http://127.0.0.1:%d%s", s.c.Ports()[program+"-0"]["admin"], path))
			if err != nil {
				s.t.Fatal(err)
			}
			_ = res.Body.Close()
			s.facts.Add("admin port of %s GET %s | %d", program, path, res.StatusCode)
		}
	}
}

// live adds nothing: the first message of the stream has to be as it is listed.
func (s *stack) live() {
	_, answer, err := s.c.Get(0, "/live?once")
	data, found := strings.CutPrefix(string(answer), "event: whole\ndata: ")
	var value any
	if err == nil && found {
		err = json.Unmarshal([]byte(data), &value)
	}
	if err != nil || !found {
		s.t.Fatalf("GET /live?once: %v\n%s", err, answer)
	}
	s.check("GET /live whole", "", value)
	s.facts.Add("parameter GET /live once")
}

// parameters adds those of queries that change the answer: here to a problem, because the value is wrong.
func (s *stack) parameters(run, call string) {
	for _, path := range []string{
		"/async-calls?limit=", "/async-calls?after=", "/async-calls?state=", "/async-calls?state=Dead&function=",
		"/dead-letters/failing?limit=", "/dead-letters/failing?after=", "/async-calls/" + call + "?wait=",
		"/job/report/" + run + "?wait=", "/logs/steady?tail=", "/logs/steady?follow=", "/logs/steady?replica=",
		"/history?range=", "/savings?range=",
	} {
		plain, parameter, _ := strings.Cut(path, "?")
		if before, last, more := strings.Cut(parameter, "&"); more {
			plain, parameter = plain+"?"+before, last
		}
		value := "wrong*"
		if parameter == "function=" {
			value = "failing"
		}
		without, _, err := s.c.Get(0, plain)
		if err != nil {
			s.t.Fatal(err)
		}
		with, _, err := s.c.Get(0, path+value)
		if err != nil {
			s.t.Fatal(err)
		}
		if with != without {
			s.facts.Add("parameter %s %s", s.route(http.MethodGet, plain), strings.TrimSuffix(parameter, "="))
		}
	}
	status, _, _ := s.c.Do(0, http.MethodPost, "/dead-letters/failing/redrive?id=wrong*", nil, nil)
	if status == http.StatusBadRequest {
		s.facts.Add("parameter POST /dead-letters/{}/… id")
	}
}

// received adds the headers that functions get, of each kind of call.
func (s *stack) received() {
	var echo struct{ Headers http.Header }
	_, answer, err := s.c.Get(0, "/function/steady/echo")
	if err == nil {
		err = json.Unmarshal(answer, &echo)
	}
	if err != nil {
		s.t.Fatalf("%s: %v", answer, err)
	}
	got := map[string]http.Header{"call": echo.Headers}
	s.c.Eventually(10*time.Second, "an async call and an event have come", func() error {
		var all struct {
			Events []struct{ Headers http.Header }
		}
		_, answer, err := s.c.Get(0, "/function/steady/events")
		if err == nil {
			err = json.Unmarshal(answer, &all)
		}
		for _, one := range all.Events {
			switch {
			case one.Headers.Get("X-Marked") == "":
			case one.Headers.Get("SlimFaas-Element-Id") != "":
				got["async call"] = one.Headers
			default:
				got["event"] = one.Headers
			}
			one.Headers.Del("X-Marked")
		}
		if err == nil && len(got) < 3 {
			err = fmt.Errorf("%s", answer)
		}
		return err
	})
	for kind, headers := range got {
		for name := range headers {
			s.facts.Add("function gets header %s with %s", strings.ToLower(name), kind)
		}
	}
}

// environment adds the variables that functions and jobs are given.
func (s *stack) environment() {
	own := map[string]bool{} // inherited
	for _, variable := range append(os.Environ(), profiles...) {
		for line := range strings.SplitSeq(variable, "\n") {
			own[line] = true
		}
	}
	add := func(whose, text, end string) {
		for line := range strings.SplitSeq(text, end) {
			name, _, ok := strings.Cut(line, "=")
			if ok && !own[line] && name != "GORACE" && name != "EDGE_PUBLIC_ADDRESS" { // which cluster sets
				s.facts.Add("variable %s %s", whose, name)
			}
		}
	}
	process, err := os.ReadFile(fmt.Sprintf("/proc/%d/environ", s.c.PID(s.c.Names("fn-steady-")[0])))
	if err != nil {
		s.t.Fatal(err)
	}
	add("of functions", string(process), "\x00")
	logs, _ := filepath.Glob(filepath.Join(s.c.State, "logs", "*report*")) // the pattern is right
	if len(logs) == 0 {
		s.t.Fatal("the run of a job has no log")
	}
	text, err := os.ReadFile(logs[0])
	if err != nil {
		s.t.Fatal(err)
	}
	add("of jobs", string(text), "\n")
}

// unseen are metrics that this stack has no series of, so that nobody can tell their type: of several queue nodes, and of
// Kubernetes.
var unseen = regexp.MustCompile(`^queue slimfaas_queue_clock_skew_seconds$|^scaler slimfaas_scaler_orchestrator_`)

// metrics adds the type to each metric that the programs list, as their /metrics tells it.
func (s *stack) metrics() {
	types := map[string]string{}
	missing := func() (names []string) {
		for fact := range s.facts {
			name, _, _ := strings.Cut(fact, " | ")
			if name, ok := strings.CutPrefix(name, "metric "); ok && types[name] == "" && !unseen.MatchString(name) {
				names = append(names, name)
			}
		}
		slices.Sort(names)
		return names
	}
	s.c.Eventually(15*time.Second, "each metric has a series", func() error {
		for _, program := range []string{"edge", "queue", "scaler"} {
			res, err := cluster.Client.Get(fmt.Sprintf("http://127.0.0.1:%d/metrics", s.c.Ports()[program+"-0"]["admin"]))
			if err != nil {
				return err
			}
			text, err := readAll(res)
			if err != nil {
				return err
			}
			for _, is := range metricType.FindAllStringSubmatch(text, -1) {
				types[program+" "+is[1]] = is[2]
			}
		}
		if names := missing(); len(names) > 0 {
			return fmt.Errorf("%q have none: make one in explore, or add them to unseen", names)
		}
		return nil
	})
	s.c.Eventually(10*time.Second, "a query of metrics has a value", func() error {
		status, answer, err := s.c.Do(0, http.MethodPost, "/debug/promql/eval", nil, []byte(query))
		return cmp.Or(err, wanted(status, http.StatusOK, answer))
	})
	s.ask(http.MethodPost, "/debug/promql/eval", nil, query)
	for fact := range maps.Clone(s.facts) {
		name, labels, _ := strings.Cut(fact, " | ")
		if name, ok := strings.CutPrefix(name, "metric "); ok && types[name] != "" {
			delete(s.facts, fact)
			s.facts.Add("metric %s | %s, %s", name, labels, types[name])
		}
	}
}

var metricType = regexp.MustCompile(`(?m)^# TYPE (\S+) (\S+)$`)

const query = `{"query":"sum(orders)","deployment":"steady","source":"shop"}`

func wanted(status, want int, answer []byte) error {
	if status != want {
		return fmt.Errorf("%d %s", status, answer)
	}
	return nil
}

func readAll(res *http.Response) (string, error) {
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	return string(text), err
}
