package printable

import (
	"slices"
	"strings"
	"unicode"

	"github.com/slimfaas/slimfaas/shared/util/lazyregexp"
)

var (
	// stackFramePattern matches a line of a stack trace, with its indentation.
	stackFramePattern = compileLinePattern(
		`\s+at .*`, // JavaScript, Java, .NET, Rust
		`\s+\.\.\. \d+ (?:more|common frames omitted|lines matching cause stack trace \.\.\.)`,
		`\s*--- End of .* ---`,
		`Emitted '\w+' event on .*`,
		`\s+from .*:\d+(?::in .*)?|\s+\.\.\. \d+ levels\.\.\.`, // Ruby
		`Stack trace:|#\d+ \S.*|\s+thrown in .* on line \d+`,   // PHP
		`stack backtrace:|\s+\d+: +\S.*`,                       // Rust
		`goroutine \d+ .*\]:|runtime stack:|\[signal .*\]|\.\.\..* elided.*`,
	)
	// goLocationPattern matches the second line of a Go stack frame. The first is the function.
	goLocationPattern = compileLinePattern(`\t\S.*:\d+(?: \+0x[0-9a-f]+.*)?`)
	// caretPattern matches the marker below a quoted line of source code.
	caretPattern = compileLinePattern(`\s*[\^~]+`)

	// footerPattern matches what runtimes and build tools print after the error.
	footerPattern = compileLinePattern(
		`Node\.js v\d.*|Bun v\d.*|\(Use .node --trace-.*`,
		`npm (?:error|ERR!)(?: +(?:A complete log .*|\S+\.log|To see a list of scripts.*|npm run|(?:code|path|`+
			`workspace|location|command) .*|`+
			`Lifecycle script .*|in workspace: .*|at location: .*))?|npm notice.*`,
		`\s*ELIFECYCLE.*|error Command failed with exit code.*|info Visit https://yarnpkg.*|`+
			`error: script ".*" exited with code.*`,
		`exit status \d+|make(?:\[\d+\])?: \*\*\* .*`,
		`\[.*\] \[\d+\] \[[A-Z]+\] (?:Worker exiting .*|Worker \(pid:\d+\) exited .*|Shutting down: Master|`+
			`Reason: (?:Worker failed to boot|App failed to load)\.)`, // gunicorn
		`note: .*RUST_BACKTRACE.*`,
		`\(Background on this error at: .*`,
		`The build failed\. Fix the build errors and run again\.`,
		`\[ERROR\](?: (?:To see the full stack trace|Re-run Maven|For more information about|(?:-> )?\[Help \d+\]).*)?`,
		`\[INFO\](?: -+| BUILD FAILURE| Total time: .*| Finished at: .*)?`,
		`\[ERROR\] Failed to execute goal .*(?:terminated|finished) with exit code.*`,
	)

	// exceptionHeaderPattern matches the first line of an exception's message.
	exceptionHeaderPattern = compileLinePattern(
		`(?:Caused by: |Exception in thread ".*" |Unhandled exception\. )?[\w.$]*(?:Error|Exception)(?: \[\w+\])?(?::.*)?`)
	// logLinePattern matches an ordinary log line: one that starts with a digit, a bracket, a brace or a log
	// level.
	logLinePattern = compileLinePattern(`(?:[\d\[{]|(?i:debug|info|warn|error\s|fatal|critical)|ERROR).*`)
	// compilerErrorPattern matches an error of the Rust, Java or Kotlin compiler.
	compilerErrorPattern = compileLinePattern(`error(?:\[E\d+\])?: .*|.*\.java:\d+: error: .*|e: .*`)
)

// compileLinePattern returns a regular expression that matches a whole line against any of the patterns.
func compileLinePattern(patterns ...string) *lazyregexp.Regexp {
	return lazyregexp.MustCompile(`^(?:` + strings.Join(patterns, "|") + `)$`)
}

// ErrorLine returns the line of a program's output that best explains why it ended. That is the last line,
// unless a stack trace or a footer such as "Node.js v20.20.2" follows the error. Only the end of the output
// is examined, because earlier errors evidently did not end the program. The result has no escape sequences
// and at most maxBytes bytes; a longer line is cut between words.
func ErrorLine(output string, maxBytes int) string {
	lines := strings.Split(strings.TrimRightFunc(String(output), unicode.IsSpace), "\n")
	for i, line := range lines {
		lines[i] = strings.TrimRight(line, " \t")
	}
	line := findError(lines)
	if line == "" {
		line = lines[len(lines)-1]
	}
	return truncateWords(strings.TrimSpace(line), maxBytes)
}

