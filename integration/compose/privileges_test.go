//go:build compose

package compose

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// testPrivileges checks which containers have the engine's socket, capabilities or root, and how little
// docker-driver allows a caller who holds a scaler's token.
func testPrivileges(t *testing.T, s *stack) {
	t.Run("only docker-driver has the socket, and it listens on no port", func(t *testing.T) {
		testOnlyDriverHasSocket(t, s)
	})
	t.Run("with a stolen token", func(t *testing.T) { testStolenScalerToken(t, s) })
	t.Run("the edge can write temporary files", func(t *testing.T) { testEdgeTempDir(t, s) })
}

func testEdgeTempDir(t *testing.T, s *stack) {
	id := s.listContainers(t, "edge", "running")[0]
	dir := "/tmp"
	for line := range strings.Lines(s.docker(t, "inspect", "-f", "{{range .Config.Env}}{{println .}}{{end}}", id)) {
		if value, ok := strings.CutPrefix(strings.TrimSpace(line), "TMPDIR="); ok {
			dir = value
		}
	}
	info, err := os.Stat(fmt.Sprintf("/proc/%d/root%s", s.inspect(t, id).State.Pid, dir))
	if err != nil {
		t.Fatal(err)
	}
	if info.Mode().Perm() != 0o777 {
		t.Errorf("%s has the mode %v, want it writable for every user", dir, info.Mode())
	}
}

func testOnlyDriverHasSocket(t *testing.T, s *stack) {
	var containers []struct {
		Name   string
		State  struct{ Pid int }
		Config struct{ Labels map[string]string }
		Mounts []struct{ Source, Destination string }
	}
	eventually(t, "no listed clone is gone before its inspection", func() error {
		ids := strings.Fields(s.docker(t, "ps", "-q", "--filter", "label=com.docker.compose.project="+project))
		inspected, err := s.runCommand(nil, "docker", append([]string{"inspect"}, ids...)...)
		if err != nil {
			return err
		}
		return json.Unmarshal([]byte(inspected), &containers)
	})
	socketHolders := 0
	for _, c := range containers {
		service := c.Config.Labels["com.docker.compose.service"]
		status, err := processStatus(c.State.Pid)
		isFunction := c.Config.Labels["SlimFaas/Function"] != "" // it may have gone to sleep since it was listed
		if err != nil && !isFunction {
			t.Fatalf("reading the process status of %s: %v", c.Name, err)
		}
		if strings.Trim(status["CapEff"]+status["CapPrm"]+status["CapAmb"], "0") != "" {
			t.Errorf("%s has the capabilities %s", c.Name, status["CapPrm"])
		}
		for _, m := range c.Mounts {
			if m.Source != s.socket.path && !strings.Contains(m.Destination, "docker.sock") {
				continue
			}
			socketHolders++
			if service != "docker-driver" {
				t.Errorf("%s has the engine's socket", c.Name)
			}
		}
		if service != "docker-driver" {
			if uid := strings.Fields(status["Uid"]); slices.Contains(uid, "0") {
				t.Errorf("%s runs as user %s", c.Name, uid)
			}
			continue
		}
		for _, file := range []string{"tcp", "tcp6"} {
			for _, address := range listeningAddresses(t, c.State.Pid, file) {
				t.Errorf("docker-driver listens on %s", address)
			}
		}
	}
	if socketHolders != 1 {
		t.Errorf("%d containers have the socket", socketHolders)
	}
}

func processStatus(pid int) (map[string]string, error) {
	raw, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return nil, err
	}
	status := map[string]string{}
	for line := range strings.Lines(string(raw)) {
		name, value, _ := strings.Cut(line, ":")
		status[name] = strings.TrimSpace(value)
	}
	return status, nil
}

// listeningAddresses returns the listening sockets in a process's network namespace, in the notation of
// /proc/net/<file>. It omits the engine's DNS server, which every container has.
func listeningAddresses(t *testing.T, pid int, file string) (addresses []string) {
	t.Helper()
	raw, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/%s", pid, file))
	if err != nil {
		t.Fatal(err)
	}
	const stateListen, engineDNSPrefix = "0A", "0B00007F:"
	for line := range strings.Lines(string(raw)) {
		if fields := strings.Fields(line); len(fields) > 3 && fields[3] == stateListen &&
			!strings.HasPrefix(fields[1], engineDNSPrefix) {
			addresses = append(addresses, fields[1])
		}
	}
	return addresses
}

