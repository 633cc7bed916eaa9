package e2e

import (
	"path/filepath"
	"testing"
)

// TestTheExamplesAreObjects: the API server takes the objects of docs/examples, and the Ingress for workers, as
// they are. Nothing is made.
func TestTheExamplesAreObjects(t *testing.T) {
	needsCluster(t)
	t.Parallel()
	installed(t)
	files, err := filepath.Glob("../../../docs/examples/*/kubernetes.yaml")
	if err != nil || len(files) == 0 {
		t.Fatalf("%d examples, %v", len(files), err)
	}
	for _, file := range append(files, "../../../deploy/kubernetes/examples/workers-ingress.yaml") {
		if _, err := try(t.Context(), "", "apply", "-n", namespace, "--dry-run=server", "-f", file); err != nil {
			t.Error(err)
		}
	}
}
