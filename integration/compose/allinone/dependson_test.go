//go:build compose

package allinone

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// hostProgramsHeader defines services that run the programs of this machine, so that the tests need no registry.
const hostProgramsHeader = `x-private: &private
  image: ` + demoImage + `
  stop_grace_period: 2s
  volumes: ["/bin:/bin:ro", "/usr:/usr:ro", "/lib:/lib:ro", "/lib64:/lib64:ro", ".:/project:ro"]
x-shared: &shared {<<: *private, networks: [default, proxy]}
x-fn: &fn {SlimFaas/Function: "true"}
networks: {proxy: {external: true}}
services:
`

func isCompose1(t *testing.T) bool {
	t.Helper()
	return strings.HasPrefix(runCommand(t, "", "sh", "-c", "$COMPOSE version --short"), "1.")
}

// skipOnCompose1 skips a test that needs depends_on in labels, which version 1 does not write.
func skipOnCompose1(t *testing.T) {
	t.Helper()
	if isCompose1(t) {
		t.Skip("it needs Compose 2 or later: run .ci/run e2e-compose")
	}
}

// generateProject returns a file in which web needs a private Redis through a random chain of functions and one-shot
// steps, and a worker depends on some part of that. web serves only if Redis is ready at its start.
func generateProject(seed uint64) (file string, steps []string) {
	random := rand.New(rand.NewPCG(seed, 0))
	file = hostProgramsHeader + `  db:
    <<: *private
    labels: *fn
    entrypoint: [sh, -c, "sleep 1; exec redis-server --protected-mode no --save ''"]
    healthcheck: {test: [CMD, redis-cli, -e, ping], interval: 1s, retries: 60}
`
	chain := []string{"db: {condition: service_healthy}"}
	length := 1 + int(seed%3)
	surelyOneShot := random.IntN(length)
	for i := range length {
		name := fmt.Sprint("link", i)
		settings := "<<: *shared, labels: *fn"
		condition := "service_started"
		if i == surelyOneShot || random.IntN(3) == 0 {
			settings = []string{"<<: *private", settings}[seed%2] + ", entrypoint: [redis-cli, -e, -h, db, ping]"
			condition = "service_completed_successfully"
			steps = append(steps, name)
		}
		file += fmt.Sprintf("  %s: {%s, depends_on: {%s}}\n", name, settings, chain[i])
		chain = append(chain, fmt.Sprintf("%s: {condition: %s}", name, condition))
	}
	return file + fmt.Sprintf(`  worker: {<<: *shared, labels: *fn, depends_on: {%s}}
  web:
    <<: *shared
    labels: *fn
    entrypoint: [sh, -c, "redis-cli -e -h db ping && exec /demo-function; sleep 999"]
    depends_on: {%s}
`, chain[random.IntN(len(chain))], chain[length]), steps
}

func (p composeProject) runningServices() []string {
	p.t.Helper()
	return slices.Sorted(strings.FieldsSeq(docker(p.t, "ps", "--format", `{{.Label "com.docker.compose.service"}}`,
		"--filter", "label=com.docker.compose.project="+filepath.Base(p.dir))))
}

func (p composeProject) startTimes(services ...string) (times string) {
	p.t.Helper()
	for _, service := range services {
		times += docker(p.t, "inspect", "-f", "{{.State.StartedAt}}", p.containerOf(service))
	}
	return times
}

// putToSleep puts functions to sleep one after another.
func (p composeProject) putToSleep(functions ...string) {
	p.t.Helper()
	for _, name := range functions {
		eventually(p.t, name+" sleeps", func() error {
			if out := runEdgeCommand(p.t, "sleep "+name); slices.Contains(p.runningServices(), name) {
				return fmt.Errorf("it runs: %s", out)
			}
			return nil
		})
	}
}

