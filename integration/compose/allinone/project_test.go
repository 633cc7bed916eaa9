//go:build compose

package allinone

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// proxyContainer is the SlimFaas of the tests that have several Compose projects. It is on the network "proxy".
const proxyContainer = "slimfaas-proxy"

// projectHeader defines what the services of a project refer to.
const projectHeader = `x-demo: &demo {image: ` + demoImage + `, networks: [proxy], stop_grace_period: 1s}
x-fn: &fn {SlimFaas/Function: "true", SlimFaas/TimeoutSecondBeforeSetReplicasMin: "1"}
networks: {proxy: {external: true}}
services:
`

func skipUnlessFull(t *testing.T) {
	t.Helper()
	if os.Getenv("SLIMFAAS_FULL") == "" {
		t.Skip("too slow for the short suite; make e2e-compose-full runs it")
	}
}

func startOnProxyNetwork(t *testing.T, args ...string) {
	t.Helper()
	docker(t, "network", "create", "proxy")
	t.Cleanup(func() { docker(t, "network", "rm", "proxy") })
	startContainer(t, proxyContainer, append(args,
		"--network", "proxy", "-v", engineSocket()+":/var/run/docker.sock", "-p", "30021:5000", allInOneImage)...)
	// Some steps of a deployment, such as a hook, leave no trace for an agent that starts later.
	eventually(t, "the agent follows the engine's events", func() error {
		logs, err := exec.CommandContext(t.Context(), "docker", "logs", proxyContainer).CombinedOutput()
		if err == nil && !strings.Contains(string(logs), "containers synced") {
			return fmt.Errorf("its log is: %s", logs)
		}
		return err
	})
}

// composeProject is a Compose project that is removed when the test ends.
type composeProject struct {
	t   *testing.T
	dir string
}

func startProject(t *testing.T, name, file string) composeProject {
	t.Helper()
	p := newProject(t, name)
	p.apply(file)
	return p
}

func newProject(t *testing.T, name string) composeProject {
	t.Helper()
	p := composeProject{t, filepath.Join(t.TempDir(), name)}
	if err := os.Mkdir(p.dir, 0o755); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.compose("--profile", "jobs", "down", "-v", "--remove-orphans") })
	return p
}

func (p composeProject) apply(file string) {
	p.t.Helper()
	p.write(file)
	p.compose("up", "-d")
}

func (p composeProject) write(file string) {
	p.t.Helper()
	p.writeFile("docker-compose.yml", file)
}

func (p composeProject) writeFile(name, text string) {
	p.t.Helper()
	if err := os.WriteFile(filepath.Join(p.dir, name), []byte(text), 0o600); err != nil {
		p.t.Fatal(err)
	}
}

func (p composeProject) compose(args ...string) {
	p.t.Helper()
	argv := append(strings.Fields(os.Getenv("COMPOSE")), args...)
	runCommand(p.t, p.dir, argv[0], argv[1:]...)
}

func (p composeProject) containerOf(service string) string {
	p.t.Helper()
	const label = "label=com.docker.compose."
	return docker(p.t, "ps", "-a", "--format", "{{.Names}}", "--filter", label+"oneoff=False",
		"--filter", label+"project="+filepath.Base(p.dir), "--filter", label+"service="+service)
}

func (p composeProject) awaitState(service, want string) {
	p.t.Helper()
	name := p.containerOf(service)
	eventually(p.t, service+" is "+want, func() error {
		if state := containerState(p.t, name); state != want {
			return fmt.Errorf("it is %s: %s", state, runEdgeCommand(p.t, "explain "+service))
		}
		return nil
	})
}

// runEdgeCommand returns the output of a command such as "doctor" on one line, whatever its exit status.
func runEdgeCommand(t *testing.T, command string) string {
	t.Helper()
	args := append([]string{"exec", proxyContainer, "/edge"}, strings.Fields(command)...)
	out, _ := exec.CommandContext(t.Context(), "docker", args...).CombinedOutput()
	return strings.Join(strings.Fields(string(out)), " ")
}

// awaitOutput waits until a command prints the text, or no longer does.
func awaitOutput(t *testing.T, command, text string, isWanted bool) {
	t.Helper()
	eventually(t, fmt.Sprintf("%s prints %q: %v", command, text, isWanted), func() error {
		if out := runEdgeCommand(t, command); strings.Contains(out, text) != isWanted {
			return errors.New(out)
		}
		return nil
	})
}

// followAdvice waits until `explain` advises a command, and runs it.
func (p composeProject) followAdvice(function, command string) {
	p.t.Helper()
	awaitOutput(p.t, "explain "+function, ": "+command, true)
	runDocumentedCommands(p.t, p.dir, command)
}
