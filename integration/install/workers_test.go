package install

import (
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/slimfaas/slimfaas/integration/dialin"
)

// picky is an application that rejects every POST until its folder has the file "fixed".
const picky = `const fs = require('node:fs')
require('node:http').createServer((req, res) => {
  res.statusCode = req.method === 'POST' && !fs.existsSync('fixed') ? 400 : 200
  res.end('workload')
}).listen(process.env.PORT)
`

// workerStack is a running stack in which workloads come and go.
type workerStack struct {
	t     *testing.T
	url   string
	taken atomic.Int32 // async calls that workers got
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

// await waits until the response to a GET contains a text.
func (s *workerStack) await(path, want string) {
	s.t.Helper()
	var got string
	if !until(patience, func() bool { _, got = s.send(http.MethodGet, path); return strings.Contains(got, want) }) {
		s.t.Fatalf("GET %s: %s, want %s", path, got, want)
	}
}

// register starts a worker, and checks that it is admitted, or else refused with the given text.
func (s *workerStack) register(name, refusal string) *dialin.Worker {
	s.t.Helper()
	w := dialin.Start(dialin.Config{
		URL: func() string { return "ws" + strings.TrimPrefix(s.url, "http") + "/ws" }, Name: name, Pause: again,
		Async: func(dialin.Call) int { s.taken.Add(1); return http.StatusOK },
		Sync:  func(x *dialin.Exchange) { _, _ = x.Write([]byte("worker")) },
	})
	s.t.Cleanup(w.Stop)
	until(patience, func() bool { return w.History().Connected || w.History().Refusal != "" })
	if h := w.History(); h.Connected != (refusal == "") || !strings.Contains(h.Refusal, refusal) {
		s.t.Fatalf("the worker %s has %+v, want the refusal %q", name, h, refusal)
	}
	return w
}

func TestWorkersNeverGetStoredCallsOfAWorkload(t *testing.T) {
	if _, err := exec.LookPath("node"); err != nil {
		t.Skip("node is not installed here")
	}
	m := Machine{Command: here(t)}
	up := func(t *testing.T, folder string) *Up { return m.Up(t, folder, "node", "app.js") }
	keeper := up(t, application(t, "keeper", map[string]string{"app.js": picky}))
	url := strings.Replace(keeper.URL, "keeper.localhost", "127.0.0.1", 1)
	// The name of each case says what workers had of it when the workload came.
	for _, name := range []string{"unused", "departed", "connected"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, folder := &workerStack{t: t, url: url}, application(t, name, map[string]string{"app.js": picky})
			var early *dialin.Worker
			if name != "unused" {
				early = s.register(name, "")
			}
			if name == "departed" {
				early.Stop()
				s.await("/explain/"+name, "none is connected")
			}
			workload := up(t, folder)
			s.await("/function/"+name+"/", "workload")
			header, _ := s.send(http.MethodPost, "/async-function/"+name+"/")
			call := "/async-calls/" + header.Get("SlimFaas-Element-Id")
			s.await(call, `"Dead"`)
			workload.CtrlC()
			s.await("/explain/"+name, "not-found")
			s.register(name, "already declared")

			s.send(http.MethodPost, "/dead-letters/"+name+"/redrive")
			s.await(call, `"Queued"`)
			s.register(name, "already declared")

			if err := os.WriteFile(filepath.Join(folder, "fixed"), nil, 0o600); err != nil {
				t.Fatal(err)
			}
			workload = up(t, folder)
			s.await(call, `"Succeeded"`)
			workload.CtrlC()
			if name != "connected" {
				s.await("/explain/"+name, "not-found")
				early = s.register(name, "")
			}
			s.await("/explain/"+name, "which dial in")
			s.await("/function/"+name+"/", "worker")
			if h := early.History(); h.Registered != 1 {
				t.Errorf("the worker did not keep its connection: %+v", h)
			}
			if n := s.taken.Load(); n > 0 {
				t.Errorf("workers got %d calls of the workload", n)
			}
		})
	}
}
