package integration

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gorilla/websocket"

	"github.com/slimfaas/slimfaas/integration/cluster"
	"github.com/slimfaas/slimfaas/integration/dialin"
)

// workerPatience bounds every wait of these tests that judges no time.
const workerPatience = time.Minute

// crew is a stack with three edges, as a test of workers uses it.
type crew struct {
	t *testing.T
	c *cluster.Cluster
}

func (w crew) with(t *testing.T) crew { return crew{t, w.c.With(t)} }

// url is where workers dial in at an edge.
func (w crew) url(edge int) string {
	return fmt.Sprintf("ws://127.0.0.1:%d/ws", w.c.Ports()[fmt.Sprintf("edge-%d", edge)]["websocket"])
}

// at gives a worker these edges in turn.
func (w crew) at(edges ...int) func() string {
	urls, turn := make([]string, len(edges)), -1
	for i, edge := range edges {
		urls[i] = w.url(edge)
	}
	return func() string {
		turn++
		return urls[turn%len(urls)]
	}
}

// dial starts a worker, which the test's end stops.
func (w crew) dial(c dialin.Config) *dialin.Worker {
	c.Pause = cmp.Or(c.Pause, 100*time.Millisecond)
	one := dialin.Start(c)
	w.t.Cleanup(func() {
		one.Stop()
		if len(one.History().Faults) > 0 {
			w.t.Errorf("a real client of %s would break: %q", c.Name, one.History().Faults)
		}
	})
	return one
}

func (w crew) until(one *dialin.Worker, what string, holds func(dialin.History) bool) dialin.History {
	w.t.Helper()
	var h dialin.History
	w.c.Eventually(workerPatience, what, func() error {
		h = one.History()
		if !holds(h) {
			return fmt.Errorf("%+v", h)
		}
		return nil
	})
	return h
}

// start starts a worker, and waits until every edge has a ready worker of its function.
func (w crew) start(c dialin.Config) *dialin.Worker {
	w.t.Helper()
	one := w.dial(c)
	if h := w.answered(one); h.Refusal != "" {
		w.t.Fatalf("%s was refused: %s", c.Name, h.Refusal)
	}
	w.ready(c.Name, func(n int) bool { return n > 0 })
	return one
}

func (w crew) answered(one *dialin.Worker) dialin.History {
	w.t.Helper()
	return w.until(one, "the registration is answered", func(h dialin.History) bool {
		return h.Connected || h.Refusal != ""
	})
}

func (w crew) refused(c dialin.Config, want string) {
	w.t.Helper()
	if h := w.answered(w.dial(c)); !strings.Contains(h.Refusal, want) {
		w.t.Errorf("the worker %q has %+v, want a refusal with %q", c.Name, h, want)
	}
}

// ready waits until every edge counts as many ready workers as wanted.
func (w crew) ready(function string, wanted func(int) bool) {
	w.t.Helper()
	for edge := range w.c.Names("edge-") {
		w.c.Eventually(workerPatience, "the workers of "+function+" are listed", func() error {
			var s struct {
				NumberReady int
				PodType     string
			}
			_, body, err := w.c.Get(edge, "/status-function/"+function)
			if err != nil || json.Unmarshal(body, &s) != nil || s.PodType != "WebSocket" || !wanted(s.NumberReady) {
				return fmt.Errorf("edge %d: %s %w", edge, body, err)
			}
			return nil
		})
	}
}

func moved(h dialin.History) bool { return h.Connected && h.Registered == 2 }

func just(want int) func(int) bool { return func(n int) bool { return n == want } }

func (w crew) want(edge int, method, path string, body []byte, status int) (http.Header, string) {
	w.t.Helper()
	got, header, answer, err := w.c.Send(edge, method, path, nil, body)
	if err != nil || got != status {
		w.t.Fatalf("%s %s at edge %d: %d %.400s %v, want %d", method, path, edge, got, answer, err, status)
	}
	return header, string(answer)
}

func (w crew) enqueue(edge int, path string, body []byte) (id string) {
	w.t.Helper()
	header, _ := w.want(edge, http.MethodPost, "/async-function/"+path, body, http.StatusAccepted)
	return header.Get("SlimFaas-Element-Id")
}

func (w crew) reaches(id, state string) (s lifeStatus) {
	w.t.Helper()
	w.c.Eventually(workerPatience, "the call is "+state, func() error {
		_, body, err := w.c.Get(0, "/async-calls/"+id)
		if err != nil || json.Unmarshal(body, &s) != nil || s.State != state {
			return fmt.Errorf("%s %w", body, err)
		}
		return nil
	})
	return s
}

func next[T any](t *testing.T, from <-chan T) (v T) {
	t.Helper()
	select {
	case v = <-from:
	case <-time.After(workerPatience):
		t.Fatal("the worker got nothing")
	}
	return v
}

