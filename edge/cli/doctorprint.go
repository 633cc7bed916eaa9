package cli

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/shared/util/printable"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// maxPrintedPerKind limits the problems of one kind that are printed, so that a fault of many functions does
// not hide the others.
const maxPrintedPerKind = 10

// print writes a line for each check and then the problems, which come last so that they stay on the screen.
func (r doctorReport) print(out io.Writer) {
	fmt.Fprintf(out, "Checking %s\n\n", r.URL)
	incompleteCount := 0
	for _, check := range r.Checks {
		label := map[string]string{checkPassed: "ok", checkFailed: "FAIL", checkIncomplete: "unknown"}[check.Status]
		fmt.Fprintf(out, "%-7s  %-12s  %s\n", label, printable.Escape(check.Name), printable.Escape(check.describe()))
		if len(check.Unchecked) > 0 {
			incompleteCount++
		}
	}
	for _, check := range r.Checks {
		check.printProblems(out)
	}
	switch {
	case incompleteCount > 0:
		fmt.Fprintf(out, "\n%s could not be completed.\n", userinput.FormatCount(incompleteCount, "check"))
	case r.countProblems() == 0:
		fmt.Fprintln(out, "\nNo problems found.")
	}
}

// describe returns the check's result in one line.
func (c doctorCheck) describe() string {
	var parts []string
	if c.Summary != "" {
		parts = append(parts, c.Summary)
	}
	if len(c.Problems) > 0 {
		parts = append(parts, userinput.FormatCount(len(c.Problems), "problem"))
	}
	if c.Ignored > 0 {
		parts = append(parts, userinput.FormatCount(c.Ignored, "problem")+" ignored")
	}
	line, unchecked := strings.Join(parts, ", "), strings.Join(c.Unchecked, " ")
	if line != "" && unchecked != "" {
		line += ". "
	}
	return line + unchecked
}

func (c doctorCheck) printProblems(out io.Writer) {
	printedByKind, omittedCount := map[string]int{}, 0
	for _, p := range slices.Concat(c.Problems, c.Notes) {
		if printedByKind[p.Kind] == maxPrintedPerKind {
			omittedCount++
			continue
		}
		printedByKind[p.Kind]++
		fmt.Fprintf(out, "\n%s: %s [%s]\n", p.Severity, printable.Escape(p.Text), printable.Escape(p.Kind))
		if p.Reason != "" {
			fmt.Fprintf(out, "  %s\n", printable.Escape(p.Reason))
		}
		fmt.Fprintf(out, "  Next step: %s\n", printable.Escape(p.Remedy))
	}
	if omittedCount > 0 {
		fmt.Fprintf(out, "\n%d more not shown for %s. Use --json to list all.\n", omittedCount, printable.Escape(c.Name))
	}
}
