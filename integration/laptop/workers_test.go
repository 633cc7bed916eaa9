package laptop

import (
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/dialin"
)

// rejectingApp rejects every POST until its directory contains a file named "fixed".
const rejectingApp = `const fs = require('node:fs')
require('node:http').createServer((req, res) => {
  res.statusCode = req.method === 'POST' && !fs.existsSync('fixed') ? 400 : 200
  res.end('workload')
}).listen(process.env.PORT)
`

// workerStack is a client of a running SlimFaas in which a function name is served either by a workload or by workers
// (external processes that connect over a WebSocket).
type workerStack struct {
	t           *testing.T
	url         string
	workerCalls atomic.Int32 // async calls delivered to workers
}

func (s *workerStack) send(method, path string) (http.Header, string) {
	s.t.Helper()
	request, err := http.NewRequestWithContext(s.t.Context(), method, s.url+path, nil)
	if err != nil {
		s.t.Fatal(err)
	}
	response, err := Client.Do(request)
	if err != nil {
		s.t.Fatal(err)
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body)
	return response.Header, string(body)
}

// awaitBody waits until the response to a GET contains a text.
func (s *workerStack) awaitBody(path, want string) {
	s.t.Helper()
	var got string
	if !waitUntil(waitTimeout, func() bool { _, got = s.send(http.MethodGet, path); return strings.Contains(got, want) }) {
		s.t.Fatalf("GET %s: %s, want %s", path, got, want)
	}
}

// registerWorker starts a worker, and checks that it is admitted, or else refused with the given text.
func (s *workerStack) registerWorker(name, wantRefusal string) *dialin.Worker {
	s.t.Helper()
	w := dialin.Start(dialin.Config{
		URL:   func() string { return "ws" + strings.TrimPrefix(s.url, "http") + "/ws" },
		Name:  name,
		Pause: pollInterval,
		Async: func(dialin.Call) int { s.workerCalls.Add(1); return http.StatusOK },
		Sync:  func(x *dialin.Exchange) { _, _ = x.Write([]byte("worker")) },
	})
	s.t.Cleanup(w.Stop)
	waitUntil(waitTimeout, func() bool { return w.History().Connected || w.History().Refusal != "" })
	if h := w.History(); h.Connected != (wantRefusal == "") || !strings.Contains(h.Refusal, wantRefusal) {
		s.t.Fatalf("the worker %s has %+v, want the refusal %q", name, h, wantRefusal)
	}
	return w
}

func TestWorkersNeverGetStoredCallsOfAWorkload(t *testing.T) {
	if _, err := exec.LookPath("node"); err != nil {
		t.Skip("node is not installed here")
	}
	m := Machine{Command: localCommands(t)}
	startApp := func(t *testing.T, dir string) *Up { return m.Up(t, dir, "node", "app.js") }
	// This application keeps SlimFaas running while the subtests start and stop theirs.
	stackKeeper := startApp(t, writeApp(t, "keeper", map[string]string{"app.js": rejectingApp}))
	url := stackKeeper.dashboardURL()
	// Each case is named for the state of the name's worker when the workload starts: there never was one, it
	// has disconnected, or it is still connected.
	for _, name := range []string{"unused", "departed", "connected"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, dir := &workerStack{t: t, url: url}, writeApp(t, name, map[string]string{"app.js": rejectingApp})
			var worker *dialin.Worker
			if name != "unused" {
				worker = s.registerWorker(name, "")
			}
			if name == "departed" {
				worker.Stop()
				s.awaitBody("/explain/"+name, "none is connected")
			}
			workload := startApp(t, dir)
			s.awaitBody("/function/"+name+"/", "workload")
			header, _ := s.send(http.MethodPost, "/async-function/"+name+"/")
			callPath := "/async-calls/" + header.Get("SlimFaas-Element-Id")
			s.awaitBody(callPath, `"Dead"`)
			workload.CtrlC()
			s.awaitBody("/explain/"+name, "not-found")
			s.registerWorker(name, "already declared")

			s.send(http.MethodPost, "/dead-letters/"+name+"/redrive")
			s.awaitBody(callPath, `"Queued"`)
			s.registerWorker(name, "already declared")

			if err := os.WriteFile(filepath.Join(dir, "fixed"), nil, 0o600); err != nil {
				t.Fatal(err)
			}
			workload = startApp(t, dir)
			s.awaitBody(callPath, `"Succeeded"`)
			workload.CtrlC()
			if name != "connected" {
				s.awaitBody("/explain/"+name, "not-found")
				worker = s.registerWorker(name, "")
			}
			s.awaitBody("/explain/"+name, "WebSocket workers")
			s.awaitBody("/function/"+name+"/", "worker")
			if h := worker.History(); h.Registered != 1 {
				t.Errorf("the worker did not keep its connection: %+v", h)
			}
			if n := s.workerCalls.Load(); n > 0 {
				t.Errorf("workers got %d calls of the workload", n)
			}
		})
	}
}
