// Package stored keeps what earlier releases have stored, and opens it with today's programs: everything is there, and
// everything that waits is delivered whole.
package stored

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
)

// TestStoredOpensWhole opens every folder in testdata.
func TestStoredOpensWhole(t *testing.T) {
	lists, err := filepath.Glob("testdata/*.json")
	if err != nil || len(lists) == 0 {
		t.Fatalf("no folders: %v", err)
	}
	for _, list := range lists {
		name := strings.TrimSuffix(filepath.Base(list), ".json")
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir, h := folder(t), read(t, list)
			if err := unpack(strings.TrimSuffix(list, ".json")+".tar.zst", dir); err != nil {
				t.Fatal(err)
			}
			opens(t, dir, h)
		})
	}
}

// opens a folder three times: closed, running, and from the backup in it.
func opens(t *testing.T, dir string, h held) {
	state, backup := filepath.Join(dir, stateDir), filepath.Join(dir, backupFile)
	nodes, err := filepath.Glob(filepath.Join(state, "queue-*"))
	if err != nil || len(nodes) != 3 {
		t.Fatalf("nodes: %v %v", nodes, err)
	}
	closed := slices.Clone(nodes)
	_, err = os.Stat(backup)
	if err == nil {
		closed = append(closed, backup)
	}
	var looking sync.WaitGroup
	for _, path := range closed {
		looking.Go(func() {
			told, name := inspect(t, cluster.Bin(), path), filepath.Base(path)
			if told == nil {
				return
			}
			if told.Installation != h.Installation || len(told.Directory.Problems) > 0 {
				t.Errorf("%s: installation %q, not %q; problems: %q",
					name, told.Installation, h.Installation, told.Directory.Problems)
			}
			same(t, "queue inspect "+name, h.Functions, told.Functions)
		})
	}
	looking.Wait()
	if t.Failed() {
		return // a node may refuse its folder, and then no stack gets ready
	}

	s := start(t, cluster.Bin(), dir, newFunctions(t), 3, "SLIMFAAS_LOCAL_TLS=true")
	s.has(h)
	s.delivers(h)
	h.kept(t, h.Secrets, filepath.Join(state, "secrets"))
	s.Stop(syscall.SIGTERM)

	// The command gives files to the users of containers.
	if certs := filepath.Join(dir, certsDir); len(h.Certificates) > 0 && os.Geteuid() == 0 {
		run(t, nil, filepath.Join(cluster.Bin(), "scaler"), "certs", "init", "--dir", certs)
		h.kept(t, h.Certificates, certs)
	}
	if len(closed) == len(nodes) {
		return // this folder has no backup
	}

	for _, node := range nodes {
		if err := os.RemoveAll(node); err != nil {
			t.Fatal(err)
		}
	}
	at := map[string]map[string]int{"queue-0": s.Ports()["queue-0"]} // one node is enough to see what a backup has
	run(t, []string{"QUEUE_NAME=queue-0", "QUEUE_DATA_DIR=" + nodes[0], "QUEUE_MEMBERS=" + members(at)},
		filepath.Join(cluster.Bin(), "queue"), "restore", backup)
	start(t, cluster.Bin(), dir, newFunctions(t), 1, "SLIMFAAS_LOCAL_TLS=true").has(h)
}

// kept says which secrets have gone or changed. Neighbours know them, so they stay.
func (h held) kept(t *testing.T, before map[string]string, folder string) {
	t.Helper()
	now := hashes(t, folder)
	for _, name := range slices.Sorted(maps.Keys(before)) {
		ofAuthority := strings.HasPrefix(filepath.Base(name), "ca.")
		if now[name] != before[name] && (!ofAuthority || time.Now().Before(h.Authority)) {
			t.Errorf("%s/%s has gone or changed", filepath.Base(folder), name)
		}
	}
}

