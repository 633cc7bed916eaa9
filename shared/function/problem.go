package function

import (
	"fmt"
	"strings"

	"github.com/slimfaas/slimfaas/shared/util/printable"
	"github.com/slimfaas/slimfaas/shared/util/truncate"
)

// maxProblems limits the problems, and separately the warnings, that are listed for one function. Further
// problems are only counted, and further warnings are dropped.
const maxProblems = 32

// Problem describes an invalid annotation value.
type Problem struct {
	Key   string // the annotation, followed by ".Field" for a field of a JSON annotation
	Value string // the invalid value as the user wrote it, truncated to 80 runes
	Want  string // what was expected, in words
}

// String formats the problem as one line.
func (p Problem) String() string {
	return fmt.Sprintf("%s=%q: expected %s", printable.Escape(p.Key), p.Value, p.Want)
}

// Problems lists all problems of one function.
type Problems []Problem

// Strings returns one line per problem.
func (p Problems) Strings() []string {
	lines := make([]string, len(p))
	for i, problem := range p {
		lines[i] = problem.String()
	}
	return lines
}

// Error implements error; use Err where nil must mean no problem.
func (p Problems) Error() string {
	return strings.Join(p.Strings(), "; ")
}

// Err returns p as an error, or nil if p is empty.
func (p Problems) Err() error {
	if len(p) == 0 {
		return nil
	}
	return p
}

// diagnostics collects the problems and warnings found while parsing one function.
type diagnostics struct {
	problems        Problems
	omittedProblems int // the number of problems beyond maxProblems
	warnings        []string
	tolerated       Problems // invalid values that do not stop the function
	advice          []string // warnings that only Review returns
}

// tolerate records problems that do not stop the function, and what happens instead.
func (d *diagnostics) tolerate(consequence string, problems ...Problem) {
	for _, problem := range problems[:min(len(problems), maxProblems-len(d.tolerated))] {
		problem.Want += "; " + consequence
		d.tolerated = append(d.tolerated, problem)
	}
}

// tolerateProblemsOf calls read, and tolerates the problems that it records.
func (d *diagnostics) tolerateProblemsOf(consequence string, read func()) {
	problems, omitted := d.problems, d.omittedProblems
	d.problems = nil
	read()
	d.tolerate(consequence, d.problems...)
	d.problems, d.omittedProblems = problems, omitted
}

func (d *diagnostics) addAdvice(format string, args ...any) {
	if len(d.advice) < maxProblems {
		d.advice = append(d.advice, printable.Escape(fmt.Sprintf(format, args...)))
	}
}

// addProblem records that key has an invalid value. expectedFormat and args describe a valid one, in the
// manner of fmt.Sprintf.
func (d *diagnostics) addProblem(key, value, expectedFormat string, args ...any) {
	if len(d.problems) >= maxProblems {
		d.omittedProblems++
		return
	}
	d.problems = append(d.problems, Problem{
		Key:   key,
		Value: abbreviate(value),
		Want:  fmt.Sprintf(expectedFormat, args...),
	})
}

func (d *diagnostics) addWarning(format string, args ...any) {
	if len(d.warnings) < maxProblems {
		d.warnings = append(d.warnings, printable.Escape(fmt.Sprintf(format, args...)))
	}
}

// allProblems returns the recorded problems, followed by one that counts the omitted ones, if any.
func (d *diagnostics) allProblems() Problems {
	if d.omittedProblems > 0 {
		return append(d.problems, Problem{
			Key:   "SlimFaas/*",
			Value: fmt.Sprintf("%d more", d.omittedProblems),
			Want:  "fewer errors; fix those above to see the rest",
		})
	}
	return d.problems
}

// abbreviate limits a value to 80 runes. That keeps log lines readable, and keeps small the function records in
// which problems are sent to the edges.
func abbreviate(value string) string { return truncate.Runes(value, 80) }
