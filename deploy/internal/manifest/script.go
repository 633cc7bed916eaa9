package manifest

import (
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/slimfaas/slimfaas/shared/util/lazyregexp"
)

// This file finds the scripts that would take options away from their program. Above all, YAML keeps the line break
// before an indented line even after `>`, and a shell then runs that line as a command of its own.

var (
	// shellOptionPattern matches an option of a shell, such as -lc, +e, --login or --.
	shellOptionPattern = lazyregexp.MustCompile(`^[-+][A-Za-z-]+$`)
	// commentPattern matches a line with a comment, and captures the code before it.
	commentPattern = lazyregexp.MustCompile(`^(?:((?:` + shellWord + `|\s)*?)\s)??#.*$`)
)

// parseScript parses text for sh, which is bash on some systems. A script that cannot be parsed counts as empty.
//
// It overwrites the comments with spaces first, because the parser lets a backslash at the end of one continue the
// command, and shells do not.
func parseScript(text string) *syntax.File {
	code := []byte(text)
	for _, comment := range listComments(text) {
		start := min(int(comment.Pos().Offset()), len(code))
		for i := start; i < len(code) && i <= start+len(comment.Text) && code[i] != '\n'; i++ {
			code[i] = ' '
		}
	}
	return parseShell(string(code))
}

func parseShell(text string, options ...syntax.ParserOption) *syntax.File {
	languages := []syntax.LangVariant{syntax.LangPOSIX, syntax.LangBash}
	if strings.Contains(text, "((") { // POSIX would read bash's arithmetic as commands in two subshells
		slices.Reverse(languages)
	}
	for _, language := range languages {
		parser := syntax.NewParser(append(options, syntax.Variant(language))...)
		if file, err := parser.Parse(strings.NewReader(text), ""); err == nil {
			return file
		}
	}
	return &syntax.File{}
}

func listComments(script string) (comments []*syntax.Comment) {
	syntax.Walk(parseShell(script, syntax.KeepComments(true)), func(n syntax.Node) bool {
		if stmt, ok := n.(*syntax.Stmt); ok { // Walk visits only the first comment that follows its start
			for i := range stmt.Comments {
				comments = append(comments, &stmt.Comments[i])
			}
		} else if comment, ok := n.(*syntax.Comment); ok {
			comments = append(comments, new(*comment))
		}
		return true
	})
	return comments
}

// checkCommandNode returns why the command in n, whose argv is given, would not run as it is written, or "".
// env holds the variables that it will have.
func checkCommandNode(n *node, argv []string, env Variables) (refusal string) {
	if n == nil {
		return ""
	}
	if n.kind == list {
		i := indexOfScript(argv)
		if i < 0 || len(argv) != len(n.items) {
			return ""
		}
		n = n.items[i]
	}
	if hasSwallowingComment(n) {
		return "YAML joins the lines after `>`, so a comment would hide the lines below it: " +
			"remove the comment, or write `|` and end each continued line with a backslash"
	}
	if hasUnquotedNoBreakSpace(n.unexpandedText()) {
		return "a no-break space, probably copied from a web page, would join two words: " +
			"replace it with a normal space, or put it in quotes"
	}
	line, found := findStrayOption(n.text, env)
	if !found {
		return ""
	}
	refusal = "a command begins with `-`, or a backslash precedes it, so the program would not get that option: "
	written := n.unexpandedText()
	if joined := joinOptionLines(written, line); joined != "" &&
		strings.Count(written, "\n") == strings.Count(n.text, "\n") {
		return refusal + "write `" + MaskSecrets(joined) + "` on one line"
	}
	return refusal + "write each option after its program, on the same line"
}

// CheckCommand returns why a command such as `sh -c SCRIPT` would not run as it is written, or "".
func CheckCommand(argv []string, env Variables) (refusal string) {
	i := indexOfScript(argv)
	if i < 0 {
		return ""
	}
	return checkCommandNode(&node{text: argv[i]}, nil, env)
}

