// Package stored checks that the current programs can read the data of earlier releases. A fixture in
// testdata is the archived state directory of a local stack, with a JSON index of its contents. Everything in
// the index must still be there, and every pending call must be delivered intact.
package stored

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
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
			harness.LimitedParallel(t)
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
	statePath, backup := filepath.Join(dir, stateDir), filepath.Join(dir, backupFile)
	nodeDirs, err := filepath.Glob(filepath.Join(statePath, "queue-*"))
	if err != nil || len(nodeDirs) != 3 {
		t.Fatalf("node directories = %v, %v, want 3", nodeDirs, err)
	}
	pathsToInspect := slices.Clone(nodeDirs)
	_, err = os.Stat(backup)
	if err == nil {
		pathsToInspect = append(pathsToInspect, backup)
	}
	var wg sync.WaitGroup
	for _, path := range pathsToInspect {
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
	s.verifyFormat(index)
	s.verifyDelivery(index)
	s.verifyStreamDelivery(index)
	index.verifySecretsUnchanged(t, index.Secrets, filepath.Join(statePath, "secrets"))
	s.Stop(syscall.SIGTERM)

	// The command changes file owners to the containers' users, which requires root.
	if certs := filepath.Join(dir, certsDir); len(index.Certificates) > 0 && os.Geteuid() == 0 {
		runCommand(t, nil, filepath.Join(cluster.Bin(), "scaler"), "certs", "init", "--dir", certs)
		index.verifySecretsUnchanged(t, index.Certificates, certs)
	}
	if len(pathsToInspect) == len(nodeDirs) {
		return // this fixture has no backup
	}

	for _, node := range nodeDirs {
		if err := os.RemoveAll(node); err != nil {
			t.Fatal(err)
		}
	}
	ports := map[string]map[string]int{"queue-0": s.Ports()["queue-0"]} // one node is enough to check a backup
	runCommand(t, []string{"QUEUE_NAME=queue-0", "QUEUE_DATA_DIR=" + nodeDirs[0], "QUEUE_MEMBERS=" + formatMembers(ports)},
		filepath.Join(cluster.Bin(), "queue"), "restore", backup)
	startStack(t, cluster.Bin(), dir, newFakeFunctions(t), 1, "SLIMFAAS_LOCAL_TLS=true").verifyContents(index)
}

// verifySecretsUnchanged fails the test for each secret file in dir that is missing or has changed. Other
// programs depend on these secrets, so an upgrade must keep them. CA files may change after CAKeptUntil.
func (index fixtureIndex) verifySecretsUnchanged(t *testing.T, originalHashes map[string]string, dir string) {
	t.Helper()
	currentHashes := hashFiles(t, dir)
	for _, name := range slices.Sorted(maps.Keys(originalHashes)) {
		isCA := strings.HasPrefix(filepath.Base(name), "ca.")
		if currentHashes[name] != originalHashes[name] && (!isCA || time.Now().Before(index.CAKeptUntil)) {
			t.Errorf("%s/%s has gone or changed", filepath.Base(dir), name)
		}
	}
}

// verifyContents checks that the stack has everything in the index. It changes nothing.
func (s *stack) verifyContents(index fixtureIndex) {
	s.t.Helper()
	for _, path := range slices.Sorted(maps.Keys(index.Responses)) {
		if strings.HasPrefix(path, "/explain/") || strings.HasPrefix(path, "/async-calls/") {
			// A newly elected scaler needs a moment before it serves /explain, and to publish the function table,
			// from which a call's MaxTries comes.
			err := cluster.Await(s.t.Context(), 15*time.Second, func() error {
				if diff := diffJSON("", index.Responses[path], s.getJSON(path)); len(diff) > 0 {
					return errors.New(diff[0])
				}
				return nil
			})
			if err == nil {
				continue // another read could meet the next election
			}
		}
		expectPreserved(s.t, "GET "+path, index.Responses[path], s.getJSON(path))
	}
	for path, before := range index.Data {
		expectPreserved(s.t, "/data/"+path, before, s.dataFingerprint(path))
	}
	s.verifyStreamBodies(index)
	for id, call := range index.Calls {
		if call.Result != "" {
			status, header, body := s.send(http.MethodGet, "/async-calls/"+id+"/result", "", nil)
			if status != http.StatusCreated || string(body) != call.Result || header.Get("X-Kept") != "yes" {
				s.t.Errorf("the result of call %s: %d %s, not %s", id, status, body, call.Result)
			}
		}
		if call.Key != "" {
			path := "/async-function/" + call.Function + call.Target
			status, header, body := s.send(call.Method, path, call.Text, call.requestHeaders())
			if returnedID := header.Get("SlimFaas-Element-Id"); status != http.StatusAccepted || returnedID != id {
				s.t.Errorf("key %s of call %s: %d %s %s", call.Key, id, status, returnedID, body)
			}
			status, _, body = s.send(call.Method, path, "another", call.requestHeaders())
			if status != http.StatusUnprocessableEntity {
				s.t.Errorf("key %s with another request: %d %s", call.Key, status, body)
			}
		}
	}
}

