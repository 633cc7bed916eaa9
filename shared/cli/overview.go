package cli

import (
	"fmt"
	"io"

	"github.com/slimfaas/slimfaas/shared/printable"
)

// overviewPath is the URL path that lists the functions together with the current health issues, which the
// API calls troubles. The issues are omitted by older edges and for callers that are not operators.
const overviewPath = "/?troubles"

// healthIssue is a problem that the edge has detected, described for users.
type healthIssue struct {
	// Severity is "bad" for the most serious issues.
	Severity string `json:"Tone"`
	Text     string `json:"Text"`
	Cause    string `json:"Why"`
	Remedy   string `json:"Do"`
}

// overview is the response to a GET of overviewPath.
type overview struct {
	Functions []Function    `json:"Functions"`
	Issues    []healthIssue `json:"Troubles"`
}

// print writes the table of functions and then the health issues. The issues come last so that a long table
// does not scroll them off the screen.
func (o *overview) print(out io.Writer) error {
	if len(o.Functions) == 0 {
		fmt.Fprintln(out, `There is no function yet. The annotation SlimFaas/Function: "true" makes one.`)
	} else if err := PrintTable(out, functionRows(o.Functions)); err != nil {
		return err
	}
	for _, issue := range o.Issues {
		fmt.Fprintf(out, "\n%s\n  %s\n  %s\n",
			printable.Escape(issue.Text), printable.Escape(issue.Cause), printable.Escape(issue.Remedy))
	}
	return nil
}
