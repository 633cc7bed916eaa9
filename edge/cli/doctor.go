package cli

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/telemetry"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// doctorPath is the URL path for the checks.
const doctorPath = overviewPath + "&checks"

// The values of doctorCheck.Status.
const (
	checkPassed     = "passed"
	checkFailed     = "failed"
	checkIncomplete = "incomplete" // no problem was found, but a part could not be checked
)

// doctorResponse is the response to a GET of doctorPath.
type doctorResponse statusview.Overview

// doctorReport is the output of `doctor --json`.
type doctorReport struct {
	URL    string        `json:"Url"`
	Checks []doctorCheck `json:"Checks"`
}

type doctorCheck struct {
	Name      string          `json:"Name"`
	Status    string          `json:"Status"`
	Summary   string          `json:"Summary,omitempty"` // only if the check passed and nothing was ignored
	Unchecked []string        `json:"Unchecked"`
	Problems  []doctorProblem `json:"Problems"`
	Ignored   int             `json:"Ignored"`         // the number of problems that --ignore left out
	Notes     []doctorProblem `json:"Notes,omitempty"` // they affect neither Status nor the exit status
}

type doctorProblem struct {
	Kind     string `json:"Kind"`
	Severity string `json:"Severity"` // critical, warning or note
	Function string `json:"Function,omitempty"`
	Job      string `json:"Job,omitempty"`
	Text     string `json:"Text"`
	Reason   string `json:"Reason"`
	Remedy   string `json:"Remedy"`
}

func (cs commandSet) doctorCommand() *cobra.Command {
	c := &cobra.Command{
		Use:        "doctor",
		SuggestFor: []string{"info"},
		Short:      "Check the installation, and show how to fix each problem",
		Long: `Check the installation, and show how to fix each problem. This finds crash loops, replicas that do not
become ready, failing calls, dead letters, and invalid or misspelt annotations. It also checks versions, the
queue, disks, clocks, certificates, Kubernetes permissions, and settings that are unsafe in production. Unsafe
settings are not reported if SlimFaas is reachable only from this machine (loopback, and no trusted proxy).

The checks change nothing and wake no function. The exit status is 1 if there is a problem. A note, such as
one about a stream that nobody reads, is not a problem.`,
		Example: cs.examples(
			"doctor",
			"doctor --ignore no-api-keys  # accept one kind of problem",
			"doctor --json"),
		Args: ArgsBetween(0, 0, ""),
	}
	asJSON := JSONFlag(c)
	ignored := c.Flags().StringSlice("ignore", nil, "ignore problems of these `kinds`, which are shown in brackets")
	c.RunE = func(c *cobra.Command, _ []string) error {
		return cs.withEdge(c, func(ctx context.Context, e *Edge) error {
			path := doctorPath
			switch {
			case e.hasSelection():
				path += programParameter(e.Suggest.Program)
			case cs.program != "slimfaas" && !*asJSON:
				path += programParameter(cs.program)
			}
			var response doctorResponse
			if err := e.DoJSON(ctx, http.MethodGet, path, nil, &response); err != nil {
				return err
			}
			if response.Checks == nil {
				return e.operatorOnlyError()
			}
			report := doctorReport{URL: e.url}
			for _, check := range response.allChecks(telemetry.Version) {
				for _, issues := range [][]function.Issue{check.Issues, check.Notes} {
					for i := range issues {
						issues[i].Remedy = e.addSelection(issues[i].Remedy)
					}
				}
				report.Checks = append(report.Checks, evaluateCheck(check, *ignored))
			}
			if !*asJSON {
				report.print(c.OutOrStdout())
			} else if err := PrintJSON(c.OutOrStdout(), report); err != nil {
				return err
			}
			if count := report.countProblems(); count > 0 {
				return fmt.Errorf("found %s", userinput.FormatCount(count, "problem"))
			}
			return nil
		})
	}
	return c
}

// allChecks returns the edge's checks, with the comparison of its version with the command's added.
func (r doctorResponse) allChecks(commandVersion string) []function.Check {
	checks := r.Checks
	words := strings.Fields(r.Version)
	i := slices.IndexFunc(checks, func(check function.Check) bool { return check.Name == "versions" })
	if i >= 0 && len(words) > 1 && words[1] != commandVersion {
		checks[i].Issues = append(checks[i].Issues, function.Issue{
			Kind:   "command-version",
			Text:   fmt.Sprintf("This command is version %s, but the edge runs %s.", commandVersion, words[1]),
			Reason: "Some commands and flags work only if both have the same version.",
			Remedy: "Install the command of the edge's version, or upgrade and restart the installation.",
		})
	}
	return checks
}

// evaluateCheck determines the check's status, leaving out the problems of the ignored kinds.
func evaluateCheck(c function.Check, ignoredKinds []string) doctorCheck {
	check := doctorCheck{
		Name:      c.Name,
		Status:    checkPassed,
		Unchecked: append([]string{}, c.Unchecked...),
		Problems:  []doctorProblem{},
	}
	for _, issue := range c.Issues {
		if slices.Contains(ignoredKinds, string(issue.Kind)) {
			check.Ignored++
			continue
		}
		severity := "warning"
		if issue.Severity == "bad" {
			severity = "critical"
		}
		check.Problems = append(check.Problems, doctorProblem{
			Kind:     string(issue.Kind),
			Severity: severity,
			Function: issue.Function,
			Job:      issue.Job,
			Text:     issue.Text,
			Reason:   issue.Reason,
			Remedy:   issue.Remedy,
		})
	}
	for _, note := range c.Notes {
		if !slices.Contains(ignoredKinds, string(note.Kind)) {
			check.Notes = append(check.Notes, doctorProblem{
				Kind:     string(note.Kind),
				Severity: "note",
				Function: note.Function,
				Job:      note.Job,
				Text:     note.Text,
				Reason:   note.Reason,
				Remedy:   note.Remedy,
			})
		}
	}
	switch {
	case len(check.Problems) > 0:
		check.Status = checkFailed
	case len(check.Unchecked) > 0:
		check.Status = checkIncomplete
	case check.Ignored == 0:
		check.Summary = c.Summary
	}
	return check
}

func (r doctorReport) countProblems() (count int) {
	for _, check := range r.Checks {
		count += len(check.Problems)
	}
	return count
}