// verifyFormat checks the format that `queue status` reports. It must cover the fixture's contents, and allow the way
// back to 4274c7bb, because no fixture has used a later feature.
func (s *stack) verifyFormat(index fixtureIndex) {
	s.t.Helper()
	var status struct {
		Format struct {
			Log, State int
			Features   []string
		}
	}
	args := []string{
		"status", "--json", "--api", fmt.Sprint("127.0.0.1:", s.Ports()["queue-0"]["api"]),
		"--secrets", filepath.Join(s.State, "secrets", "queue-0"),
	}
	s.Eventually(testkit.Deadline, "queue status succeeds", func() error {
		out, err := exec.CommandContext(s.t.Context(), filepath.Join(s.binDir, "queue"), args...).Output()
		return errors.Join(err, json.Unmarshal(out, &status))
	})
	format := status.Format
	s.t.Logf("format: %+v", format)
	isInRange := format.Log >= 1 && format.Log <= 9 && format.State >= 4 && format.State <= 7
	lacksData := len(index.Data) > 0 && !slices.Contains(format.Features, "data")
	if !isInRange || lacksData || slices.Contains(format.Features, "schedule") {
		s.t.Error("queue status reports the wrong format")
	}
}

// verifyDelivery unblocks the functions, redrives the dead letters, and checks that all pending calls and job
// runs succeed.
func (s *stack) verifyDelivery(index fixtureIndex) {
	s.t.Helper()
	close(s.functions.unblocked)
	status, _, body := s.send(http.MethodPost, "/dead-letters/"+fnReturns400+"/redrive", "", nil)
	if strings.TrimSpace(string(body)) != fmt.Sprintf(`{"Redriven":%d}`, index.DeadLetters) {
		s.t.Errorf("redriving dead letters: %d %s", status, body)
	}
	for id, call := range index.Calls {
		switch {
		case call.Function == fnReturns202:
			status, _, body := s.send(http.MethodPost, "/async-function-callback/callback/"+id+"/success", "", nil)
			if status != http.StatusOK {
				s.t.Errorf("calling back for %s: %d %s", id, status, body)
			}
		case call.AwaitsDelivery || call.Function == fnReturns400:
			err := cluster.Await(s.t.Context(), 20*time.Second, func() error {
				if got := s.functions.lastRequest(id); got != call.request {
					return fmt.Errorf("the function got %+v", got)
				}
				return nil
			})
			if err != nil {
				s.t.Errorf("call %s %+v: %v", id, call.request, err)
			}
		default:
			continue
		}
		if state := s.waitForFinalState(id); state != "Succeeded" {
			s.t.Errorf("call %s of %s is %s", id, call.Function, state)
		}
	}
	for path, before := range index.Responses {
		if run, ok := before.(map[string]any); ok && run["State"] == "Queued" && strings.HasPrefix(path, "/job/") {
			if currentRun, _ := s.getJSON(path + "?wait=30s").(map[string]any); currentRun["State"] != "Succeeded" {
				s.t.Errorf("%s, which waited for a function: %v", path, currentRun)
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

// expectPreserved fails the test for each value in before that is missing or different in current.
func expectPreserved(t *testing.T, label string, before, current any) {
	t.Helper()
	for _, diff := range diffJSON("", before, current) {
		t.Errorf("%s differs from what was stored: %s", label, diff)
	}
}

// diffJSON describes the values of before that are missing or different in current. New object fields are
// allowed.
func diffJSON(path string, before, current any) (diffs []string) {
	switch oldValue := before.(type) {
	case map[string]any:
		newValue, ok := current.(map[string]any)
		if !ok {
			return []string{fmt.Sprintf("%s is no object: %v", path, current)}
		}
		for _, name := range slices.Sorted(maps.Keys(oldValue)) {
			if value, present := newValue[name]; present {
				diffs = append(diffs, diffJSON(path+"."+name, oldValue[name], value)...)
			} else {
				diffs = append(diffs, fmt.Sprintf("%s.%s is gone", path, name))
			}
		}
	case []any:
		newValue, ok := current.([]any)
		if !ok || len(newValue) != len(oldValue) {
			return []string{fmt.Sprintf("%s was a list of %d, and is %v", path, len(oldValue), current)}
		}
		for i := range oldValue {
			diffs = append(diffs, diffJSON(fmt.Sprintf("%s[%d]", path, i), oldValue[i], newValue[i])...)
		}
	default:
		if !reflect.DeepEqual(before, current) {
			diffs = append(diffs, fmt.Sprintf("%s was %v, and is %v", path, before, current))
		}
	}
	return diffs
}