// inner is a registration's configuration with this value of SlimFaas/Configuration, and more members.
func inner(configuration string, more ...string) string {
	return "{" + strings.Join(append(more, fmt.Sprintf(`"configuration":%q`, configuration)), ",") + "}"
}

func echoing(x *dialin.Exchange) { _, _ = io.Copy(x, x) }

// TestWorkers has what workers, their callers and strangers meet at three edges, which speak TLS to each other.
func TestWorkers(t *testing.T) {
	keys := filepath.Join(t.TempDir(), "keys")
	must(t, os.WriteFile(keys, []byte("partner "+keyOfThePartner+"\nci "+keyOfTheCI+"\n"), 0o600))
	w := crew{t, cluster.Start(t, cluster.Options{
		Queues: 1, Edges: 3, Functions: newRecords(t).yaml(fn{name: "deployed"}),
		Env: []string{
			"SLIMFAAS_LOCAL_TLS=true", "EDGE_INTERNAL_CIDRS=127.0.0.1", "EDGE_ACCESS_LOG=true",
			"EDGE_API_KEYS_FILE=" + keys, "EDGE_WORKERS=partner=billing,partner=reports-*",
		},
		Extra: fmt.Sprintf(`jobs:
  batch:
    command: [%q]
    annotations: {SlimFaas/Job: "true"}
    environment: {SLIMFAAS_FUNCTION_NAME: fibonacci-batch-ws, SLIMFAAS_SUBSCRIBE_EVENTS: "Public:fibo-public"}
`, filepath.Join(cluster.Bin(), "demo-function")),
	})}
	for name, run := range map[string]func(crew){
		"sync calls": workerSyncCalls, "async calls and events": workerAsyncCalls, "callbacks": workerCallbacks,
		"large bodies": workerLargeBodies, "broken answers": workerBrokenAnswers, "absence": workerAbsence,
		"a job": workerAsAJob, "limits": workerLimits, "blocked": workerBlocked, "cut off": workerCutOff,
		"refusals": workerRefusals, "bad messages": workerBadMessages, "no registration": workerSaysNothing,
		"too large": workerTooLarge, "from outside": func(w crew) { workerFromOutside(w, keys) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(w.with(t))
		})
	}
}

func workerSyncCalls(w crew) {
	one := w.start(dialin.Config{URL: w.at(0), Name: "Mirror", Sync: func(x *dialin.Exchange) {
		body, _ := io.ReadAll(x)
		x.Start(201, `{"x-seen":["a","b"],"Content-Type":"text/plain","SlimFaas-Outcome":["gone"]}`)
		_, _ = fmt.Fprintf(x, "%s %s %s %q %q %s",
			x.Method, x.Path, x.Query, x.Headers["Content-Length"], x.Headers["Host"], body)
	}})
	for edge := range 3 {
		host := strings.TrimPrefix(w.c.URL(edge), "http://")
		header, got := w.want(edge, http.MethodGet, "/function/MIRROR/api/do?a=b", nil, 201)
		if want := fmt.Sprintf(`GET api/do ?a=b [] [%q] `, host); got != want ||
			!slices.Equal(header["X-Seen"], []string{"a", "b"}) || header.Get("Content-Type") != "text/plain" {
			w.t.Errorf("edge %d: %q with %v, want %q", edge, got, header, want)
		}
		_, got = w.want(edge, http.MethodPost, "/function/mirror", []byte("cat"), 201)
		if got != fmt.Sprintf(`POST   ["3"] [%q] cat`, host) {
			w.t.Errorf("edge %d: %q", edge, got)
		}
		w.want(edge, http.MethodHead, "/function/mirror/", nil, 201)
		// A caller cannot make a sync call look like an async call.
		forged := http.Header{"SlimFaas-Element-Id": {"x"}, "Slimfaas-Event": {"x"}}
		if status, body, err := w.c.Do(edge, http.MethodGet, "/function/mirror/", forged, nil); status != 201 {
			w.t.Errorf("with forged marks: %d %s %v", status, body, err)
		}
	}
	must(w.t, one.Send(websocket.TextMessage, []byte(`{"type":5,"correlationId":"p","payload":null}`)))
	w.until(one, "the ping is answered", func(h dialin.History) bool { return h.Pongs == 1 })
	w.want(1, http.MethodPost, "/wake-function/mirror", nil, http.StatusNoContent)
	if _, got := w.want(1, http.MethodGet, "/explain/mirror", nil, 200); !strings.Contains(got, "which dial in") {
		w.t.Errorf("explain: %s", got)
	}
	if out, err := edgeCommand(w.t, w.c.URL(2), "", "ls"); err != nil || !strings.Contains(out, "mirror") {
		w.t.Errorf("ls: %s %v", out, err)
	}
	// The entry port of the laptop takes workers, too.
	w.start(dialin.Config{URL: func() string { return "ws" + w.c.URL(1)[len("http"):] + "/ws" }, Name: "entry"})
	w.want(0, http.MethodGet, "/function/entry/", nil, 500)
}

