//go:build compose

package compose

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/docpage"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

const (
	backupPage   = "../../docs/operations/queue.md"
	recoveryPage = "../../docs/operations/queue-recovery.md"
)

// requestValue writes or reads a value until that succeeds, and returns the response's body.
func requestValue(t *testing.T, method, value string) (body string) {
	t.Helper()
	eventually(t, method+" of a value succeeds", func() error {
		var status int
		if status, body, _ = sendIgnoringError(method, edgeURL+"/data/sets/plan", value); status != http.StatusOK {
			return fmt.Errorf("%d %s", status, body)
		}
		return nil
	})
	return body
}

func checkValue(t *testing.T, want string) {
	t.Helper()
	if got := requestValue(t, http.MethodGet, ""); got != want {
		t.Errorf("the stored value = %q, want %q", got, want)
	}
}

// followSteps runs commands of the manual on the test's project. Their files are in dir.
func (s *stack) followSteps(t *testing.T, dir, commands string) string {
	t.Helper()
	commands = strings.NewReplacer(
		"docker compose up -d", "$COMPOSE -p "+project+" up -d --scale edge=2",
		"docker compose", "$COMPOSE -p "+project,
		"queue.backup", dir+"/queue.backup",
		"salvaged.backup", dir+"/salvaged.backup",
	).Replace(commands)
	out, err := s.runCommand(s.composeEnv(), "bash", "-ec", commands)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func testDocumentedRestore(t *testing.T, s *stack) {
	testkit.SkipIfShort(t) // it restarts queue nodes, which is slow
	steps := docpage.Blocks(t, backupPage, "### With Compose", "sh")
	backUp, restore, createContainers := steps[0], steps[1], steps[2]
	dir := t.TempDir()
	requestValue(t, http.MethodPost, "in the backup")
	s.followSteps(t, dir, backUp)
	requestValue(t, http.MethodPost, "after the backup")
	s.followSteps(t, dir, restore)
	checkValue(t, "in the backup")
	s.waitUntilHealthy(t)

	s.down(t)
	s.followSteps(t, dir, createContainers)
	requestValue(t, http.MethodPost, "in the new installation")
	s.followSteps(t, dir, restore)
	checkValue(t, "in the backup")
	s.waitUntilHealthy(t)
	eventually(t, "a function responds", func() error { return callHello("fibonacci1") })
}

// loseVolumes deletes the containers and volumes of queue nodes.
func (s *stack) loseVolumes(t *testing.T, nodes ...string) {
	t.Helper()
	for _, node := range nodes {
		s.docker(t, append([]string{"rm", "-f"}, s.listContainers(t, node, "")...)...)
		s.docker(t, "volume", "rm", project+"_"+node)
	}
}

func testDocumentedRejoin(t *testing.T, s *stack) {
	testkit.SkipIfShort(t) // it restarts queue nodes, which is slow
	requestValue(t, http.MethodPost, "before the rejoin")
	installation := strings.Fields(s.compose(t, "exec", "-T", "queue-0", "/queue", "status"))[1]
	s.loseVolumes(t, "queue-1")
	s.compose(t, "up", "-d", "queue-1")
	steps := docpage.Blocks(t, recoveryPage, "### Rejoin a node with Compose", "sh")[0]
	s.followSteps(t, t.TempDir(), strings.Replace(steps, "<installation id>", strings.TrimRight(installation, ",:"), 1))
	s.waitUntilHealthy(t)
	checkValue(t, "before the rejoin")
}

func testLostMajority(t *testing.T, s *stack) {
	testkit.SkipIfShort(t) // it restarts queue nodes, which is slow
	requestValue(t, http.MethodPost, "on the survivor")
	s.waitUntilHealthy(t) // the survivor has caught up
	s.loseVolumes(t, "queue-1", "queue-2")
	dir := t.TempDir()
	for _, step := range docpage.Blocks(t, recoveryPage, "### Restore a survivor with Compose", "sh") {
		t.Log(s.followSteps(t, dir, step))
	}
	restore := docpage.Blocks(t, backupPage, "### With Compose", "sh")[1]
	s.followSteps(t, dir, strings.ReplaceAll(restore, "queue.backup", "salvaged.backup"))
	checkValue(t, "on the survivor")
	s.waitUntilHealthy(t)
	if got := s.compose(t, "exec", "-T", "queue-0", "/queue", "status", "--json"); strings.Contains(got, "non-voter") {
		t.Errorf("queue status = %s, want three voters", got)
	}
}
