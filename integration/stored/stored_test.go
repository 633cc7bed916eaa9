// Package stored checks that the current programs can read the data of earlier releases. A fixture in
// testdata is the archived state directory of a local stack, with a JSON index of its contents. Everything in
// the index must still be there, and every pending call must be delivered intact.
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

// TestDataOfEarlierReleasesIsIntact verifies every fixture in testdata.
func TestDataOfEarlierReleasesIsIntact(t *testing.T) {
	indexFiles, err := filepath.Glob("testdata/*.json")
	if err != nil || len(indexFiles) == 0 {
		t.Fatalf("no fixtures: %v", err)
	}
	for _, indexFile := range indexFiles {
		name := strings.TrimSuffix(filepath.Base(indexFile), ".json")
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir, index := newFixtureDir(t), readIndex(t, indexFile)
			if err := unpackFixture(strings.TrimSuffix(indexFile, ".json")+".tar.zst", dir); err != nil {
				t.Fatal(err)
			}
			verifyFixture(t, dir, index)
		})
	}
}

// verifyFixture checks a fixture in three ways: offline with `queue inspect`, in a running stack, and after
// restoring the backup that it contains.
func verifyFixture(t *testing.T, dir string, index fixtureIndex) {
	state, backup := filepath.Join(dir, stateDir), filepath.Join(dir, backupFile)
	nodes, err := filepath.Glob(filepath.Join(state, "queue-*"))
	if err != nil || len(nodes) != 3 {
		t.Fatalf("nodes: %v %v", nodes, err)
	}
	inspected := slices.Clone(nodes)
	_, err = os.Stat(backup)
	if err == nil {
		inspected = append(inspected, backup)
	}
	var wg sync.WaitGroup
	for _, path := range inspected {
		wg.Go(func() {
			report, name := inspectQueue(t, cluster.Bin(), path), filepath.Base(path)
			if report == nil {
				return
			}
			if report.Installation != index.Installation || len(report.Directory.Problems) > 0 {
				t.Errorf("%s: installation %q, not %q; problems: %q",
					name, report.Installation, index.Installation, report.Directory.Problems)
			}
			expectPreserved(t, "queue inspect "+name, index.Functions, report.Functions)
		})
	}
	wg.Wait()
	if t.Failed() {
		return // a node may refuse its directory, so the stack would never be ready
	}

	s := startStack(t, cluster.Bin(), dir, newFakeFunctions(t), 3, "SLIMFAAS_LOCAL_TLS=true")
	s.verifyContents(index)
	s.verifyDelivery(index)
	index.verifySecretsUnchanged(t, index.Secrets, filepath.Join(state, "secrets"))
	s.Stop(syscall.SIGTERM)

	// The command changes file owners to the containers' users, which requires root.
	if certs := filepath.Join(dir, certsDir); len(index.Certificates) > 0 && os.Geteuid() == 0 {
		runCommand(t, nil, filepath.Join(cluster.Bin(), "scaler"), "certs", "init", "--dir", certs)
		index.verifySecretsUnchanged(t, index.Certificates, certs)
	}
	if len(inspected) == len(nodes) {
		return // this fixture has no backup
	}

	for _, node := range nodes {
		if err := os.RemoveAll(node); err != nil {
			t.Fatal(err)
		}
	}
	ports := map[string]map[string]int{"queue-0": s.Ports()["queue-0"]} // one node is enough to check a backup
	runCommand(t, []string{"QUEUE_NAME=queue-0", "QUEUE_DATA_DIR=" + nodes[0], "QUEUE_MEMBERS=" + formatMembers(ports)},
		filepath.Join(cluster.Bin(), "queue"), "restore", backup)
	startStack(t, cluster.Bin(), dir, newFakeFunctions(t), 1, "SLIMFAAS_LOCAL_TLS=true").verifyContents(index)
}

// verifySecretsUnchanged fails the test for each secret file in dir that is missing or has changed. Other
// programs depend on these secrets, so an upgrade must keep them. CA files may change after CAKeptUntil.
func (index fixtureIndex) verifySecretsUnchanged(t *testing.T, before map[string]string, dir string) {
	t.Helper()
	now := hashFiles(t, dir)
	for _, name := range slices.Sorted(maps.Keys(before)) {
		isCA := strings.HasPrefix(filepath.Base(name), "ca.")
		if now[name] != before[name] && (!isCA || time.Now().Before(index.CAKeptUntil)) {
			t.Errorf("%s/%s has gone or changed", filepath.Base(dir), name)
		}
	}
}

