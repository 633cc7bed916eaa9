//go:build compose

package allinone

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/docpage"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

const (
	composePage   = "docs/getting-started/compose.md"
	dockerPage    = "docs/guides/docker.md"
	containerPage = "docs/operations/docker.md"
)

// readDocsBlock returns the first code block in the given language between a heading and the next heading.
func readDocsBlock(t *testing.T, path, heading, language string) string {
	t.Helper()
	return docpage.Blocks(t, "../../../"+path, heading, language)[0]
}

// runDocumentedCommands runs each line of text in order and returns the outputs by command line.
// It retries curl commands until they succeed, as a reader would while the system starts.
func runDocumentedCommands(t *testing.T, dir, text string) map[string]string {
	t.Helper()
	// The shell function maps `docker compose` to $COMPOSE, which may be docker-compose.
	const shellFunctions = `docker() { if [ "$1" = compose ]; then shift; $COMPOSE "$@"; else command docker "$@"; fi; }; curl() { command curl -sSf "$@"; }; `
	outputs := map[string]string{}
	for documented := range strings.SplitSeq(strings.ReplaceAll(strings.TrimSpace(text), "\\\n", ""), "\n") {
		line := strings.ReplaceAll(documented, "/var/run/docker.sock:", engineSocket()+":")
		line = strings.Replace(line, "compose exec slimfaas", "compose exec -T slimfaas", 1) // there is no terminal here
		eventually(t, line, func() error {
			command := exec.CommandContext(t.Context(), "bash", "-c", shellFunctions+line)
			command.Dir = dir
			var stderr strings.Builder
			command.Stderr = &stderr
			out, err := command.Output()
			if err != nil && !strings.HasPrefix(line, "curl") {
				t.Fatalf("documented command %s failed: %v\n%s", line, err, stderr.String())
			}
			outputs[documented] = string(out)
			return err
		})
	}
	return outputs
}

func TestDocsExampleWithOwnComposeFile(t *testing.T) {
	file := readDocsBlock(t, composePage, "## Add SlimFaas to the Compose file", "yaml")
	commands := readDocsBlock(t, composePage, "## Start it and call the service", "sh")
	yaml := strings.ReplaceAll(file, "/var/run/docker.sock:", engineSocket()+":")
	yaml = strings.ReplaceAll(yaml, `"300"`, `"3"`) // shorten the idle timeout
	dir := filepath.Join(t.TempDir(), "shop")
	if err := os.Mkdir(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "docker-compose.yml"), []byte(yaml), 0o600); err != nil {
		t.Fatal(err)
	}
	argv := strings.Fields(os.Getenv("COMPOSE"))
	t.Cleanup(func() { runCommand(t, dir, argv[0], append(argv[1:], "down", "-v")...) })
	outputs := runDocumentedCommands(t, dir, commands)
	var sawExplanation bool
	for line, out := range outputs {
		sawExplanation = sawExplanation || strings.Contains(line, "explain shop") && strings.HasPrefix(out, "shop ")
	}
	if !sawExplanation {
		t.Errorf("nothing explains the shop: %q", outputs)
	}

	containerOf := func(service string) string {
		const label = "label=com.docker.compose."
		return docker(t, "ps", "-aq", "--filter", label+"project=shop", "--filter", label+"service="+service)
	}
	shopID, slimFaasID := containerOf("shop"), containerOf("slimfaas")
	checkDashboard(t, slimFaasID, "shop")
	hasState := func(state string) func() error {
		return func() error {
			if currentState := docker(t, "inspect", "-f", "{{.State.Status}}", shopID); currentState != state {
				return fmt.Errorf("it is %s", currentState)
			}
			return nil
		}
	}
	eventually(t, "the shop sleeps", hasState("exited"))
	t.Logf("figure cold call: %s", eventually(t, "a call wakes it", helloCheck(t, "shop")))
	runCommand(t, "", cmp.Or(os.Getenv("ENGINE"), "docker"), "stop", shopID)
	eventually(t, "SlimFaas knows who stopped the shop", func() error {
		output := docker(t, "exec", slimFaasID, "/edge", "explain", "shop")
		if !strings.Contains(output, "it was stopped manually") {
			return errors.New(output)
		}
		return nil
	})
	if err := hasState("exited")(); err != nil {
		t.Errorf("after its user has stopped it: %v", err)
	}
	docker(t, "exec", slimFaasID, "/edge", "wake", "shop")
	eventually(t, "an operator's wake starts what its user stopped", helloCheck(t, "shop"))
}

