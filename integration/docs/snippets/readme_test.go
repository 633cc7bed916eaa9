package snippets

import (
	"slices"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/docpage"
)

// TestGettingStartedCommands in integration/kube runs the quick start's commands on a cluster.
func TestKubernetesCommandsOfReadmeAreThoseOfQuickStart(t *testing.T) {
	var tested []string
	for _, b := range readBlocks(t, "docs/getting-started/kubernetes.md") {
		tested = append(tested, strings.Split(b.text, "\n")...)
	}
	commands := docpage.Blocks(t, repositoryRoot+"/README.md", "### On Kubernetes", "sh")[0]
	for command := range strings.SplitSeq(strings.TrimSpace(commands), "\n") {
		i := slices.Index(tested, command)
		if i < 0 {
			t.Fatalf("the quick start lacks this command, or has it in another order: %s", command)
		}
		tested = tested[i+1:]
	}
}
