//go:build compose

package compose

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// shopProject is a second Compose project that contains functions.
type shopProject struct {
	*stack
	image      string
	isCompose1 bool
	// deployedAt is when the last Compose command ended.
	deployedAt time.Time
}

func (s *shopProject) runCompose(t *testing.T, args ...string) {
	t.Helper()
	argv := append(strings.Fields(os.Getenv("COMPOSE")), "-p", "slimfaas-e2e-shop", "-f",
		"integration/compose/testdata/shop.yaml")
	if _, err := s.runCommand([]string{"SHOP_IMAGE=" + s.image}, argv[0], append(argv[1:], args...)...); err != nil {
		t.Fatal(err)
	}
	s.deployedAt = time.Now()
}

// mayWakeAt returns when SlimFaas may start a container after a user's action that ended at endedAt. It leaves the
// containers of Compose 1 alone for the time that docs/operations/docker.md gives.
func (s *shopProject) mayWakeAt(action string, endedAt time.Time) time.Time {
	const afterDeployment = 10 * time.Second
	isLeftAlone := s.isCompose1 && slices.Contains([]string{"stop", "kill", "crash"}, action)
	if until := s.deployedAt.Add(afterDeployment); isLeftAlone && until.After(endedAt) {
		return until
	}
	return endedAt
}

// stopAndWake runs a docker command that stops a container, and then wakes its function as an operator.
func (s *shopProject) stopAndWake(t *testing.T, command, id, service string) {
	t.Helper()
	s.docker(t, command, id)
	// The wake must follow the stop, and `docker kill` may return before the container has exited.
	eventually(t, "the container has stopped", func() error {
		if s.inspect(t, id).State.Status == "running" {
			return errNotYet
		}
		return nil
	})
	if status, body, _ := sendIgnoringError(http.MethodPost, operatorURL+"/wake-function/"+service, ""); status != 204 {
		t.Fatalf("the wake of %s got %d %s, want 204", service, status, body)
	}
}

// unpauseAndUp runs `up -d` as a user must: with or without SlimFaas, Compose 5 refuses it while a container is paused.
func (s *shopProject) unpauseAndUp(t *testing.T) {
	t.Helper()
	paused := s.docker(t, "ps", "-q", "--filter", "status=paused",
		"--filter", "label=com.docker.compose.project=slimfaas-e2e-shop")
	for id := range strings.FieldsSeq(paused) {
		s.docker(t, "unpause", id)
	}
	s.runCompose(t, "up", "-d")
}

// listOriginalsAndClones returns the containers of a service that the user created, and their clones, the
// copies that SlimFaas made of them to add replicas.
func (s *shopProject) listOriginalsAndClones(t *testing.T, service string, running bool) (originals, clones []string) {
	t.Helper()
	args := []string{
		"ps", "-a", "--no-trunc", "--filter", "label=com.docker.compose.service=" + service, "--format",
		`{{.ID}} {{.Label "slimfaas.io/clone-of"}}`,
	}
	if running {
		args = append(args, "--filter", "status=running")
	}
	for line := range strings.Lines(s.docker(t, args...)) {
		switch fields := strings.Fields(line); len(fields) {
		case 1:
			originals = append(originals, fields[0])
		case 2:
			clones = append(clones, fields[0])
		}
	}
	return originals, clones
}

// checkConverged calls a function and returns an error unless its containers match its status: every running
// container is a ready replica, exactly one container is the user's, and there are no surplus clones.
func (s *shopProject) checkConverged(t *testing.T, service string) error {
	if err := callHello(service); err != nil {
		return err
	}
	var status struct{ NumberReady, NumberRequested int }
	_, body, _ := sendIgnoringError(http.MethodGet, edgeURL+"/status-function/"+service, "")
	if err := json.Unmarshal([]byte(body), &status); err != nil {
		return fmt.Errorf("%s: %w", body, err)
	}
	originals, clones := s.listOriginalsAndClones(t, service, false)
	runningOriginals, runningClones := s.listOriginalsAndClones(t, service, true)
	maxClones := map[string]int{"shop": 0, "pair": 1}[service]
	if running := len(runningOriginals) + len(runningClones); len(originals) != 1 || len(clones) > maxClones ||
		running != status.NumberReady ||
		running != status.NumberRequested {
		return fmt.Errorf("%d of %d own containers and %d of %d clones run; %s",
			len(runningOriginals), len(originals), len(runningClones), len(clones), body)
	}
	return nil
}

