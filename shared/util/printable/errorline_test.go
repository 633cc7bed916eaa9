package printable_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/slimfaas/slimfaas/shared/util/printable"
)

// wantErrorLineByFile maps each file in testdata/crashes, the recorded output of a real program, to the start
// of its error line.
var wantErrorLineByFile = map[string]string{
	"dotnet":             "Unhandled exception. System.InvalidOperationException: no connection string",
	"go-compile":         "./c.go:2:14: undefined: serve",
	"go-fatal":           "open config.json: no such file",
	"go-panic":           "panic: assignment to entry in nil map",
	"go-signal":          "panic: runtime error: invalid memory address",
	"gradle":             `Exception in thread "main" java.lang.IllegalStateException: DATABASE_URL is not set`,
	"gunicorn":           "ModuleNotFoundError: No module named 'nosuch'",
	"java":               `Caused by: java.lang.NumberFormatException: For input string: "x"`,
	"maven":              "[ERROR] No plugin found for prefix 'spring-boot'",
	"next":               "Error: Could not find a production build",
	"node-cause":         "Error: startup failed",
	"node-event":         "Error: listen EADDRINUSE: address already in use 127.0.0.1:5432",
	"node-module":        "Error: Cannot find module 'express'",
	"node-string":        "no token",
	"node-syntax":        "SyntaxError: Unexpected token ';'",
	"node-throw":         "TypeError: config.port must be a number",
	"npm-missing-script": `npm error Missing script: "dev"`,
	"npm-missing-tool":   "sh: 1: vite: not found",
	"npm-workspace":      "Error: Cannot find module 'express'",
	"php":                "PHP Fatal error:  Uncaught Exception: no database",
	"python":             "RuntimeError: DATABASE_URL is not set",
	"ruby":               "a.rb:1:in 'Object#f': missing secret (ArgumentError)",
	"rust-backtrace":     "TOKEN must be set: NotPresent",
	"rust-compile":       "error[E0425]: cannot find function `serve` in this scope",
	"rust-panic":         "TOKEN must be set: NotPresent",
}

func readCrash(t testing.TB, name string) string {
	t.Helper()
	output, err := os.ReadFile(filepath.Join("testdata", "crashes", name+".txt"))
	if err != nil {
		t.Fatal(err)
	}
	return string(output)
}

func TestErrorLineOfRealCrashes(t *testing.T) {
	t.Parallel()
	for name, want := range wantErrorLineByFile {
		if got := printable.ErrorLine(readCrash(t, name), 300); !strings.HasPrefix(got, want) {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}

func TestErrorLineIgnoresErrorsThatWereSurvived(t *testing.T) {
	t.Parallel()
	const last = "2026/01/02 15:04:05 lost the database"
	for _, name := range []string{"java", "next", "python", "node-module", "go-panic"} {
		if got := printable.ErrorLine(readCrash(t, name)+last+"\n", 300); got != last {
			t.Errorf("ErrorLine() after the survived crash %s = %q, want %q", name, got, last)
		}
	}
}

func TestErrorLine(t *testing.T) {
	t.Parallel()
	for output, want := range map[string]string{
		"":                                     "",
		"one\n\x1b[31mtwo\x1b[0m\n\n":          "two",
		"    at a (a.js:1)\nNode.js v20.1.0\n": "Node.js v20.1.0",
		"config {\n  a: 1\n}":                  "}",
		"DbError: \nInvalid query:\n\nno table\n    at a (a.js:1)":                             "DbError: Invalid query: no table",
		"APPLICATION FAILED TO START\n***\n\nDescription:\n\nPort in use.\n\nAction:\n\nStop.": "Port in use.",
		"Error: no build, see https://example.com/docs/messages/no-build":                      "Error: no build, see …",
		"Error: https://example.com/docs/messages/production-start-no-build":                   "Error: …",
		"Error: the configuration of this application is incomplete":                           "Error: the configuration of this …",
		"Error: " + strings.Repeat("é", 30): "Error: " +
			strings.Repeat("é", 14) + " …",
	} {
		if got := printable.ErrorLine(output, 40); got != want {
			t.Errorf("%q: got %q, want %q", output, got, want)
		}
	}
}

func FuzzErrorLine(f *testing.F) {
	for name := range wantErrorLineByFile {
		f.Add(readCrash(f, name), uint8(80))
	}
	f.Fuzz(func(t *testing.T, output string, maxBytes uint8) {
		got := printable.ErrorLine(output, int(maxBytes))
		if len(got) > int(maxBytes) {
			t.Errorf("ErrorLine(%q) = %q, want at most %d bytes", output, got, maxBytes)
		}
		if !utf8.ValidString(got) {
			t.Errorf("ErrorLine(%q) = %q, want valid UTF-8", output, got)
		}
		if strings.ContainsAny(got, "\n\x1b") {
			t.Errorf("ErrorLine(%q) = %q, want no newline or escape", output, got)
		}
	})
}