// has looks for everything, and changes nothing.
func (s *stack) has(h held) {
	s.t.Helper()
	for _, path := range slices.Sorted(maps.Keys(h.Answers)) {
		if strings.HasPrefix(path, "/explain/") {
			// A scaler that has just begun to lead explains nothing yet.
			_ = cluster.Poll(s.t.Context(), 15*time.Second, func() error {
				if differ := differences("", h.Answers[path], s.answer(path)); len(differ) > 0 {
					return errors.New(differ[0])
				}
				return nil
			})
		}
		same(s.t, "GET "+path, h.Answers[path], s.answer(path))
	}
	for path, before := range h.Data {
		same(s.t, "/data/"+path, before, s.stored(path))
	}
	for id, c := range h.Calls {
		if c.Result != "" {
			status, header, answer := s.ask(http.MethodGet, "/async-calls/"+id+"/result", "", nil)
			if status != http.StatusCreated || string(answer) != c.Result || header.Get("X-Kept") != "yes" {
				s.t.Errorf("the result of call %s: %d %s, not %s", id, status, answer, c.Result)
			}
		}
		if c.Key != "" {
			path := "/async-function/" + c.Function + c.Target
			status, header, answer := s.ask(c.Method, path, c.Text, c.sent())
			if now := header.Get("SlimFaas-Element-Id"); status != http.StatusAccepted || now != id {
				s.t.Errorf("key %s of call %s: %d %s %s", c.Key, id, status, now, answer)
			}
			status, _, answer = s.ask(c.Method, path, "another", c.sent())
			if status != http.StatusUnprocessableEntity {
				s.t.Errorf("key %s with another request: %d %s", c.Key, status, answer)
			}
		}
	}
}

// delivers opens the functions, and waits for everything that waits.
func (s *stack) delivers(h held) {
	s.t.Helper()
	close(s.functions.open)
	status, _, answer := s.ask(http.MethodPost, "/dead-letters/"+refuses+"/redrive", "", nil)
	if strings.TrimSpace(string(answer)) != fmt.Sprintf(`{"Redriven":%d}`, h.Dead) {
		s.t.Errorf("starting dead letters again: %d %s", status, answer)
	}
	for id, c := range h.Calls {
		switch {
		case c.Function == callback:
			status, _, answer := s.ask(http.MethodPost, "/async-function-callback/callback/"+id+"/success", "", nil)
			if status != http.StatusOK {
				s.t.Errorf("calling back for %s: %d %s", id, status, answer)
			}
		case c.Waits || c.Function == refuses:
			err := cluster.Poll(s.t.Context(), 20*time.Second, func() error {
				if got := s.functions.of(id); got != c.request {
					return fmt.Errorf("the function got %+v", got)
				}
				return nil
			})
			if err != nil {
				s.t.Errorf("call %s %+v: %v", id, c.request, err)
			}
		default:
			continue
		}
		if state := s.ended(id); state != "Succeeded" {
			s.t.Errorf("call %s of %s is %s", id, c.Function, state)
		}
	}
	for path, before := range h.Answers {
		if run, is := before.(map[string]any); is && run["State"] == "Queued" && strings.HasPrefix(path, "/job/") {
			if now, _ := s.answer(path + "?wait=30s").(map[string]any); now["State"] != "Succeeded" {
				s.t.Errorf("%s, which waited for a function: %v", path, now)
			}
		}
	}
}

// ended waits for the end of a call.
func (s *stack) ended(id string) string {
	s.t.Helper()
	members, _ := s.answer("/async-calls/" + id + "?wait=20s").(map[string]any)
	state, _ := members["State"].(string)
	return state
}

// same fails the test for each difference.
func same(t *testing.T, what string, before, now any) {
	t.Helper()
	for _, differ := range differences("", before, now) {
		t.Errorf("%s: %s", what, differ)
	}
}

// differences are what has gone or changed. New members of an object are none.
func differences(at string, before, now any) (all []string) {
	switch b := before.(type) {
	case map[string]any:
		n, is := now.(map[string]any)
		if !is {
			return []string{fmt.Sprintf("%s is no object: %v", at, now)}
		}
		for _, name := range slices.Sorted(maps.Keys(b)) {
			if value, there := n[name]; there {
				all = append(all, differences(at+"."+name, b[name], value)...)
			} else {
				all = append(all, fmt.Sprintf("%s.%s is gone", at, name))
			}
		}
	case []any:
		n, is := now.([]any)
		if !is || len(n) != len(b) {
			return []string{fmt.Sprintf("%s was a list of %d, and is %v", at, len(b), now)}
		}
		for i := range b {
			all = append(all, differences(fmt.Sprintf("%s[%d]", at, i), b[i], n[i])...)
		}
	default:
		if !reflect.DeepEqual(before, now) {
			all = append(all, fmt.Sprintf("%s was %v, and is %v", at, before, now))
		}
	}
	return all
}