// testRandomUserActions stops, kills and recreates function containers at random, and checks that SlimFaas
// converges after each action.
func testRandomUserActions(t *testing.T, s *stack) {
	testkit.SkipIfShort(t)
	composeVersion, err := s.runCommand(nil, "sh", "-c", "$COMPOSE version --short")
	if err != nil {
		t.Fatal(err)
	}
	shop := &shopProject{
		stack:      s,
		image:      "slimfaas-e2e/shop:1",
		isCompose1: strings.HasPrefix(composeVersion, "1."),
	}
	for _, version := range []string{"1", "2"} {
		container := s.docker(t, "create", demoImage)
		s.docker(t, "commit", "--change", "LABEL version="+version, container, "slimfaas-e2e/shop:"+version)
		s.docker(t, "rm", container)
	}
	shop.runCompose(t, "up", "-d")
	t.Cleanup(func() {
		shop.runCompose(t, "down")
		if err := cluster.Poll(context.WithoutCancel(t.Context()), waitTimeout, func() error {
			// clones are removed just after their originals
			_, err := s.runCommand(nil, "docker", "rmi", "slimfaas-e2e/shop:1", "slimfaas-e2e/shop:2")
			if err != nil && strings.Contains(err.Error(), "No such image") { // an earlier attempt removed one
				return nil
			}
			return err
		}); err != nil {
			t.Error(err)
		}
	})
	s.createFunction(t, "steady", nil)
	waitUntilDiscovered(t, "steady", "shop", "pair")
	if err := callHello("steady"); err != nil {
		t.Fatal(err)
	}

	seed := uint64(time.Now().UnixNano())
	if text := os.Getenv("SEED"); text != "" {
		if seed, err = strconv.ParseUint(text, 10, 64); err != nil {
			t.Fatalf("SEED: %v", err)
		}
	}
	t.Logf("reproduce with SEED=%d", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	load := startLoad("steady", 0)
	var slowestConvergence time.Duration
	actions := map[string]func(id, service string){
		"stop":    func(id, service string) { shop.stopAndWake(t, "stop", id, service) },
		"restart": func(id, _ string) { s.docker(t, "restart", id) },
		"kill":    func(id, service string) { shop.stopAndWake(t, "kill", id, service) },
		"pause":   func(id, service string) { shop.stopAndWake(t, "pause", id, service) },
		"crash": func(id, _ string) { // like the docker commands, returns once the engine has noticed
			before := s.inspect(t, id).State.Pid
			s.killProcess(t, id)
			eventually(t, "the engine knows of the crash", func() error {
				if s.inspect(t, id).State.Pid == before {
					return errNotYet
				}
				return nil
			})
		},
		"rm and up": func(id, _ string) {
			s.docker(t, "rm", "-f", id)
			shop.unpauseAndUp(t)
		},
		"up with another image": func(string, string) {
			shop.image = map[string]string{
				"slimfaas-e2e/shop:1": "slimfaas-e2e/shop:2", "slimfaas-e2e/shop:2": "slimfaas-e2e/shop:1",
			}[shop.image]
			shop.unpauseAndUp(t)
		},
		"down and up": func(string, string) {
			shop.runCompose(t, "down")
			shop.runCompose(t, "up", "-d")
		},
	}
	names := []string{"stop", "restart", "kill", "pause", "crash", "rm and up", "up with another image", "down and up"}
	actionCount := 0
	for startedAt := time.Now(); time.Since(startedAt) < time.Duration(sizeForRun(30, 300))*time.Second; actionCount++ {
		service, name := []string{"shop", "pair"}[random.IntN(2)], names[random.IntN(len(names))]
		originals, _ := shop.listOriginalsAndClones(t, service, true)
		if len(originals) == 0 { // the user has stopped or paused it, and a clone is serving
			originals, _ = shop.listOriginalsAndClones(t, service, false)
			name = "rm and up"
		}
		actionStartedAt := time.Now()
		actions[name](originals[0], service)
		actionEndedAt := time.Now()
		for _, service := range []string{"shop", "pair"} {
			if err := cluster.Poll(t.Context(), waitTimeout, func() error {
				return shop.checkConverged(t, service)
			}); err != nil {
				t.Fatalf("after %s: %s did not converge within %v: %v", name, service, waitTimeout, err)
			}
		}
		convergeTime := time.Since(actionEndedAt)
		t.Logf("%s of %s: took %v, converged %v later",
			name, service, actionEndedAt.Sub(actionStartedAt).Round(time.Millisecond),
			convergeTime.Round(time.Millisecond))
		slowestConvergence = max(slowestConvergence, time.Since(shop.mayWakeAt(name, actionEndedAt)))
	}
	load.stopAndVerify(t,
		fmt.Sprintf("%d actions of users, each right again within %v",
			actionCount, slowestConvergence.Round(time.Millisecond)))
	testkit.CheckDuration(t, "slowest convergence", slowestConvergence, 5*time.Second)
}

// testEngineRestart stops the engine and checks that functions and a job run recover once engine.sh has
// restarted it. It is skipped on an engine that engine.sh did not start.
func testEngineRestart(t *testing.T, s *stack) {
	testkit.SkipIfShort(t)
	t.Helper()
	pidFile := filepath.Join(os.Getenv("ENGINE_DIR"), "run", "pid")
	if os.Getenv("ENGINE_DIR") == "" {
		t.Skip("the engine is not ours: it is not restarted")
	}
	s.createFunction(t, "steady", nil)
	waitUntilDiscovered(t, "steady")
	if err := callHello("steady"); err != nil {
		t.Fatal(err)
	}
	s.createFunction(t, "nap", func(c *containerSpec) {
		c.Entrypoint = []string{"/demo-function", "sleep", "20s"}
		c.Labels = map[string]string{"SlimFaas/Job": "true", "SlimFaas/DefaultVisibility": "Public"}
	})
	runID := startJob(t, "nap", `{}`)
	waitForJobState(t, "nap", runID, "Running")
	text, err := os.ReadFile(pidFile)
	if err != nil {
		t.Fatal(err)
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil {
		t.Fatal(err)
	}
	startedAt := time.Now()
	if err := syscall.Kill(pid, syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the engine has restarted", func() error {
		if currentPID, err := os.ReadFile(pidFile); err != nil || string(currentPID) == string(text) {
			return fmt.Errorf("%w: %w", errNotYet, err)
		}
		_, err := s.runCommand(nil, "docker", "version")
		return err
	})
	engineBackAt := time.Now()
	eventually(t, "functions respond again", func() error { return callHello("steady") })
	s.waitUntilHealthy(t)
	t.Logf("figure the engine restarts: it answers after %v, and functions %v later",
		engineBackAt.Sub(startedAt).Round(time.Millisecond), time.Since(engineBackAt).Round(time.Millisecond))
	run := waitForJobState(t, "nap", runID, "Succeeded", "Failed", "Cancelled")
	var inspected struct {
		Created time.Time
		State   struct{ StartedAt, FinishedAt time.Time }
	}
	if err := json.Unmarshal([]byte(s.docker(t, "inspect", "--format", "{{json .}}", run.Name)), &inspected); err != nil {
		t.Fatal(err)
	}
	// The engine stops all containers at once. If docker-driver outlives the scalers, it removes the run's
	// container as it does for `compose down`, and the run starts over.
	wantAttempts := 2
	if inspected.Created.After(startedAt) {
		wantAttempts = 1
	}
	ranAgain := inspected.State.StartedAt.After(startedAt) &&
		inspected.State.FinishedAt.Sub(inspected.State.StartedAt) > 19*time.Second
	if run.State != "Succeeded" || run.Attempts != wantAttempts || !ranAgain {
		t.Errorf("the run that the engine has interrupted at %v is %+v, in the container %+v", startedAt, run, inspected)
	}
}