// testStolenScalerToken calls docker-driver as a compromised scaler would, and checks that only functions can
// be affected.
func testStolenScalerToken(t *testing.T, s *stack) {
	unrelatedID := s.createFunction(t, "stranger-e2e", func(c *containerSpec) { c.Labels = nil })
	s.docker(t, "start", unrelatedID)
	const twoReplicaFunction = "pair-e2e" // its second replica is a container that SlimFaas creates
	s.createFunction(t, twoReplicaFunction, func(c *containerSpec) { c.Labels["SlimFaas/ReplicasAtStart"] = "2" })
	waitUntilDiscovered(t, twoReplicaFunction)
	if status, respBody, _ := sendIgnoringError(http.MethodPost, edgeURL+"/wake-function/"+twoReplicaFunction,
		""); status != http.StatusNoContent {
		t.Fatalf("POST /wake-function/%s = %d %s, want 204", twoReplicaFunction, status, respBody)
	}
	hasReplicas := func(n int) func() error {
		return func() error {
			if ids := strings.Fields(s.docker(t, "ps", "-q", "--filter", "name=^"+twoReplicaFunction)); len(ids) != n {
				return fmt.Errorf("%q run", ids)
			}
			return nil
		}
	}
	eventually(t, "it has two replicas", hasReplicas(2))
	startedAt := time.Now()

	scalerRootFS := fmt.Sprintf("/proc/%d/root", s.inspect(t, s.listContainers(t, "scaler", "running")[0]).State.Pid)
	token, err := os.ReadFile(filepath.Join(scalerRootFS, "secrets/token-local"))
	if err != nil {
		t.Fatal(err)
	}
	driverClient := &http.Client{
		Timeout: waitTimeout,
		Transport: &http.Transport{DialContext: func(
			ctx context.Context, _, _ string,
		) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "unix", filepath.Join(scalerRootFS, "run/slimfaas", wire.LocalSocket))
		}},
	}
	request := func(method, path, token string, body any) (int, string) {
		text, err := json.Marshal(body)
		if err != nil {
			t.Fatal(err)
		}
		r, err := http.NewRequestWithContext(t.Context(), method, "http://local"+path, strings.NewReader(string(text)))
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Authorization", "Bearer "+token)
		response, err := driverClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		respBody, err := io.ReadAll(response.Body)
		if err != nil {
			t.Fatal(err)
		}
		return response.StatusCode, string(respBody)
	}
	scalerToken := strings.TrimSpace(string(token))

	if status, _ := request(http.MethodGet, wire.LocalPathStatus, "guessed", nil); status != http.StatusUnauthorized {
		t.Errorf("without the token: %d", status)
	}
	for _, path := range []string{
		"/containers/json", "/v1.41/containers/json", "/v1.41/containers/" + unrelatedID + "/start", "/v1/create",
		"/v1/../containers/json",
	} {
		for _, method := range []string{http.MethodGet, http.MethodPost} {
			if status, respBody := request(method, path, scalerToken, nil); status == http.StatusOK {
				t.Errorf("%s %s with the scaler's token = %d %s, want a refusal", method, path, status, respBody)
			}
		}
	}
	for _, name := range []string{
		unrelatedID, unrelatedID[:12], "stranger-e2e", "edge", "queue-0", "docker-driver", "../containers/" + unrelatedID, "",
	} {
		for _, replicas := range []int{0, 3} {
			if status, respBody := request(http.MethodPost, wire.LocalPathScale, scalerToken,
				wire.LocalScale{Function: name, Replicas: replicas, Epoch: 1 << 40}); status != http.StatusNotFound {
				t.Errorf("scaling %q to %d = %d %s, want 404", name, replicas, status, respBody)
			}
		}
		if status, respBody := request(http.MethodPost, wire.LocalPathWake, scalerToken,
			wire.LocalWake{Function: name}); status != http.StatusNotFound {
			t.Errorf("waking %q = %d %s, want 404", name, status, respBody)
		}
	}
	edges := s.listContainers(t, "edge", "running")
	status, respBody := request(http.MethodGet, wire.LocalPathStatus, scalerToken, nil)
	var agentStatus wire.LocalStatus
	if err := json.Unmarshal([]byte(respBody), &agentStatus); err != nil {
		t.Fatalf("GET %s = %d %s, want the status as JSON: %v", wire.LocalPathStatus, status, respBody, err)
	}
	// A scale-down stops only the function's own replicas, whichever containers the request names as victims.
	text := s.fetchExplanationJSON(t, twoReplicaFunction)
	var leader struct{ Epoch uint64 }
	if err := json.Unmarshal([]byte(text), &leader); err != nil {
		t.Fatal(err)
	}
	for _, workload := range agentStatus.Workloads {
		if workload.Name != twoReplicaFunction {
			continue
		}
		status, respBody = request(http.MethodPost, wire.LocalPathScale, scalerToken, wire.LocalScale{
			Function:   workload.Name,
			Replicas:   1,
			Victims:    append([]string{unrelatedID, "stranger-e2e"}, edges...),
			Epoch:      leader.Epoch,
			IfRevision: workload.Revision,
		})
		if status != http.StatusOK {
			t.Errorf("scaling a function: %d %s", status, respBody)
		}
	}
	eventually(t, "it has one replica less", hasReplicas(1))
	if edgesAfter := s.listContainers(t, "edge", "running"); !slices.Equal(edgesAfter, edges) ||
		s.inspect(t, unrelatedID).State.Status != "running" {
		t.Errorf("edges %q became %q, the unrelated container is %s",
			edges, edgesAfter, s.inspect(t, unrelatedID).State.Status)
	}
	checkOnlyFunctionsChanged(t, s, startedAt)
}

// checkOnlyFunctionsChanged checks in the engine's event log that only function containers have changed since
// the given time.
func checkOnlyFunctionsChanged(t *testing.T, s *stack, startedAt time.Time) {
	t.Helper()
	args := []string{
		"events", "--since", fmt.Sprintf("%d.%09d", startedAt.Unix(), startedAt.Nanosecond()), "--until",
		fmt.Sprint(time.Now().Unix() + 1), "--format", "{{json .}}",
	}
	for _, event := range []string{
		"create", "start", "stop", "kill", "die", "destroy", "pause", "unpause", "rename", "update",
	} {
		args = append(args, "--filter", "event="+event)
	}
	eventCount := 0
	for line := range strings.Lines(s.docker(t, append(args, "--filter", "type=container")...)) {
		var event struct {
			Action string
			Actor  struct{ Attributes map[string]string }
		}
		if err := json.Unmarshal([]byte(line), &event); err != nil {
			t.Fatalf("decoding the Docker event %q: %v", line, err)
		}
		eventCount++
		if event.Actor.Attributes["SlimFaas/Function"] != "true" {
			t.Errorf("%s of %s, which is no function", event.Action, event.Actor.Attributes["name"])
		}
	}
	if eventCount == 0 {
		t.Error("the engine recorded nothing, not even the replica that was stopped")
	}
}