// indexOfScript returns the index of SCRIPT in a command such as `sh -e -c SCRIPT`, or -1.
func indexOfScript(argv []string) int {
	shell := slices.IndexFunc(argv, isShell)
	hasScript := false
	for i := shell + 1; shell >= 0 && i < len(argv); i++ {
		switch option := argv[i]; {
		case shellOptionPattern.MatchString(option):
			isShort := !strings.HasPrefix(option, "--")
			hasScript = hasScript || (isShort && strings.Contains(option, "c"))
			if isShort && strings.ContainsAny(option, "oO") { // as in `-euo pipefail`
				i++
			}
		case hasScript:
			return i
		default:
			return -1
		}
	}
	return -1
}

// hasSwallowingComment reports whether YAML has joined further lines of n to a comment.
func hasSwallowingComment(n *node) bool {
	if n.foldedSource == "" {
		return false
	}
	for _, comment := range listComments(n.unexpandedText()) {
		for piece := range strings.SplitSeq(comment.Text, " #") { // the next line may be a comment too
			if !strings.Contains(n.foldedSource, strings.TrimSpace(piece)) {
				return true
			}
		}
	}
	return false
}

func hasUnquotedNoBreakSpace(script string) (found bool) {
	syntax.Walk(parseScript(script), func(n syntax.Node) bool {
		if call, ok := n.(*syntax.CallExpr); ok {
			for _, word := range call.Args {
				found = found || slices.ContainsFunc(word.Parts, func(part syntax.WordPart) bool {
					literal, ok := part.(*syntax.Lit)
					return ok && strings.ContainsAny(literal.Value, "\u00a0\u2007\u202f")
				})
			}
		}
		return !found
	})
	return found
}

// findStrayOption returns the first line, counted from 1, with an option that no program would get. That includes the
// scripts that this one passes to `sh -c`.
func findStrayOption(script string, env Variables) (line int, found bool) {
	for n := range syntax.Preorder(parseScript(script)) {
		call, ok := n.(*syntax.CallExpr)
		if !ok {
			continue
		}
		argv := make([]string, len(call.Args))
		for i, word := range call.Args {
			argv[i] = knownText(word.Parts, env)
			// Where YAML joins lines, the backslash at the end of one makes the space a part of the next word.
			literal, _ := word.Parts[0].(*syntax.Lit)
			isEscaped := literal != nil && strings.HasPrefix(literal.Value, `\ -`)
			if isEscaped || (i == 0 && strings.HasPrefix(argv[0], "-")) {
				return int(word.Pos().Line()), true
			}
		}
		if i := indexOfScript(argv); i >= 0 {
			// Without the variables, the inner script is shorter than this one, so the recursion ends.
			if line, found := findStrayOption(knownText(call.Args[i].Parts, nil), nil); found {
				return int(call.Args[i].Pos().Line()) + line - 1, true
			}
		}
	}
	return 0, false
}

// knownText returns a word without its quotes. A part whose value is not known before the script runs becomes "_".
func knownText(parts []syntax.WordPart, env Variables) string {
	var text strings.Builder
	for _, part := range parts {
		value := "_"
		switch part := part.(type) {
		case *syntax.Lit:
			value = part.Value
		case *syntax.SglQuoted:
			value = part.Value
		case *syntax.DblQuoted:
			value = knownText(part.Parts, env)
		case *syntax.ParamExp:
			if known := approximateValue(part, env); known != "" {
				value = known
			}
		}
		text.WriteString(value)
	}
	return text.String()
}

// joinOptionLines returns the command around a script's line, counted from 1, on one line. It returns "" if no line
// break is to blame for the option there.
func joinOptionLines(script string, line int) string {
	var command []string
	wasContinued, hasReachedLine := false, false
	for i, text := range strings.Split(script, "\n") {
		text = strings.TrimSpace(commentPattern.ReplaceAllString(text, "$1"))
		if text == "" {
			continue
		}
		if !wasContinued && !strings.HasPrefix(text, "-") && i+1 != line {
			if hasReachedLine {
				break
			}
			command = nil
		}
		text, wasContinued = strings.CutSuffix(text, `\`)
		command = append(command, strings.TrimSpace(text))
		hasReachedLine = i+1 >= line
	}
	joined := strings.ReplaceAll(strings.Join(command, " "), ` \ `, " ")
	if _, isStillStray := findStrayOption(joined, nil); isStillStray || strings.Contains(script, joined) {
		return ""
	}
	return joined
}
