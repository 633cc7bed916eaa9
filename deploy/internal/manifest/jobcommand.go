package manifest

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/slimfaas/slimfaas/shared/util/lazyregexp"
)

// The arguments of a run come from its caller. They follow the job's argv, and never become part of a script's text.
// This file decides how a script gets them, and how many a command can take without ignoring or executing one.

var (
	shellNames = []string{"sh", "ash", "bash", "dash", "ksh", "mksh", "zsh"}
	// launcherNames are the commands that run another one.
	launcherNames = []string{
		".", "builtin", "command", "env", "exec", "flock", "nice", "nohup", "source", "sudo", "time", "timeout", "xargs",
	}
	// amountPattern matches a launcher's operand, as in `timeout 5m` and `nice -n 10`.
	amountPattern = lazyregexp.MustCompile(`^\d[\d.]*[smhd]?$`)
)

// CheckArgs returns an error if the job's command would ignore one of a run's arguments, or execute it.
func (j Job) CheckArgs(args []string) error {
	if j.MaxArgs == nil || len(args) <= *j.MaxArgs {
		return nil
	}
	return fmt.Errorf(`the job's command would ignore or execute argument %d: leave it out, `+
		`or write the command as a string without eval or sh -c, and with "$@" after the program that is to get it, `+
		`as in: ./purge "$@" && echo done`, *j.MaxArgs+1)
}

// readJobCommand returns Job.Command and Job.MaxArgs. env holds the job's own variables.
func (b *manifestBuilder) readJobCommand(n *node, keyPath string, env map[string]string) (argv []string, maxArgs *int) {
	argv = b.readCommand(n, keyPath)
	if refusal := checkCommandNode(n, argv, b.variablesWith(env)); refusal != "" {
		b.addProblem(n, keyPath, "%s", refusal)
	}
	switch {
	case len(argv) == 0:
		return nil, nil
	case n.kind == scalar:
		script, maxArgs := ScriptWithArgs(n.text, b.variablesWith(env))
		// The final "sh" becomes $0, so that the run's arguments start at $1.
		return []string{"sh", "-c", script, "sh"}, maxArgs
	case takesArgs(argv):
		return argv, nil
	}
	return argv, new(0)
}

// ScriptWithArgs adds "$@" to a job's script if that is one simple command, which may follow `cd DIR &&`, and does not
// read its arguments itself. It returns any other script as it is. maxArgs is the number of arguments that the result
// reads, or nil for any number.
func ScriptWithArgs(text string, env Variables) (script string, maxArgs *int) {
	file := parseScript(text)
	if misusesAllArgs(file, env) {
		return text, new(0)
	}
	call := onlyCall(file)
	if maxArgs = countReadArgs(file); call == nil || maxArgs == nil || *maxArgs > 0 {
		return text, maxArgs
	}
	// This is before any redirection, because dash begins a new command at bash's `&>`.
	end := min(int(call.End().Offset()), len(text))
	script = text[:end] + ` "$@"` + text[end:]
	if !takesArgs(approximateArgv(file, call, env)) {
		program := findComputedProgram(file, call, env)
		if program == nil {
			return text, maxArgs
		}
		// If the word turns out empty, this keeps it as a program that is not found, so no argument takes its place.
		programEnd := min(int(program.End().Offset()), end)
		script = script[:programEnd] + `${1+""}` + script[programEnd:]
	}
	// A final backslash would join "$@" to the last word.
	if extended := onlyCall(parseScript(script)); extended == nil || !slices.ContainsFunc(extended.Args, isAllArgs) {
		return text, maxArgs
	}
	return script, nil
}