// findError returns the line near the end of lines that states the error, or "" if they hold nothing but
// stack frames and footers.
func findError(lines []string) string {
	lines, hadTrace := trimTraceAndFooter(trimGradleReport(lines))
	if len(lines) == 0 {
		return ""
	}
	last := lines[len(lines)-1]
	if strings.HasPrefix(last, "error: could not compile") ||
		strings.Contains(last, "Compilation failed; see the compiler") {
		if first := slices.IndexFunc(lines, compilerErrorPattern.MatchString); first >= 0 {
			return lines[first]
		}
	}
	if description := findSpringFailure(lines); description != "" {
		return description
	}

	// An exception's message may span several lines. Search backwards for its first line, which is the most
	// informative.
	const maxMessageLines = 12
	for i := len(lines) - 1; i >= max(len(lines)-maxMessageLines, 0); i-- {
		endsPythonTraceback := i > 0 && strings.HasPrefix(lines[i-1], "  ")
		if exceptionHeaderPattern.MatchString(lines[i]) && (hadTrace || endsPythonTraceback) {
			if strings.HasSuffix(lines[i], ":") { // the message starts on a later line
				return strings.Join(strings.Fields(strings.Join(lines[i:], " ")), " ")
			}
			return lines[i]
		}
		if stackFramePattern.MatchString(lines[i]) || logLinePattern.MatchString(lines[i]) {
			break
		}
	}
	return last
}

// trimTraceAndFooter removes stack traces, footers and empty lines from the end.
func trimTraceAndFooter(lines []string) (rest []string, hadTrace bool) {
	for len(lines) > 0 {
		last := len(lines) - 1
		switch line := lines[last]; {
		case line == "" || footerPattern.MatchString(line):
		case stackFramePattern.MatchString(line):
			hadTrace = true
		case last > 0 && (goLocationPattern.MatchString(line) || caretPattern.MatchString(line)):
			last--
		case line == "}":
			last = findErrorProperties(lines)
			if last < 0 {
				return lines, hadTrace
			}
			hadTrace = true
		default:
			return lines, hadTrace
		}
		lines = lines[:last]
	}
	return nil, hadTrace
}

// findErrorProperties returns the index of the stack frame that opens the braces in which Node.js prints an error's
// properties. The last line must be the closing brace. The result is -1 for any other braces.
func findErrorProperties(lines []string) int {
	for i := len(lines) - 2; i >= 0 && strings.HasPrefix(lines[i], " "); i-- {
		if strings.HasPrefix(lines[i], "    at ") && strings.HasSuffix(lines[i], " {") {
			return i
		}
	}
	return -1
}

// findSpringFailure returns the description in Spring Boot's report of a failed start.
func findSpringFailure(lines []string) string {
	bannerIndex := slices.Index(lines, "APPLICATION FAILED TO START")
	if bannerIndex < 0 {
		return ""
	}
	lines = lines[bannerIndex:]
	if i := slices.Index(lines, "Description:"); i >= 0 && i+2 < len(lines) {
		return lines[i+2]
	}
	return ""
}

// trimGradleReport removes Gradle's advice from the end, and its whole report if that only says that the
// program failed.
func trimGradleReport(lines []string) []string {
	reportStart := slices.Index(lines, "FAILURE: Build failed with an exception.")
	adviceStart := slices.Index(lines, "* Try:")
	if reportStart < 0 || adviceStart < reportStart {
		return lines
	}
	if !strings.Contains(strings.Join(lines[reportStart:adviceStart], "\n"), "finished with non-zero exit value") {
		return lines[:adviceStart]
	}
	return slices.DeleteFunc(slices.Clone(lines[:reportStart]), func(line string) bool {
		return strings.HasPrefix(line, "> Task ")
	})
}

// truncateWords shortens a line to maxBytes, including a final ellipsis. It normally cuts at a space. If that
// would drop more than half of the text, it cuts inside the word instead, unless the word is a URL.
func truncateWords(line string, maxBytes int) string {
	const ellipsis = " …"
	if len(line) <= maxBytes {
		return line
	}
	end := maxBytes - len(ellipsis)
	if end <= 0 {
		return ""
	}
	space := strings.LastIndexAny(line[:end+1], " \t")
	if space > 0 && (space >= end/2 || strings.Contains(line[space:end], "://")) {
		end = space
	}
	return strings.TrimSpace(strings.ToValidUTF8(line[:end], "")) + ellipsis
}