func workerAsyncCalls(w crew) {
	calls, events := make(chan dialin.Call, 10), make(chan dialin.Call, 10)
	for edge := range 2 {
		w.start(dialin.Config{
			URL: w.at(edge), Name: "later", Event: func(c dialin.Call) { events <- c },
			Configuration: inner(`{"DefaultAsync":{"TimeoutRetries":[0]}}`, `"subscribeEvents":["a b,c"]`),
			Async: func(c dialin.Call) int {
				calls <- c
				return cmp.Or(map[string]int{"fail": 500, "bad": 400}[c.Path], 200)
			},
		})
	}
	w.ready("later", just(2))
	for edge, body := range [][]byte{nil, {0, 255, 254}, bytes.Repeat([]byte("x"), 100_001)} {
		id := w.enqueue(edge, "later/api/do?a=b", body)
		if c := next(w.t, calls); c.ElementID != id || c.Method != "POST" || c.Path != "api/do" || c.Query != "?a=b" ||
			!bytes.Equal(c.Body, body) || c.TryNumber != 0 || c.IsLastTry {
			w.t.Errorf("edge %d: the worker got %.300s", edge, fmt.Sprintf("%+v", c))
		}
		w.reaches(id, "Succeeded")
		w.want(edge, http.MethodPost, "/publish-event/a%20b,c/x?y", body, http.StatusNoContent)
		for range 2 {
			e := next(w.t, events)
			if e.EventName != "a b,c" || e.Path != "x" || e.Query != "?y" || !bytes.Equal(e.Body, body) {
				w.t.Errorf("edge %d: the event is %.300s", edge, fmt.Sprintf("%+v", e))
			}
		}
	}
	w.reaches(w.enqueue(2, "later/fail", nil), "Dead")
	if first, last := next(w.t, calls), next(w.t, calls); first.IsLastTry || !last.IsLastTry || last.TryNumber != 1 {
		w.t.Errorf("the tries are %+v and %+v", first, last)
	}
	if s := w.reaches(w.enqueue(2, "later/bad", nil), "Dead"); s.Tries != 1 {
		w.t.Errorf("a 400 was tried again: %+v", s)
	}
}

// workerCallbacks: a result counts on the same connection, and at another edge while the call waits for its next try.
func workerCallbacks(w crew) {
	calls := make(chan dialin.Call, 10)
	one := w.start(dialin.Config{
		URL: w.at(0, 1), Name: "patient", Configuration: inner(`{"DefaultAsync":{"TimeoutRetries":[3600]}}`),
		Async: func(c dialin.Call) int { calls <- c; return 202 },
	})
	stranger := w.start(dialin.Config{URL: w.at(2), Name: "meddler"})
	same := w.enqueue(2, "patient/", nil)
	must(w.t, one.Callback(next(w.t, calls).ElementID, 200))
	w.reaches(same, "Succeeded")

	cut := w.enqueue(2, "patient/", nil)
	next(w.t, calls)
	one.Drop()
	w.reaches(cut, "Waiting")
	w.until(one, "the worker is at another edge", moved)
	must(w.t, stranger.Callback(cut, 201))
	must(w.t, one.Callback(cut, 500))
	must(w.t, one.Callback(cut, 200))
	if s := w.reaches(cut, "Succeeded"); s.Tries != 1 || *s.LastStatus != 200 {
		w.t.Errorf("the call is %+v with status %d", s, *s.LastStatus)
	}

	// The attempt is under way at one worker, and another connection brings its failure.
	failed := w.enqueue(2, "patient/", nil)
	next(w.t, calls)
	other := w.start(dialin.Config{URL: w.at(2), Name: "patient", Configuration: one.Configuration})
	must(w.t, other.Callback(failed, 404))
	w.reaches(failed, "Dead")
}

func workerLargeBodies(w crew) {
	waits := make(chan *dialin.Exchange, 1)
	w.start(dialin.Config{URL: w.at(0), Name: "bulk", Sync: func(x *dialin.Exchange) {
		switch x.Path {
		case "wait":
			waits <- x
			<-x.Cancelled
		case "early":
			x.Start(403, "{}")
		default:
			body, _ := io.ReadAll(x)
			_, _ = x.Write(body)
		}
	}})
	body, _ := io.ReadAll(newPattern(10_000_000))
	var both sync.WaitGroup
	for edge := range 2 {
		both.Go(func() {
			status, got, err := w.c.Do(edge, http.MethodPost, "/function/bulk/", nil, body)
			if status != 200 || sha256.Sum256(got) != sha256.Sum256(body) {
				w.t.Errorf("edge %d: %d with %d bytes, %v", edge, status, len(got), err)
			}
		})
	}
	both.Wait()
	for edge := range 2 {
		address := strings.TrimPrefix(w.c.URL(edge), "http://")
		unfinished := "POST /function/bulk/early HTTP/1.1\r\nHost: localhost\r\nContent-Length: 100000\r\n\r\nabc"
		if status := statusOf(w.t, address, unfinished); status != 403 {
			w.t.Errorf("edge %d: an answer before the end of the body is %d", edge, status)
		}
		caller := dialRaw(w.t, address, "GET /function/bulk/wait HTTP/1.1\r\nHost: localhost\r\n\r\n")
		x := next(w.t, waits)
		_ = caller.Close()
		next(w.t, x.Cancelled)
	}
}

