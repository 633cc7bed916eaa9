package laptop

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

func TestRefusedCommandsLeaveTheOthersRunning(t *testing.T) {
	harness.LimitedParallel(t)
	const command = "\n    command: >\n      touch ran\n        --no-create\n"
	up := Machine{}.Up(t, writeApp(t, "shop-{port}", map[string]string{
		"index.html": "hello",
		"slimfaas.local.yaml": "functions:\n  site: {command: exec slimfaas files .}\n  llm:" + command +
			"processes:\n  worker:" + command,
	}))
	const advice = "write `touch ran --no-create` on one line"
	up.Get("/", "hello")
	up.awaitOutput("llm cannot start until you correct its command")
	up.awaitOutput("llm is down: .*" + advice)
	up.awaitOutput("process worker: .*" + advice)
	wantCLI(t, up, "validate", 2, "functions.llm.command", "processes.worker.command", advice)
	wantCLI(t, up, "ls", 0, "Crashed")
	if _, err := os.Stat(filepath.Join(up.dir, "ran")); err == nil {
		t.Error("a command has run without its option")
	}
}

func TestChosenProcfileRunsItsOneOffLineOnce(t *testing.T) {
	t.Setenv("DATABASE", "scratch")
	dir := writeApp(t, "shop", map[string]string{
		"index.html": "hello",
		".env":       "DATABASE=real\nTOKEN=file\n",
		"Procfile":   "web: exit 1\n",
		"Procfile.dev": "web: echo web $DATABASE $TOKEN >>events.log; exec slimfaas files .\n" +
			"seed: echo seed $DATABASE >>events.log\n",
	})
	up := Machine{Flags: []string{"-f", "Procfile.dev"}}.Up(t, dir)
	up.awaitOutput(`\.env: the shell also sets DATABASE; the shell takes precedence`)
	up.awaitOutput("process seed: is done")
	up.Get("/", "hello")
	up.awaitEvent("web scratch file", 1)
	wantCLI(t, up, "ls", 0, "seed     Done")
	wantCLI(t, up, "up --reload", 0, "no function has changed")
	if events, _ := os.ReadFile(filepath.Join(dir, "events.log")); strings.Count(string(events), "seed scratch") != 1 {
		t.Errorf("events = %q, want one run of seed, with the shell's value", events)
	}
}