// Only the image of nginx differs, because the engine cannot pull it.
func TestDocsExampleOfReadme(t *testing.T) {
	const readme, heading, welcome = "README.md", "### With Docker Compose", "Welcome to nginx!"
	nginx := nginxStandIn
	nginx.image = "slimfaas-test/nginx"
	nginx.instructions = append(slices.Clone(nginx.instructions),
		`RUN echo 'server { listen 80; return 200 "`+welcome+`"; }' >/etc/nginx/conf.d/default.conf`)
	nginx.build(t)
	p := newProject(t, "readme")
	p.write(strings.NewReplacer("image: nginx", "image: "+nginx.image, "/var/run/docker.sock:", engineSocket()+":").
		Replace(readDocsBlock(t, readme, heading, "yaml")))
	blocks := docpage.Blocks(t, "../../../"+readme, heading, "sh")
	const call = "curl http://localhost:30021/function/shop/"
	if body := runDocumentedCommands(t, p.dir, blocks[0])[call]; body != welcome {
		t.Errorf("the first response = %q, want %q", body, welcome)
	}
	checkDashboard(t, p.containerOf("slimfaas"), "shop")
	sleep, wake, _ := strings.Cut(blocks[1], "\n")
	runDocumentedCommands(t, p.dir, sleep)
	p.awaitState("shop", "exited")
	if body := runDocumentedCommands(t, p.dir, wake)[call]; body != welcome {
		t.Errorf("the response after a sleep = %q, want %q", body, welcome)
	}
}

func TestDocsExampleWithoutComposeFile(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Cleanup(func() {
		docker(t, "rm", "-f", "-v", "slimfaas", "hello")
		docker(t, "volume", "rm", "slimfaas")
	})
	outputs := runDocumentedCommands(t, t.TempDir(), readDocsBlock(t, containerPage, "## Run without Compose", "sh"))
	if body := outputs["curl http://localhost:30021/function/hello/hello/world"]; body != "Hello world\n" {
		t.Errorf("the function returned %q", body)
	}
	checkDashboard(t, "slimfaas", "hello")

	procedure := docpage.Blocks(t, "../../../docs/operations/queue.md", "### In the single container", "sh")
	dir := t.TempDir()
	callInBackup := runAsyncCall(t, "hello")
	runDocumentedCommands(t, dir, procedure[0])
	callAfterBackup := runAsyncCall(t, "hello")
	for _, mistake := range [][2]string{{"--user 65532:65532", ""}, {"/data/queue-0", "/data"}} {
		command := exec.CommandContext(t.Context(), "bash", "-ec", strings.Replace(procedure[1], mistake[0], mistake[1], 1))
		command.Dir = dir
		if out, err := command.CombinedOutput(); err == nil || !strings.Contains(string(out), mistake[0]) {
			t.Fatalf("a restore without %s must fail and name it: %v\n%s", mistake[0], err, out)
		}
	}
	runDocumentedCommands(t, dir, procedure[1])
	eventually(t, "the container serves again", helloCheck(t, "hello"))
	expectCallSucceeded(t, callInBackup)
	if status, body, _ := sendRequest(t, "GET", "/async-calls/"+callAfterBackup); status != 404 {
		t.Errorf("the call after the backup: %d %s", status, body)
	}
}