// workerBrokenAnswers: no caller takes a broken answer for a whole one, or waits for it beyond the timeout.
func workerBrokenAnswers(w crew) {
	w.start(dialin.Config{
		URL: w.at(0), Name: "shaky", Configuration: inner(`{"DefaultSync":{"HttpTimeout":3}}`),
		Sync: func(x *dialin.Exchange) {
			x.Mute = true
			switch x.Path {
			case "falls-silent":
				_, _ = x.Write([]byte("a"))
			case "gives-up-late":
				_, _ = x.Write([]byte("a"))
				_ = x.Send(0x30, nil)
			case "short":
				x.Start(200, `{"Content-Length":["5"]}`)
				_, _ = x.Write([]byte("a"))
				x.Mute = false
			case "gives-up":
				_ = x.Send(0x30, nil)
			case "splits":
				x.Start(200, `{"A":["b\r\nSet-Cookie: c"]}`)
				x.Mute = false
			}
		},
	})
	var all sync.WaitGroup
	defer all.Wait()
	for edge := range 2 {
		for path, want := range map[string]int{
			"falls-silent": 0, "gives-up-late": 0, "short": 0, "gives-up": 502, "splits": 502, "never": 504,
		} {
			all.Go(func() {
				began := time.Now()
				status, body, err := w.c.Do(edge, http.MethodPost, "/function/shaky/"+path, nil, nil)
				if want == 0 && err == nil || want != 0 && status != want || time.Since(began) > workerPatience {
					w.t.Errorf("%s at edge %d: %d %s %v after %v", path, edge, status, body, err, time.Since(began))
				}
			})
		}
	}
}

// workerAbsence: calls wait for the next worker, which may have another configuration.
func workerAbsence(w crew) {
	w.start(dialin.Config{URL: w.at(0), Name: "absent"}).Stop()
	w.ready("absent", just(0))
	if _, list := w.want(1, http.MethodGet, "/status-functions", nil, 200); strings.Contains(list, "absent") {
		w.t.Errorf("a page would wait for a function that nobody can wake: %s", list)
	}
	id, answered := w.enqueue(1, "absent/", nil), make(chan string, 1)
	go func() {
		status, body, err := w.c.Do(1, http.MethodPost, "/function/absent/", nil, []byte("back"))
		answered <- fmt.Sprint(status, " ", string(body), " ", err)
	}()
	w.c.Eventually(workerPatience, "the sync call waits", func() error {
		if _, body, _ := w.c.Get(1, "/metrics"); !strings.Contains(string(body), `parked{function="absent"} 1`) {
			return errNotYet
		}
		return nil
	})
	w.start(dialin.Config{
		URL: w.at(2), Name: "absent", Configuration: `{"numberParallelRequest":3}`,
		Sync: echoing, Async: func(dialin.Call) int { return 200 },
	})
	if got := next(w.t, answered); got != "200 back <nil>" {
		w.t.Errorf("the call that waited got %s", got)
	}
	w.reaches(id, "Succeeded")
}

func workerAsAJob(w crew) {
	j := jobRunner(w)
	j.known("batch")
	run := j.start("batch", `{"Args":["--ws-mode"]}`)
	w.ready("fibonacci-batch-ws", just(1))
	_, got := w.want(1, http.MethodPost, "/function/fibonacci-batch-ws/", []byte(`{"n":10}`), 200)
	if !strings.Contains(got, `"fibonacci":55`) {
		w.t.Errorf("the demo answers %s", got)
	}
	w.reaches(w.enqueue(2, "fibonacci-batch-ws/", []byte("10")), "Succeeded")
	w.want(2, http.MethodPost, "/publish-event/fibo-public/", []byte("hello"), http.StatusNoContent)
	w.c.Eventually(workerPatience, "the run prints the event", func() error {
		_, log, err := w.c.Get(0, "/job/batch/"+run+"/logs")
		if !strings.Contains(string(log), "event fibo-public: hello") {
			return fmt.Errorf("%s %w", log, err)
		}
		return nil
	})
}