// onlyCall returns the simple command of which a script consists, apart from a leading `cd DIR &&`, or nil. A command
// with a here-document is none, because an interpreter would take an argument for its program instead.
func onlyCall(file *syntax.File) *syntax.CallExpr {
	if len(file.Stmts) != 1 || file.Stmts[0].Background {
		return nil
	}
	stmt := file.Stmts[0]
	if list, ok := stmt.Cmd.(*syntax.BinaryCmd); ok && list.Op == syntax.AndStmt {
		if first, ok := list.X.Cmd.(*syntax.CallExpr); ok && len(first.Args) > 0 && first.Args[0].Lit() == "cd" {
			stmt = list.Y
		}
	}
	if slices.ContainsFunc(stmt.Redirs, func(r *syntax.Redirect) bool { return r.Hdoc != nil }) {
		return nil
	}
	call, _ := stmt.Cmd.(*syntax.CallExpr)
	return call
}

// misusesAllArgs reports whether a script has "$@" after eval, which executes it, or after `sh -c SCRIPT`, which drops
// the first argument.
func misusesAllArgs(file *syntax.File, env Variables) (found bool) {
	syntax.Walk(file, func(n syntax.Node) bool {
		if call, ok := n.(*syntax.CallExpr); ok {
			if i := slices.IndexFunc(call.Args, isAllArgs); i > 0 {
				argv := approximateArgv(file, &syntax.CallExpr{Args: call.Args[:i]}, env)
				evaluates := slices.Contains(argv, "eval") || slices.ContainsFunc(argv, isShell)
				found = found || (evaluates && !takesArgs(argv))
			}
		}
		_, hasOwnArgs := n.(*syntax.FuncDecl)
		return !hasOwnArgs
	})
	return found
}

// findComputedProgram returns the word that names call's program if only running the script tells its value, as in
// `$(which tool) -v`. Otherwise it returns nil.
func findComputedProgram(file *syntax.File, call *syntax.CallExpr, env Variables) *syntax.Word {
	words := call.Args
	if len(words) > 0 && words[0].Lit() == "exec" {
		words = words[1:]
	}
	if len(words) == 0 || len(approximateArgv(file, &syntax.CallExpr{Args: words[:1]}, env)) > 0 {
		return nil
	}
	// The word may be only a prefix, as in `$SUDO sh -c`.
	if rest := approximateArgv(file, &syntax.CallExpr{Args: words}, env); len(rest) > 0 && !belongsToLauncher(rest[0]) {
		return nil
	}
	for n := range syntax.Preorder(words[0]) {
		if _, ok := n.(*syntax.CmdSubst); ok {
			return words[0]
		}
	}
	return nil
}

// isAllArgs reports whether a word is "$@", with or without quotes and braces.
func isAllArgs(word *syntax.Word) bool {
	var text strings.Builder
	_ = syntax.NewPrinter().Print(&text, word) // a Builder never fails
	return slices.Contains([]string{`"$@"`, `"${@}"`, `$@`, `${@}`}, text.String())
}

// countReadArgs returns the highest n of a script's $n, or nil if the script can read any number of arguments.
func countReadArgs(script syntax.Node) *int {
	highest, readsAll, shifts := 0, false, false
	syntax.Walk(script, func(n syntax.Node) bool {
		switch n := n.(type) {
		case *syntax.FuncDecl: // it has arguments of its own
			return false
		case *syntax.WordIter: // as in `for name; do`
			readsAll = readsAll || !n.InPos.IsValid()
		case *syntax.CallExpr:
			if len(n.Args) > 0 {
				readsAll = readsAll || n.Args[0].Lit() == "getopts"
				shifts = shifts || n.Args[0].Lit() == "shift"
			}
		case *syntax.ParamExp:
			if n.Param != nil {
				index, _ := strconv.Atoi(n.Param.Value) // 0 for a name
				highest = max(highest, index)
				readsAll = readsAll || n.Param.Value == "@" || n.Param.Value == "*"
			}
		}
		return true
	})
	if readsAll || (shifts && highest > 0) {
		return nil
	}
	return &highest
}