// verifyContents checks that the stack has everything in the index. It changes nothing.
func (s *stack) verifyContents(index fixtureIndex) {
	s.t.Helper()
	for _, path := range slices.Sorted(maps.Keys(index.Responses)) {
		if strings.HasPrefix(path, "/explain/") {
			// A newly elected scaler needs a moment before it serves /explain.
			_ = cluster.Poll(s.t.Context(), 15*time.Second, func() error {
				if diff := diffJSON("", index.Responses[path], s.getJSON(path)); len(diff) > 0 {
					return errors.New(diff[0])
				}
				return nil
			})
		}
		expectPreserved(s.t, "GET "+path, index.Responses[path], s.getJSON(path))
	}
	for path, before := range index.Data {
		expectPreserved(s.t, "/data/"+path, before, s.dataFingerprint(path))
	}
	for id, c := range index.Calls {
		if c.Result != "" {
			status, header, body := s.send(http.MethodGet, "/async-calls/"+id+"/result", "", nil)
			if status != http.StatusCreated || string(body) != c.Result || header.Get("X-Kept") != "yes" {
				s.t.Errorf("the result of call %s: %d %s, not %s", id, status, body, c.Result)
			}
		}
		if c.Key != "" {
			path := "/async-function/" + c.Function + c.Target
			status, header, body := s.send(c.Method, path, c.Text, c.requestHeaders())
			if now := header.Get("SlimFaas-Element-Id"); status != http.StatusAccepted || now != id {
				s.t.Errorf("key %s of call %s: %d %s %s", c.Key, id, status, now, body)
			}
			status, _, body = s.send(c.Method, path, "another", c.requestHeaders())
			if status != http.StatusUnprocessableEntity {
				s.t.Errorf("key %s with another request: %d %s", c.Key, status, body)
			}
		}
	}
}

// verifyDelivery unblocks the functions, redrives the dead letters, and checks that all pending calls and job
// runs succeed.
func (s *stack) verifyDelivery(index fixtureIndex) {
	s.t.Helper()
	close(s.functions.unblocked)
	status, _, body := s.send(http.MethodPost, "/dead-letters/"+fnRefuses+"/redrive", "", nil)
	if strings.TrimSpace(string(body)) != fmt.Sprintf(`{"Redriven":%d}`, index.DeadLetters) {
		s.t.Errorf("redriving dead letters: %d %s", status, body)
	}
	for id, c := range index.Calls {
		switch {
		case c.Function == fnCallback:
			status, _, body := s.send(http.MethodPost, "/async-function-callback/callback/"+id+"/success", "", nil)
			if status != http.StatusOK {
				s.t.Errorf("calling back for %s: %d %s", id, status, body)
			}
		case c.Pending || c.Function == fnRefuses:
			err := cluster.Poll(s.t.Context(), 20*time.Second, func() error {
				if got := s.functions.lastRequest(id); got != c.request {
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
		if state := s.waitForFinalState(id); state != "Succeeded" {
			s.t.Errorf("call %s of %s is %s", id, c.Function, state)
		}
	}
	for path, before := range index.Responses {
		if run, ok := before.(map[string]any); ok && run["State"] == "Queued" && strings.HasPrefix(path, "/job/") {
			if now, _ := s.getJSON(path + "?wait=30s").(map[string]any); now["State"] != "Succeeded" {
				s.t.Errorf("%s, which waited for a function: %v", path, now)
			}
		}
	}
}

// waitForFinalState waits up to 20 seconds for a call to finish, and returns its state.
func (s *stack) waitForFinalState(id string) string {
	s.t.Helper()
	fields, _ := s.getJSON("/async-calls/" + id + "?wait=20s").(map[string]any)
	state, _ := fields["State"].(string)
	return state
}

// expectPreserved fails the test for each value in before that is missing or different in now.
func expectPreserved(t *testing.T, what string, before, now any) {
	t.Helper()
	for _, diff := range diffJSON("", before, now) {
		t.Errorf("%s: %s", what, diff)
	}
}

// diffJSON describes the values of before that are missing or different in now. New object fields are
// allowed.
func diffJSON(path string, before, now any) (all []string) {
	switch b := before.(type) {
	case map[string]any:
		n, ok := now.(map[string]any)
		if !ok {
			return []string{fmt.Sprintf("%s is no object: %v", path, now)}
		}
		for _, name := range slices.Sorted(maps.Keys(b)) {
			if value, present := n[name]; present {
				all = append(all, diffJSON(path+"."+name, b[name], value)...)
			} else {
				all = append(all, fmt.Sprintf("%s.%s is gone", path, name))
			}
		}
	case []any:
		n, ok := now.([]any)
		if !ok || len(n) != len(b) {
			return []string{fmt.Sprintf("%s was a list of %d, and is %v", path, len(b), now)}
		}
		for i := range b {
			all = append(all, diffJSON(fmt.Sprintf("%s[%d]", path, i), b[i], n[i])...)
		}
	default:
		if !reflect.DeepEqual(before, now) {
			all = append(all, fmt.Sprintf("%s was %v, and is %v", path, before, now))
		}
	}
	return all
}