func TestWakeDoesWhatComposeUpDoes(t *testing.T) {
	skipOnCompose1(t)
	projects := uint64(1)
	if os.Getenv("SLIMFAAS_FULL") != "" {
		projects = 5
	}
	for seed := range projects {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			startOnProxyNetwork(t)
			file, steps := generateProject(seed)
			p := newProject(t, "generated")
			p.write(file)
			p.compose("up", "--no-start")
			p.compose("up", "-d", "web")
			want := p.runningServices()
			stepsRanAt := p.startTimes(steps...)
			dependentsFirst := slices.Clone(want)
			slices.Reverse(dependentsFirst)
			eventually(t, "web serves", helloCheck(t, "web"))
			for _, command := range []string{"stop", "kill", "sleep"} {
				awaitOutput(t, "explain web", "unless it is called", true) // the last call has been reported
				if command == "sleep" {
					p.putToSleep(dependentsFirst...)
				} else {
					p.compose(command)
					for _, name := range want {
						awaitOutput(t, "explain "+name, "it was stopped manually", true)
					}
					docker(t, "restart", proxyContainer) // only then does a call end the stops
					awaitListed(t, "web")
				}
				if err := helloCheck(t, "web")(); err != nil {
					t.Fatalf("after a %s: %v\n%s\n%s", command, err, runEdgeCommand(t, "ls"), file)
				}
				if got := p.runningServices(); !slices.Equal(got, want) || p.startTimes(steps...) != stepsRanAt {
					t.Fatalf("after a %s, %q run; want %q, and no step to run again\n%s", command, got, want, file)
				}
			}
		})
	}
}

func TestFailedDependencyHoldsOnlyWhatComposeWouldHold(t *testing.T) {
	testkit.SkipIfShort(t)
	skipOnCompose1(t)
	startOnProxyNetwork(t)
	p := newProject(t, "failed")
	p.write(hostProgramsHeader + `  sidecar: {<<: *shared, labels: *fn, healthcheck: {test: [CMD, missing], interval: 1s}}
  crashing: {<<: *shared, labels: *fn, command: [fail, broken], restart: unless-stopped}
  web: {<<: *shared, labels: *fn, depends_on: [sidecar, crashing]}
  strict: {<<: *shared, labels: *fn, depends_on: {sidecar: {condition: service_healthy}}}
  report:
    <<: *shared
    command: [echo, reported]
    labels: {SlimFaas/Job: "true"}
    depends_on: [sidecar]
`)
	p.compose("up", "--no-start")
	awaitOutput(t, "explain web", "Depends on: crashing, sidecar", true)
	// The scaler responds to explain. An edge that is just starting gets the function a moment later.
	eventually(t, "the edge lists web", func() error {
		if _, body, _ := sendRequest(t, http.MethodGet, "/status-functions"); !strings.Contains(body, `"web"`) {
			return fmt.Errorf("it lists %s", body)
		}
		return nil
	})
	if err := helloCheck(t, "web")(); err != nil {
		t.Fatalf("calling web: %v, want 200\nexplain web:\n%s", err, runEdgeCommand(t, "explain web"))
	}
	expectJobOutput(t, "report", "reported")
	runEdgeCommand(t, "wake strict")
	awaitOutput(t, "explain strict", "waiting for its dependencies: sidecar", true)
}

func TestWorkerKeepsItsDependencyAwakeUntilThatIsCalled(t *testing.T) {
	testkit.SkipIfShort(t)
	startOnProxyNetwork(t)
	p := startProject(t, "shop", projectHeader+`  db: {<<: *demo, labels: {<<: *fn, SlimFaas/TimeoutSecondBeforeSetReplicasMin: "5"}}
  worker: {<<: *demo, depends_on: [db]}
`)
	if isCompose1(t) {
		t.Skip("Compose 1 does not record the depends_on of the worker")
	}
	const reason = "the running service worker depends on it"
	awaitOutput(t, "explain db", reason, true)
	runEdgeCommand(t, "wake db") // as before a backup
	awaitOutput(t, "explain db", reason, true)
	eventually(t, "db responds", helloCheck(t, "db"))
	p.awaitState("db", "exited")
}
