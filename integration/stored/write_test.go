package stored

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// TestWriteFolders stores one of everything with the programs of another commit, and packs it into testdata:
// `make data BASE=REF`.
func TestWriteFolders(t *testing.T) {
	base := os.Getenv("SLIMFAAS_BASE_BIN")
	if base == "" {
		t.Skip("no commit whose programs are to store something: make data BASE=REF")
	}
	for _, end := range []string{"stopped", "killed"} {
		t.Run(end, func(t *testing.T) { writeFolder(t, base, end) })
	}
}

func writeFolder(t *testing.T, base, end string) {
	dir, f := folder(t), newFunctions(t)
	h := &held{
		By:    strings.TrimSpace(string(run(t, nil, filepath.Join(base, "queue"), "version"))),
		Calls: map[string]call{}, Answers: map[string]any{},
		Authority: time.Now().UTC().AddDate(8, 0, -7), // it lives for ten years, and is replaced two before its end
	}
	// Certificates of a clock that is ahead would not count yet. And a delay is over when the clock moves.
	first := start(t, base, dir, f, 3, "SLIMFAAS_LOCAL_TLS=true")
	w := writer{first, h}
	w.call(later, "overdue", "in half a minute", call{Headers: map[string]string{"SlimFaas-Delay": "30s"}, Waits: true})
	first.Stop(syscall.SIGTERM)

	programs := setAhead(t, base)
	s := start(t, programs, dir, f, 3)
	w.stack = s
	w.fill()
	if end == "killed" { // an edge that is stopped lets calls end
		w.reach("Running", w.call(hangs, "running", "at the end", call{Waits: true}))
	}
	backup := filepath.Join(dir, backupFile)
	run(t, []string{"QUEUE_MEMBERS=" + members(s.Ports()), "QUEUE_SECRETS_DIR=" + filepath.Join(s.State, "secrets")},
		filepath.Join(programs, "queue"), "backup", "--force", backup)
	told := inspect(t, programs, backup)
	if told == nil {
		return
	}
	if end == "killed" {
		killAll(t, s)
		_ = os.Remove(backup) // it is as good as the other one
	} else {
		s.Stop(syscall.SIGTERM)
	}

	h.Installation, h.Functions = told.Installation, told.Functions
	h.Secrets = hashes(t, filepath.Join(s.State, "secrets"))
	h.Certificates = certify(t, base, filepath.Join(dir, certsDir))
	if t.Failed() {
		return
	}
	list, err := json.MarshalIndent(h, "", " ")
	if err != nil {
		t.Fatal(err)
	}
	name := filepath.Join("testdata", filepath.Base(base)[:7]+"-"+end)
	if err := os.WriteFile(name+".json", append(list, '\n'), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := pack(dir, name+".tar.zst"); err != nil {
		t.Fatal(err)
	}
}

// certify makes the secrets of containers, and gives their hashes; nil if the release makes none.
func certify(t *testing.T, base, certs string) map[string]string {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Fatal("`scaler certs init --dir` gives files to the users of containers: run this as root")
	}
	command := exec.CommandContext(t.Context(), filepath.Join(base, "scaler"), "certs", "init", "--dir", certs)
	// A release that knows no folders looks for a cluster. Without the caller's environment it finds none.
	command.Env = []string{"TMPDIR=" + t.TempDir()}
	if told, err := command.CombinedOutput(); err != nil {
		t.Logf("no certificates for containers: %s", told)
		return nil
	}
	return hashes(t, certs)
}

// killAll ends everything at once and without a word, as a loss of power does.
func killAll(t *testing.T, s *stack) {
	t.Helper()
	pids := []int{s.SupervisorPID()} // the first: it would start the others again
	for _, name := range s.Names("") {
		if pid := s.PID(name); pid != 0 { // a signal to 0 would end this test and its make
			pids = append(pids, pid)
		}
	}
	for _, pid := range pids {
		if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
			t.Errorf("killing %d: %v", pid, err)
		}
	}
	s.Stop(syscall.SIGKILL)
}

// writer stores things, and remembers what has to be there.
type writer struct {
	*stack
	*held
}

// call stores one. With a key or without, its headers, path and body are odd enough to show what is lost of them.
func (w writer) call(function, name, body string, c call) (id string) {
	w.t.Helper()
	c.Function, c.Method, c.Test, c.Type = function, http.MethodPost, name, "application/x-"+function
	c.Target = "/" + name + "?text=%C3%A9%2Fx&name=" + name
	c.Body = digest(strings.NewReader(body))
	if c.Key != "" {
		c.Text = body
	}
	status, header, answer := w.ask(c.Method, "/async-function/"+function+c.Target, body, c.sent())
	if status != http.StatusAccepted {
		w.t.Fatalf("storing %s of %s: %d %s", name, function, status, answer)
	}
	id = header.Get("SlimFaas-Element-Id")
	w.Calls[id] = c
	return id
}

// sent are the headers of a call.
func (c call) sent() map[string]string {
	headers := map[string]string{"X-Test": c.Test, "Content-Type": c.Type}
	maps.Copy(headers, c.Headers)
	if c.Key != "" {
		headers["Idempotency-Key"] = c.Key
	}
	return headers
}

// reach waits until calls are in a state.
func (w writer) reach(state string, ids ...string) {
	w.t.Helper()
	for _, id := range ids {
		w.Eventually(30*time.Second, id+" is "+state, func() error {
			if is := w.state(id); is != state {
				return fmt.Errorf("it is %s", is)
			}
			return nil
		})
	}
}

