package main

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestLogsWithNumericNamespace(t *testing.T) {
	edge := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write([]byte("a line\n"))
	}))
	defer edge.Close()
	// This stub for kubectl knows only the namespace 7, and prints the arguments of `kubectl logs`.
	script := `#!/bin/sh
case "$*" in
logs*"-n 7"*) echo "$*" ;;
logs*) echo 'No resources found' >&2 ;;
"-n 7"*) echo 'Forwarding from ` + edge.Listener.Addr().String() + ` -> 5001'; exec sleep 60 ;;
*) echo 'namespace not found' >&2; exit 1 ;;
esac
`
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "kubectl"), []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	for _, c := range []struct {
		args, wantOut string
		wantStatus    int
		wantHint      bool
	}{
		{"logs api -n 5", "", 1, true},
		{"logs edge -n 5", "", 0, true},
		{"logs api -n team", "", 1, false},
		{"logs api -n 7", "a line\n", 0, false},
		{"logs edge -n 7 -ft --since 2026-01-02T03:04:05+01:00",
			"--tail 10000 --since-time 2026-01-02T02:04:05Z --timestamps --follow -n 7", 0, false},
	} {
		status, out, errOutput := runCLI(t, nil, strings.Fields(c.args)...)
		hasHint := strings.Contains(errOutput, "use --tail")
		if status != c.wantStatus {
			t.Errorf("slimfaas %s: exit status = %d, want %d; stderr: %s", c.args, status, c.wantStatus, errOutput)
		}
		if !strings.Contains(out, c.wantOut) {
			t.Errorf("slimfaas %s: stdout = %q, want it to contain %q", c.args, out, c.wantOut)
		}
		if hasHint != c.wantHint {
			t.Errorf("slimfaas %s: stderr = %q, want a hint to use --tail: %t", c.args, errOutput, c.wantHint)
		}
	}
}

func TestComponentLogsComeFromTheAllInOneContainer(t *testing.T) {
	// This stub for docker also has a Compose service with the requested name.
	const script = `#!/bin/sh
case "$*" in
logs*) echo "$*" ;;
*--format*) echo 'old exited "/allinone"'; echo 'new running "/allinone"'; echo 'laravel running "php artisan"' ;;
*) echo laravel ;;
esac
`
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "docker"), []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	_, out, errOutput := runCLI(t, nil, "logs", "queue", "--tail", "5")
	if want := "logs --tail 5 new\n"; out != want {
		t.Errorf("arguments of docker = %q, want %q; stderr: %s", out, want, errOutput)
	}
}
