package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func TestPackagedManifestIsValidWithAndWithoutItsExample(t *testing.T) {
	packaged, err := os.ReadFile("../release/package/slimfaas.local.yaml")
	if err != nil {
		t.Fatal(err)
	}
	header, body, _ := strings.Cut(string(packaged), "\nschemaVersion")
	uncommented := header + "\nschemaVersion" + regexp.MustCompile(`(?m)^#`).ReplaceAllString(body, "")
	for text, want := range map[string]string{string(packaged): "with 0 functions", uncommented: "with 1 function"} {
		file := filepath.Join(t.TempDir(), "slimfaas.local.yaml")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, out, errOutput := runCLI(t, nil, "validate", file); !strings.Contains(out, want) {
			t.Errorf("validate printed %q and %q, want %q", out, errOutput, want)
		}
	}
}