// fill the queue with one of everything.
func (w writer) fill() {
	w.t.Helper()
	option := func(name, value string) call { return call{Headers: map[string]string{name: value}} }
	kept := w.call(keeps, "kept", "small", option("SlimFaas-Keep-Result", "168h"))
	w.reach("Succeeded", kept, w.call(keeps, "gone", "small", call{}))
	dead := []string{w.call(refuses, "first", "refused", call{}), w.call(refuses, "second", "refused, too", call{})}
	w.reach("Dead", dead...)
	w.reach("Waiting", w.call(fails, "again", "failed", call{}))
	w.reach("Waiting", w.call(later, "delayed", "in a month", option("SlimFaas-Delay", "720h")))
	w.reach("Running", w.call(callback, "awaited", "call back", call{}))
	cancelled := w.call(later, "cancelled", "never", option("SlimFaas-Delay", "700h"))
	if status, _, answer := w.ask(http.MethodDelete, "/async-calls/"+cancelled, "", nil); status != http.StatusNoContent {
		w.t.Fatalf("cancelling a call: %d %s", status, answer)
	}
	w.call(later, "keyed", "pay 17 euros", call{Key: "order-17", Waits: true})
	aged := option("SlimFaas-Max-Age", "8760h")
	aged.Waits = true
	w.call(later, "aged", "for a year", aged)
	w.call(later, "large", strings.Repeat("three MiB and a bit of text\n", 3<<20/28+1), call{Waits: true})
	for n := range 8 {
		w.call(later, fmt.Sprint("waits-", n), strings.Repeat("text ", n), call{Waits: true})
	}
	status, _, answer := w.ask(http.MethodPut, "/scale/"+later, `{"Replicas":1,"ForSeconds":2592000}`, nil)
	if status != http.StatusOK {
		w.t.Fatalf("scaling: %d %s", status, answer)
	}
	w.work()
	w.data()

	w.Dead = len(dead)
	_, _, result := w.ask(http.MethodGet, "/async-calls/"+kept+"/result", "", nil)
	c := w.Calls[kept]
	c.Result = string(result)
	w.Calls[kept] = c
	w.remember("/dead-letters/" + refuses)
	for id, c := range w.Calls {
		w.remember("/async-calls/" + id)
		if !c.Waits { // nor is it delivered by the test, so the answer has to show what is in it
			w.remember("/async-calls/" + id + "/details")
		}
	}
	w.Eventually(20*time.Second, "the scale that was asked for is explained", func() error {
		told, _ := w.answer("/explain/" + later).(map[string]any)
		facts, _ := told["Facts"].(map[string]any)
		override, _ := facts["Override"].(map[string]any)
		if override == nil {
			return fmt.Errorf("%v", told)
		}
		delete(override, "ForMs") // the rest of its time
		w.Answers["/explain/"+later] = map[string]any{"Facts": map[string]any{"Override": override}}
		return nil
	})
}

// work stores runs of jobs and schedules. Releases before them answer 501 or 404.
func (w writer) work() {
	w.t.Helper()
	asJSON := map[string]string{"Content-Type": "application/json"}
	post := func(path, body string) (id string) {
		status, _, answer := w.ask(http.MethodPost, path, body, asJSON)
		var made struct{ ID string }
		if err := json.Unmarshal(answer, &made); err != nil || status != http.StatusAccepted && status != http.StatusCreated {
			w.t.Fatalf("POST %s: %d %s", path, status, answer)
		}
		return made.ID
	}
	if status, _, _ := w.ask(http.MethodGet, "/jobs/status", "", nil); status != http.StatusOK {
		w.t.Logf("%s knows no jobs", w.By)
		return
	}
	ended := "/job/greet/" + post("/job/greet", `{"Args":["world"]}`)
	w.answer(ended + "?wait=30s")
	w.remember(ended)
	w.remember("/job/waits/" + post("/job/waits", `{}`))
	post("/job-schedules/greet",
		`{"Schedule":"30 2 29 2 *","TimeZone":"Europe/Paris","Args":["leap"],"Since":"2100-01-01T00:00:00Z"}`)
	w.remember("/job-schedules/greet")
}

// data stores values and files. Releases before them answer 501.
func (w writer) data() {
	w.t.Helper()
	if status, _, _ := w.ask(http.MethodGet, "/data/sets", "", nil); status != http.StatusOK {
		w.t.Logf("%s keeps no data", w.By)
		return
	}
	w.Data = map[string]string{}
	for path, content := range map[string]string{
		"sets/text": "some text", "sets/number": "41", "hashsets/empty": "", "files/small": "one part",
		"files/large": strings.Repeat("several parts\n", 50_000),
	} {
		table, id, _ := strings.Cut(path, "/")
		if status, _, answer := w.ask(http.MethodPost, "/data/"+table+"?id="+id, content, nil); status != http.StatusOK {
			w.t.Fatalf("storing %s: %d %s", path, status, answer)
		}
		w.Data[path] = w.stored(path)
	}
}

// stored returns the ETag and the digest of a value or a file.
func (s *stack) stored(path string) string {
	s.t.Helper()
	_, header, content := s.ask(http.MethodGet, "/data/"+path, "", nil)
	return header.Get("ETag") + " " + digest(strings.NewReader(string(content)))
}

// remember what the release answers. What edges remember of attempts ends with them.
func (w writer) remember(path string) {
	w.t.Helper()
	answer := w.answer(path)
	if text, is := answer.(string); is {
		if strings.HasSuffix(path, "/details") && strings.HasPrefix(text, "404 ") {
			return // the release has no such route
		}
		w.t.Fatalf("GET %s: %s", path, text)
	}
	if members, is := answer.(map[string]any); is {
		if _, attempts := members["Attempts"].([]any); attempts {
			delete(members, "Attempts")
		}
	}
	w.Answers[path] = answer
}
