package e2e

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"
)

// TestLostMajority follows the manual after two of three queue nodes have lost their volumes.
func TestLostMajority(t *testing.T) {
	skipIfShort(t)
	requireCluster(t)
	ensureInstalled(t)
	kubectl(t, "set", "env", "-n", namespace, "deployment/slimfaas-edge", "EDGE_DATA_VISIBILITY=Public") // for this test
	t.Cleanup(func() {
		kubectl(t, "set", "env", "-n", namespace, "deployment/slimfaas-edge", "EDGE_DATA_VISIBILITY-")
		waitForRollout(t, "deployment/slimfaas-edge")
	})
	waitForRollout(t, "deployment/slimfaas-edge")
	p := openDocPage(t, "docs/operations/queue-recovery.md", "### Restore a survivor on Kubernetes\n", "\n#",
		"slimfaas-system", namespace)
	requestValue := func(method, value string) (body string) {
		eventually(t, time.Minute, method+" of a value succeeds", func() (err error) {
			var status int
			if status, body, _, err = sendRequest(method, "/data/sets/survivor", nil, value); status != http.StatusOK {
				return fmt.Errorf("%d %s %w", status, body, err)
			}
			return nil
		})
		return body
	}
	const want = "accepted before the loss"
	requestValue(http.MethodPost, want)

	const refusal = "its majority is not lost"
	out, _ := p.tryCommand(t, strings.TrimSpace(p.findBlock(t, "--salvage")))
	if !strings.Contains(out, refusal) {
		t.Fatalf("the salvage of a queue that has a leader printed %q, want %q", out, refusal)
	}

	p.runBlock(t, "delete pvc")
	if out := p.runCommand(t, strings.TrimSpace(p.findBlock(t, "--inspect"))); !strings.Contains(out, "last term") {
		t.Errorf("the inspection printed %q, want the last term", out)
	}
	p.runBlock(t, "--salvage")
	p.checkAllCovered(t)
	waitForInstallation(t, namespace, 3)
	if got := requestValue(http.MethodGet, ""); got != want {
		t.Errorf("the stored value = %q, want %q", got, want)
	}
	eventually(t, time.Minute, "all nodes follow the leader", func() error {
		_, err := tryKubectl(t.Context(), "", "exec", "-n", namespace, "slimfaas-queue-1", "--", "/queue", "status")
		return err
	})
}
