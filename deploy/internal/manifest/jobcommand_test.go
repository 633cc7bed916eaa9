package manifest

import (
	"encoding/json"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// readJobWithCommand returns the job whose `command:` is followed by yamlValue.
func readJobWithCommand(t *testing.T, yamlValue string) Job {
	t.Helper()
	m, err := ReadText("m.yaml", []byte("jobs:\n  purge:\n    command: "+yamlValue+"\n"), Variables{"TOOL": "show"})
	if err != nil {
		t.Fatalf("reading the command %s: %v", yamlValue, err)
	}
	if len(m.Jobs) != 1 {
		t.Fatalf("the command %s has the problems %v, want none", yamlValue, m.Broken)
	}
	return m.Jobs[0]
}

func toJSON(value any) string {
	text, _ := json.Marshal(value)
	return string(text)
}

// newJobDir returns a directory with two programs: `show` records its arguments, and `injected` that it has run. Tests
// that use it are not parallel, because a file cannot be executed while a concurrent fork has it open for writing.
func newJobDir(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	for name, script := range map[string]string{"show": `for a; do printf '[%s]' "$a"; done`, "injected": "echo INJECTED"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+script+" >>record\n"), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

const refused = "refused"

// runJob runs j with shell as its sh, and returns what the programs in dir have recorded, or refused.
func runJob(t *testing.T, dir, shell string, j Job, args []string) string {
	t.Helper()
	if j.CheckArgs(args) != nil {
		return refused
	}
	argv := slices.Concat(j.Command, args)
	if argv[0] == "sh" {
		argv[0] = shell
	}
	cmd := exec.CommandContext(t.Context(), argv[0], argv[1:]...)
	cmd.Dir, cmd.Env = dir, []string{"PATH=" + dir + ":" + os.Getenv("PATH"), "TOOL=show"}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%q failed with %v, want success: %s", argv, err, out)
	}
	record, _ := os.ReadFile(filepath.Join(dir, "record"))
	os.Remove(filepath.Join(dir, "record"))
	return string(record)
}

func TestJobArgumentsReachTheirCommand(t *testing.T) {
	dir := newJobDir(t)
	for want, commands := range map[string][]any{
		"[a b][c]": {
			"show", "show\n", "show;", "show # it's new\n\n", "show ; # new", "# first\nshow\n", "cd . && show\n",
			"cd . &&\n  show", "A=é \\\n show\n", "show \\\n", "show >log 2>&1\n", "show &>log", "exec env A=1 show",
			"$TOOL", "${UNSET:-show}", "sh -e show", `show "$@"`, "cd .\nshow \"$@\"\necho done\n", `(show "$1" "$2")`,
			`for a; do show "$a"; done`, `while [ $# -gt 0 ]; do show "$1"; shift; done`, `f() { show "$@"; }; f "$@"`,
			`sh -c 'show "$@"' sh`, []string{"./show"}, []string{"sh", "-c", `show "$0" "$1"`},
			"$(command -v show)", "exec `command -v show`", "nice -n 1 show", `(show "$@" && show)`, `sh show "$@"`,
			`show "$1" "$2"`, `show "$1" "$2" # note`, "exec show \"$1\" \"$2\"\n", "$${UNSET:=show}", "$${UNSET-show}",
			`show "$@" || exit 1`, `show "$@" && echo done`, `show "$@" | tee log`, `show "$@"; show`,
			`tool=show; "$tool" "$@"`, `mkdir -p bin; cp show bin/command; bin/command "$@"`,
		},
		"[-v][a b][c]": {"$(command -v show) -v"},
		"[c]":          {`show "$2"`},
		refused: {
			"show && echo done", "show; echo done", "show | tee log", "true && show", "true | show", "cd .\nshow",
			"cd .; show", "cd . || show", "cd . && show && echo done", "cd . && show | cat", "cd . && (show)",
			"tool=show; $tool", "cat show | sh -s --", `f() { show "$@"; }; f`, "cat <<E\nx\nE\nshow", "echo $1; show\n",
			"show <<E\nx\nE", "echo tool=show >vars; . ./vars && $tool\n",
			"show \"$1\"\n", "TOOL=; $${TOOL-show}", "/usr/bin/env", "show || exit 1", "show || true", "show; :",
			"show || /bin/true",
			"timeout 5m sh -c show", "nice -n 10 sh -c show", "sudo -u app sh -c show", "flock lock sh -c show",
			"timeout 60 $UNSET", `eval show "$@"`, `(sh -c show "$@")`, "env $(echo A=1)", "$(echo env) sh -c show",
			"show\necho done\n", "cd .\nshow # new", "(show)", "for a in 1; do show; done", "show &", "show; A=1", "show; >log",
			"# nothing", `(show "$1")`, `(show '$@')`, "f() { show \"$@\"; }\nf\n", "sh <<E\nshow\nE", "sh <<E | cat\nshow\nE",
			"eval show", `'eval' show`, "command eval show", "exec >log", "env -i A=1", "$UNSET", "TOOL=; $TOOL",
			"cat show | sh", "bash -euo pipefail -c", "sh -c show", `show \`, "show 'open", "show &&",
			[]string{"sh", "-c"}, []string{"sh", "-c", "show"}, []string{"/bin/bash", "-lc", `show "$@"`},
		},
	} {
		for _, command := range commands {
			if got := runJob(t, dir, "sh", readJobWithCommand(t, toJSON(command)), []string{"a b", "c"}); got != want {
				t.Errorf("arguments of %q = %q, want %q", command, got, want)
			}
		}
	}
}

func TestScheduleWithRefusedArgumentsIsAnError(t *testing.T) {
	t.Parallel()
	m, err := ReadText("m.yaml", []byte(`
jobs:
  purge:
    command: ./purge && echo done
    annotations: {SlimFaas/Schedules: [{Schedule: "0 3 * * *", Args: [--dry-run]}]}
`), nil)
	if err != nil {
		t.Fatal(err)
	}
	if len(m.Broken) != 1 || !strings.Contains(m.Broken[0].Text, `./purge "$@" && echo done`) || len(m.Jobs) != 1 {
		t.Errorf("errors = %v and %d jobs, want the job, and one error that shows where \"$@\" belongs", m.Broken, len(m.Jobs))
	}
}

func TestArgumentDoesNotReplaceAnEmptyProgram(t *testing.T) {
	for _, shell := range []string{"sh", "bash"} {
		for _, command := range []string{"$(true)", "exec $(true)", "cd . && $(echo ' ')"} {
			args := slices.Concat(readJobWithCommand(t, toJSON(command)).Command[1:], []string{"true"})
			if err := exec.CommandContext(t.Context(), shell, args...).Run(); err == nil {
				t.Errorf("%s %q succeeded, want it to find no program", shell, args)
			}
		}
	}
}

// yamlStyles returns a script in each of YAML's styles that can hold it.
func yamlStyles(script string) []string {
	const indent = "\n      "
	literal, folded := strings.ReplaceAll(script, "\n", indent), strings.ReplaceAll(script, "\n", "\n"+indent)
	styles := []string{
		toJSON(script), "'" + strings.ReplaceAll(folded, "'", "''") + "'", toJSON([]string{"sh", "-c", script}),
		indent + "- sh" + indent + "- -c" + indent + "- " + toJSON(script),
	}
	for _, chomping := range []string{"", "-", "+"} {
		styles = append(styles, "|"+chomping+indent+literal+"\n", ">"+chomping+indent+folded+"\n")
	}
	if !strings.ContainsAny(script, "#{") {
		styles = append(styles, folded)
	}
	return styles
}

func TestRandomJobArgumentsArriveAsWordsOrAreRefused(t *testing.T) {
	seed, rounds := uint64(1), 200
	if os.Getenv("SLIMFAAS_FULL") != "" {
		seed, rounds = rand.Uint64(), 10_000
	}
	if given, err := strconv.ParseUint(os.Getenv("SEED"), 10, 64); err == nil {
		seed = given
	}
	t.Logf("SEED=%d", seed)
	r := rand.New(rand.NewPCG(seed, 0))
	pick := func(choices ...string) string { return choices[r.IntN(len(choices))] }
	shells := slices.DeleteFunc([]string{"sh", "bash"}, func(name string) bool {
		_, err := exec.LookPath(name)
		return err != nil
	})
	dir, arrivals := newJobDir(t), 0
	for range rounds {
		script := pick("", "", "", "cd . && ", "cd . && ", "set -e; ", "set -e\n", "# it's $1\n", "true | ", "false ||\n", "cat <<E\né\nE\n") +
			pick("%", "%", "%", "(%)", "{ %; }", "for i in 1; do %; done", "if true\nthen %\nfi", "case a in a) %;; esac") +
			pick("", "", "", "", ";", " # $@", "; # note", "\n", "\n# end", " &", " >log", "; A=1", "; >log", "; $UNSET", "; exec",
				" <<E\ntext\nE", " && echo done", " | cat")
		script = strings.Replace(script, "%", pick("show fixed", `show fixed "$@"`, "A=1 show \\\n'fixed'", "$TOOL fixed",
			`$TOOL fixed "$@"`, `exec show fixed "$@"`,
			"exec show fixed", "eval show fixed", "sh -c 'show fixed'"), 1)
		var args []string
		want := "[fixed]"
		for range r.IntN(4) {
			arg := pick("injected", "; injected", "$(injected)", "`injected`", "\ninjected", "' ; injected '", `"`, "*", "",
				"-c", "--dry-run", "a  b", `\`, "$1", "#", "a[$(injected)]", "\nE\ninjected")
			args, want = append(args, arg), want+"["+arg+"]"
		}
		command := pick(yamlStyles(script)...)
		got := runJob(t, dir, pick(shells...), readJobWithCommand(t, command), args)
		if got == refused && len(args) > 0 {
			continue
		}
		if got != want {
			t.Fatalf("command: %s\ngot the arguments %q, want %q", command, got, want)
		}
		arrivals += min(len(args), 1)
	}
	if arrivals < rounds/10 {
		t.Errorf("arguments arrived in %d runs, want at least %d", arrivals, rounds/10)
	}
}

func FuzzScriptWithArgs(f *testing.F) {
	for _, seed := range []string{"a && b # c\n", "a <<E\n$1\nE", "A=1; ${A:-b} \\\n`c` &>d;", "time sh -c \"$@\"\r\n"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		script, maxArgs := ScriptWithArgs(text, Variables{})
		if maxArgs != nil && script != text {
			t.Errorf("script with limited arguments = %q, want it unchanged: %q", script, text)
		}
	})
}
