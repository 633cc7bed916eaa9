package validate

import (
	"os"
	"path/filepath"
	"testing"
)

func TestValuesSchemaCompilesInAnyWorkingDirectory(t *testing.T) {
	for _, name := range []string{"My Projects", "josé", "项目", "100%", "a#b"} {
		dir := filepath.Join(t.TempDir(), name)
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		t.Chdir(dir)
		if compileValuesSchema().Properties["edge"] == nil {
			t.Errorf("in %q, the schema has no section edge", name)
		}
	}
}
