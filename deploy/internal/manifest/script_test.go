package manifest

import (
	"path/filepath"
	"strings"
	"testing"
)

// readCommands reads a manifest in which a program of each kind has the command, and another function is in order.
func readCommands(t *testing.T, yamlValue string) *Manifest {
	t.Helper()
	value := strings.ReplaceAll(yamlValue, "\n", "\n        ")
	entry := "\n    environment: {FLAGS: --verbose}\n    command: " + value + "\n"
	text := "functions:\n  llm:" + entry + "  other: {command: x}\n  checked:\n    command: x\n" +
		"    environment: {FLAGS: --verbose}\n    health:\n      command: " + value + "\n" +
		"jobs:\n  report:" + entry + "processes:\n  worker:" + entry
	m, err := ReadText("m.yaml", []byte(text), Variables{"KEY": "hunter2", "MORE": "--key hunter2"})
	if err != nil {
		t.Fatalf("reading the command %s: %v", yamlValue, err)
	}
	return m
}

func TestCommandThatLosesOptionsIsRefused(t *testing.T) {
	t.Parallel()
	const generic, comment = "on the same line", "remove the comment"
	for command, want := range map[string]string{
		">\nserver --model a\n  --api-key hunter2\n  -v":      "`server --model a --api-key *** -v`",
		"|\ncd app\nserver # it's ours\n\n--db ${KEY}\nother": "`server --db ${KEY}`",
		"|\nserver \\\n  -a \\ \n  -b":                        "`server -a -b`",
		"|\nserver \\\n  # -a \\\n  -b":                       "`server -b`",
		"|\nserver '#a' \\\n  -a\n  -b":                       "`server '#a' -a -b`",
		">\nserver \\\n--model a":                             "`server --model a`",
		"server \\\n--model a":                                "`server --model a`",
		"|\nserver\n  ${MORE}":                                "`server ${MORE}`",
		"|\nserver\n  $FLAGS":                                 "`server $FLAGS`",
		"|\nserver\n  '--quoted'":                             "`server '--quoted'`",
		"|\nif true; then\n  server\n    -v\nfi":              "`server -v`",
		">\nsh -c \"server\n  -v\"":                           "`sh -c \"server -v\"`",
		`[bash, -o, pipefail, -ec, "server\n -v"]`:            "`server -v`",
		`[env, A=1, /bin/sh, -c, "server\n -v"]`:              "`server -v`",
		"server -a\u00a0-b":                                   "no-break space",
		`[bash, -c, --, "server\n -v"]`:                       "`server -v`",
		"server; -v":                                          generic,
		"--port 80":                                           generic,
		">\nserver\n# the model\n--model a":                   comment,
		">\nserver # ours\n--model a":                         comment,
	} {
		m := readCommands(t, command)
		if len(m.Broken) != 4 || len(m.Jobs) != 0 {
			t.Errorf("%q has the errors %v and %d jobs, want 4 errors and no job", command, m.Broken, len(m.Jobs))
			continue
		}
		refusals := []string{m.Functions[0].Refusal, m.Functions[2].Refusal, m.Processes[0].Refusal, m.Broken[2].Text}
		for _, got := range refusals {
			if !strings.Contains(got, want) || strings.Contains(got, "hunter2") {
				t.Errorf("refusal of %q = %q, want one with %s and no secret", command, got, want)
			}
		}
		if got := m.Functions[1].Refusal; got != "" {
			t.Errorf("refusal of the function beside %q = %q, want none", command, got)
		}
	}
}

func TestCommandThatRunsAsWrittenIsAccepted(t *testing.T) {
	t.Parallel()
	for _, command := range []string{
		">\nserver\n--model a", "server\n--model a", "|\nserver \\\n  --model a", ">\nserver \\\n  --model a",
		"|\n# --verbose helps\ncat >options <<E\n--from-file\nE\nserver", "|\necho 'a\n-b'", "|\ncase $1 in\n-v) a;;\nesac",
		">\nserver # try --verbose", ">\nserver # one\n# two", ">\n# first\n\nserver", "$(which tool) -v", "$ARCH-gcc -v",
		`'"$ARCH-gcc" -v'`, `sh -c "$PYTHON -m http.server"`, "$SUDO server $FLAGS", `cp My\ -\ File b`,
		`[server, "a\n-b"]`, `[sh, run.sh, -c, -v]`, `[python3, -c, "x = (1\n-1)"]`, "sh run.sh -c -v",
		"[bash, -c, --, server]", "sh -c -e server", "echo '5\u00a0kg' # a\u00a0b",
	} {
		if m := readCommands(t, command); len(m.Broken) > 0 {
			t.Errorf("errors of %q = %v, want none", command, m.Broken)
		}
	}
}

func TestPlaceholderInTheManifestsDirectoryIsText(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "{port}-{replica}")
	m, err := ReadText(filepath.Join(dir, "m.yaml"), []byte(`functions: {api: {command: x, workingDirectory: "r{replica}"}}`), nil)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := Expand(m.Functions[0].Dir, 5000, 2), filepath.Join(dir, "r2"); got != want {
		t.Errorf("working directory = %q, want %q", got, want)
	}
}

func FuzzCheckCommand(f *testing.F) {
	for _, seed := range []string{"a \\\n # b \\\n -c", "sh -c \"a\n -b\"", "a <<E\n-b\nE\n$A-b ''", "a \\ -b # c\r\n"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, script string) {
		argv := []string{"sh", "-c", script}
		if refusal := CheckCommand(argv, nil); refusal != "" && !strings.ContainsAny(script, "-\u00a0\u2007\u202f") {
			t.Errorf("refusal of %q, which has no option, = %q, want none", script, refusal)
		}
		if got := FormatCommand(argv); strings.Contains(got, "\n") {
			t.Errorf("FormatCommand() of %q = %q, want one line", script, got)
		}
	})
}

func TestArithmeticOfBashIsNoOption(t *testing.T) {
	t.Parallel()
	if m := readCommands(t, `[bash, -c, "x=3; (( -1 < x )) && server"]`); len(m.Broken) > 0 {
		t.Errorf("errors = %v, want none", m.Broken)
	}
}