// approximateArgv returns the words of a command in file as far as they are known before it runs. A word that may
// expand to nothing is left out, because an argument would then take its place.
func approximateArgv(file *syntax.File, call *syntax.CallExpr, env Variables) (argv []string) {
	env = maps.Clone(env)
	for n := range syntax.Preorder(file) {
		if assignment, ok := n.(*syntax.Assign); ok && assignment.Name != nil && call.Pos().After(n.Pos()) {
			env[assignment.Name.Value] = strings.Join(approximateFields(assignment.Value, env), " ")
		}
	}
	for _, word := range call.Args {
		argv = append(argv, approximateFields(word, env)...)
	}
	return argv
}

// approximateFields expands the quotes and variables in a word, which may be nil.
func approximateFields(word *syntax.Word, env Variables) []string {
	if word == nil {
		return nil
	}
	var text strings.Builder
	isQuoted := false
	syntax.Walk(word, func(n syntax.Node) bool {
		switch n := n.(type) {
		case *syntax.Word:
			return true
		case *syntax.DblQuoted:
			isQuoted = true
			return true
		case *syntax.SglQuoted:
			isQuoted = true
			text.WriteString(n.Value)
		case *syntax.Lit:
			text.WriteString(strings.ReplaceAll(n.Value, `\`, ""))
		case *syntax.ParamExp:
			text.WriteString(approximateValue(n, env))
		}
		return false
	})
	if isQuoted {
		return []string{text.String()}
	}
	return strings.Fields(text.String())
}

// approximateValue returns the value of $NAME, or of a form with a default such as ${NAME:-default}.
func approximateValue(p *syntax.ParamExp, env Variables) string {
	if p.Param == nil {
		return ""
	}
	value, isSet := env[p.Param.Value]
	if value != "" || p.Exp == nil {
		return value
	}
	replacesEmpty := p.Exp.Op == syntax.DefaultUnsetOrNull || p.Exp.Op == syntax.AssignUnsetOrNull
	replacesUnset := p.Exp.Op == syntax.DefaultUnset || p.Exp.Op == syntax.AssignUnset
	if replacesEmpty || (replacesUnset && !isSet) {
		return strings.Join(approximateFields(p.Exp.Word, env), " ")
	}
	return value
}

// takesArgs reports whether words after argv are arguments of a program that argv has already chosen.
func takesArgs(argv []string) bool {
	for i, word := range argv {
		switch {
		case word == "eval", word == "trap":
			return false
		case isShell(word):
			return shellTakesArgs(argv[i+1:])
		case isLauncher(word):
		case belongsToLauncher(word):
		case i > 0 && argv[i-1] == "flock", i > 1 && argv[i-2] == "sudo" && argv[i-1] == "-u": // a file or a user
		default:
			return true
		}
	}
	return false
}

// isLauncher is false for a relative path such as bin/command, which is the project's own program.
func isLauncher(word string) bool {
	if path.IsAbs(word) {
		word = path.Base(word)
	}
	return slices.Contains(launcherNames, word)
}

func isShell(word string) bool {
	return slices.Contains(shellNames, word[strings.LastIndex(word, "/")+1:])
}

func belongsToLauncher(word string) bool {
	return strings.HasPrefix(word, "-") || assignmentPattern.MatchString(word) || amountPattern.MatchString(word)
}

// shellTakesArgs is takesArgs for the words after the name of a shell.
func shellTakesArgs(words []string) bool {
	var flags string
	for i := 0; i < len(words); i++ {
		switch word := words[i]; {
		case word == "--" && strings.Contains(flags, "s"): // the script is on standard input
			return true
		case strings.HasPrefix(word, "--"):
		case strings.HasPrefix(word, "-"), strings.HasPrefix(word, "+"):
			flags += word
			if strings.ContainsAny(word, "oO") { // as in `-euo pipefail`
				i++
			}
		case strings.Contains(flags, "c") && i == len(words)-1: // the first argument becomes $0
			return strings.Contains(word, "$0") || strings.Contains(word, "${0")
		default:
			return true
		}
	}
	return false
}
