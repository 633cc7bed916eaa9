package faults

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/cluster"
	"github.com/slimfaas/slimfaas/integration/harness"
)

// testdata has a directory for each earlier release, named after its commit, with the files that its users
// had: the local manifest of its demo, and the overlay that its Kubernetes guide told them to write.
func TestFilesWrittenForEarlierReleasesStillWork(t *testing.T) {
	harness.LimitedParallel(t)
	for _, release := range []string{"523b792"} {
		t.Run("the local manifest of "+release, func(t *testing.T) {
			t.Parallel()
			root := t.TempDir() // laid out like a clone, so that the manifest's paths resolve
			manifestPath := filepath.Join(root, "deploy", "local", "slimfaas.local.yaml")
			if err := os.MkdirAll(filepath.Dir(manifestPath), 0o700); err != nil {
				t.Fatal(err)
			}
			if err := os.Symlink(cluster.Bin(), filepath.Join(root, "bin")); err != nil {
				t.Fatal(err)
			}
			manifest, err := os.ReadFile(filepath.Join("testdata", release, "slimfaas.local.yaml"))
			if err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(manifestPath, manifest, 0o600); err != nil {
				t.Fatal(err)
			}
			localBinary := filepath.Join(cluster.Bin(), "local")
			output, err := exec.CommandContext(t.Context(), localBinary, "validate", "-f", manifestPath).CombinedOutput()
			if err != nil || !strings.HasPrefix(string(output), "ok: ") || strings.Count(string(output), "\n") != 1 {
				t.Errorf("the manifest is no longer valid: %v\n%s", err, output)
			}
		})
		for _, overlay := range []string{"demo", "production", "single-node"} {
			t.Run("a user's overlay over "+overlay+" of "+release, func(t *testing.T) {
				t.Parallel()
				checkOverlayBuilds(t, filepath.Join("testdata", release, "my-overlay", "kustomization.yaml"), overlay)
			})
		}
	}
}

// checkOverlayBuilds builds a user's kustomization after changing its base from overlays/demo to overlay.
func checkOverlayBuilds(t *testing.T, file, overlay string) {
	t.Helper()
	if _, err := exec.LookPath("kubectl"); err != nil {
		t.Skip("kubectl is not installed")
	}
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	deployDir, err := filepath.Abs("../../deploy")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := os.Symlink(deployDir, filepath.Join(dir, "deploy")); err != nil {
		t.Fatal(err)
	}
	text = []byte(strings.Replace(string(text), "overlays/demo", "overlays/"+overlay, 1))
	if err := os.WriteFile(filepath.Join(dir, "kustomization.yaml"), text, 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := exec.CommandContext(t.Context(), "kubectl", "kustomize", dir).CombinedOutput()
	if err != nil {
		t.Fatalf("the overlay no longer builds: %v\n%s", err, out)
	}
	for _, wantText := range []string{
		"image: registry.example.com/slimfaas/edge:your-tag", "name: EDGE_TRUSTED_PROXIES", "name: slimfaas-certs-your-tag",
		"name: slimfaas-deletion-cost",
	} {
		if !strings.Contains(string(out), wantText) {
			t.Errorf("the built manifests lack %q", wantText)
		}
	}
}
