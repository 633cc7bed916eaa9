//go:build compose

package allinone

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// readDocsSection returns the text of docs/guides/docker.md from heading to the next heading.
func readDocsSection(t *testing.T, heading string) string {
	t.Helper()
	page, err := os.ReadFile("../../../docs/guides/docker.md")
	if err != nil {
		t.Fatal(err)
	}
	_, text, found := strings.Cut(string(page), "\n"+heading+"\n")
	if !found {
		t.Fatalf("docs/guides/docker.md has no heading %q", heading)
	}
	return regexp.MustCompile(`(?m)^#`).Split(text, 2)[0]
}

// runDocumentedCommands runs the indented commands in text in order and returns their output by command line.
// It retries curl commands until they succeed, as a reader would while the system starts.
func runDocumentedCommands(t *testing.T, dir, text string) map[string]string {
	t.Helper()
	// The shell function maps `docker compose` to $COMPOSE, which may be docker-compose.
	const shellFunctions = `docker() { if [ "$1" = compose ]; then shift; $COMPOSE "$@"; else command docker "$@"; fi; }; curl() { command curl -sSf "$@"; }; `
	outputs := map[string]string{}
	text = regexp.MustCompile("(?s)```.*?```").ReplaceAllString(text, "") // fenced blocks hold files, not commands
	for _, found := range regexp.MustCompile(`(?m)^    (\S.*)$`).FindAllStringSubmatch(text, -1) {
		line := strings.ReplaceAll(found[1], "/var/run/docker.sock:", engineSocket()+":")
		line = strings.Replace(line, "exec slimfaas", "exec -T slimfaas", 1) // there is no terminal here
		eventually(t, line, func() error {
			command := exec.CommandContext(t.Context(), "bash", "-c", shellFunctions+line)
			command.Dir = dir
			var stderr strings.Builder
			command.Stderr = &stderr
			out, err := command.Output()
			if err != nil && !strings.HasPrefix(line, "curl") {
				t.Fatalf("%s: %v\n%s", line, err, stderr.String())
			}
			outputs[found[1]] = string(out)
			return err
		})
	}
	return outputs
}

func TestDocsExampleWithOwnComposeFile(t *testing.T) {
	text := readDocsSection(t, "## Your own compose file")
	file := regexp.MustCompile("(?s)```yaml\n(.*?)```").FindStringSubmatch(text)
	if file == nil {
		t.Fatal("there is no compose file")
	}
	yaml := strings.ReplaceAll(file[1], "your/shop", demoImage+"\n    pull_policy: never")
	yaml = strings.ReplaceAll(yaml, "/var/run/docker.sock:", engineSocket()+":")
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
	outputs := runDocumentedCommands(t, dir, text)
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
	eventually(t, "a call starts what its user stopped", helloCheck(t, "shop"))
}

func TestDocsExampleWithoutComposeFile(t *testing.T) {
	t.Cleanup(func() {
		docker(t, "rm", "-f", "-v", "slimfaas", "hello")
		docker(t, "volume", "rm", "slimfaas")
	})
	outputs := runDocumentedCommands(t, t.TempDir(), readDocsSection(t, "### Without a compose file"))
	if body := outputs["curl http://localhost:30021/function/hello/hello/world"]; body != "Hello world\n" {
		t.Errorf("the function returned %q", body)
	}
	checkDashboard(t, "slimfaas", "hello")
}
