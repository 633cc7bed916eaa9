package manifest

import (
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"mvdan.cc/sh/v3/syntax"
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
	amountPattern = regexp.MustCompile(`^\d[\d.]*[smhd]?$`)
)

// CheckArgs returns an error if the job's command would ignore one of a run's arguments, or execute it.
func (j Job) CheckArgs(args []string) error {
	if j.MaxArgs == nil || len(args) <= *j.MaxArgs {
		return nil
	}
	return fmt.Errorf(`the job's command would ignore or execute argument %d: leave it out, `+
		`or write the command as a string with "$@" where the arguments belong, `+
		`in parentheses and without eval or sh -c: (./program "$@")`, *j.MaxArgs+1)
}

// readJobCommand returns Job.Command and Job.MaxArgs. env holds the job's own variables.
func (b *manifestBuilder) readJobCommand(n *node, keyPath string, env map[string]string) (argv []string, maxArgs *int) {
	argv = b.readCommand(n, keyPath)
	switch {
	case len(argv) == 0:
		return nil, nil
	case n.kind == scalar:
		vars := Variables{}
		maps.Copy(vars, b.vars)
		maps.Copy(vars, env)
		script, maxArgs := scriptWithArgs(n.text, vars)
		// The final "sh" becomes $0, so that the run's arguments start at $1.
		return []string{"sh", "-c", script, "sh"}, maxArgs
	case takesArgs(argv):
		return argv, nil
	}
	return argv, new(0)
}

// scriptWithArgs adds "$@" to the last command of a script, if the arguments belong there. Otherwise it returns the
// script as it is, with the number of arguments that it reads.
//
// They belong there in a script of one line, such as `cd app && ./purge`, and in one of several lines without a final
// newline. They do not if that command already has "$@", or if it uses $1 and ends in a newline, a semicolon or a
// comment. A script that ends in a subshell, a loop or another compound command gets them only as $1, $2 and "$@".
func scriptWithArgs(text string, env Variables) (script string, maxArgs *int) {
	file := parseScript(text)
	if misusesAllArgs(file, env) {
		return text, new(0)
	}
	call := lastCall(file)
	if call == nil || !isOpenEnded(text, file, call) || slices.ContainsFunc(call.Args, isAllArgs) {
		return text, countReadArgs(file)
	}
	if onlySetsStatus(file, call) {
		return text, countReadArgs(file)
	}
	// This is before any redirection, because dash begins a new command at bash's `&>`.
	end := min(int(call.End().Offset()), len(text))
	script = text[:end] + ` "$@"` + text[end:]
	if !takesArgs(approximateArgv(file, call, env)) {
		program := findComputedProgram(file, call, env)
		if program == nil {
			return text, countReadArgs(file)
		}
		// If the word turns out empty, this keeps it as a program that is not found, so no argument takes its place.
		programEnd := min(int(program.End().Offset()), end)
		script = script[:programEnd] + `${1+""}` + script[programEnd:]
	}
	// A final backslash would join "$@" to the last word.
	if extended := lastCall(parseScript(script)); extended == nil || !slices.ContainsFunc(extended.Args, isAllArgs) {
		return text, countReadArgs(file)
	}
	return script, nil
}

// onlySetsStatus reports whether call just ends a longer script, as in `./purge || exit 1`, and so would ignore
// arguments that were meant for an earlier command.
func onlySetsStatus(file *syntax.File, call *syntax.CallExpr) bool {
	if len(call.Args) == 0 || file.Stmts[0].Cmd == call {
		return false
	}
	name := strings.TrimPrefix(strings.TrimPrefix(call.Args[0].Lit(), "/usr"), "/bin/")
	return slices.Contains([]string{":", "false", "true"}, name) || (name == "exit" && len(call.Args) > 1)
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
// `$(which tool) -v` and `. ./env.sh; exec $TOOL`. Otherwise it returns nil.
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
	for n := range syntax.Preorder(file) {
		switch n := n.(type) {
		case *syntax.CmdSubst:
			return words[0]
		case *syntax.CallExpr:
			if len(n.Args) > 0 && slices.Contains([]string{".", "read", "source"}, n.Args[0].Lit()) {
				return words[0]
			}
		}
	}
	return nil
}

// parseScript parses text for sh, which is bash on some systems. A script that cannot be parsed counts as empty, so it
// runs only without arguments.
func parseScript(text string) *syntax.File {
	for _, language := range []syntax.LangVariant{syntax.LangPOSIX, syntax.LangBash} {
		if file, err := syntax.NewParser(syntax.Variant(language)).Parse(strings.NewReader(text), ""); err == nil {
			return file
		}
	}
	return &syntax.File{}
}

// lastCall returns the simple command with which a script ends, or nil if it ends in another way, as a loop does.
func lastCall(file *syntax.File) *syntax.CallExpr {
	if len(file.Stmts) == 0 {
		return nil
	}
	for stmt := file.Stmts[len(file.Stmts)-1]; stmt != nil && !stmt.Background; {
		switch command := stmt.Cmd.(type) {
		case *syntax.BinaryCmd:
			stmt = command.Y
		case *syntax.TimeClause:
			stmt = command.Stmt
		case *syntax.CallExpr:
			return command
		default:
			return nil
		}
	}
	return nil
}

// isOpenEnded reports whether arguments continue call, the last command of a script: not even a newline follows
// that command, or the script has one line of code and call does not place the arguments itself. The last line of a
// longer script is often just `echo done`.
func isOpenEnded(text string, file *syntax.File, call *syntax.CallExpr) bool {
	joinLines := strings.NewReplacer("\\\n", "").Replace
	last := file.Stmts[len(file.Stmts)-1]
	for n := range syntax.Preorder(last) {
		if redirect, ok := n.(*syntax.Redirect); ok && redirect.Hdoc != nil && redirect.Hdoc.Pos().After(call.End()) {
			return false
		}
	}
	end := min(int(last.End().Offset()), len(text))
	readArgs := countReadArgs(call)
	placesArgs := readArgs == nil || *readArgs > 0
	if code := text[file.Stmts[0].Pos().Offset():end]; !placesArgs && !strings.Contains(joinLines(code), "\n") {
		return true
	}
	return !last.Semicolon.IsValid() && strings.Trim(joinLines(text[end:]), " \t") == ""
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
