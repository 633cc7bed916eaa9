//go:build compose

package compose

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/slimfaas/slimfaas/integration/internal/docpage"
)

// testDocumentedProject runs the project that docs/operations/docker.md adds to the high-availability setup.
func testDocumentedProject(t *testing.T, s *stack) {
	const page, heading = "../../docs/operations/docker.md", "### Add a project"
	dir := filepath.Join(t.TempDir(), "documented")
	file := docpage.Blocks(t, page, heading, "yaml")[0]
	if err := os.CopyFS(dir, fstest.MapFS{"compose.yaml": {Data: []byte(file)}}); err != nil {
		t.Fatal(err)
	}
	run := func(line string) (string, error) {
		line = strings.NewReplacer("docker compose", "$COMPOSE", "curl", "curl -sSf").Replace(line)
		return s.runCommand(nil, "bash", "-c", `cd "$0" && `+line, dir)
	}
	up, call, _ := strings.Cut(docpage.Blocks(t, page, heading, "sh")[0], "\n")
	t.Cleanup(func() {
		if _, err := run("docker compose down"); err != nil {
			t.Error(err)
		}
	})
	if _, err := run(up); err != nil {
		t.Fatal(err)
	}
	callShop := func() error {
		body, err := run(call)
		if err == nil && strings.TrimSpace(body) != "Hello world" {
			err = fmt.Errorf("the response is %q", body)
		}
		return err
	}
	eventually(t, "the shop responds", callShop)
	s.compose(t, "exec", "-T", "edge", "/edge", "sleep", "shop")
	eventually(t, "the shop sleeps", func() error {
		if ids := s.docker(t, "ps", "-q", "--filter", "label=com.docker.compose.project=documented"); ids != "" {
			return fmt.Errorf("%s runs", ids)
		}
		return nil
	})
	if err := callShop(); err != nil {
		t.Errorf("the request that wakes it: %v", err)
	}
}
