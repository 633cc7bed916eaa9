package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/shared/api/portview"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/printable"
	"github.com/slimfaas/slimfaas/shared/util/truncate"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// overviewPath is the URL path that lists the functions together with the current health issues, which the
// API calls troubles. The issues are omitted for callers that are not operators.
const overviewPath = "/?troubles"

// Values of a function's IssueKind, which is the kind of its worst problem.
const (
	crashingIssueKind    = "crashing"
	slowStartIssueKind   = "slow-start"
	deadLettersIssueKind = "dead-letters"
)

// overview is the response to a GET of overviewPath.
type overview struct {
	statusview.Overview
	// Functions replaces the embedded list, in order to keep the text of each entry.
	Functions []listedFunction `json:"Functions"`

	edgeURL string
}

// listedFunction is an entry of an overview.
type listedFunction struct {
	statusview.ListedFunction

	raw json.RawMessage // the entry as the edge sent it
}

// brief returns the entry without its details, some of which change with every call.
func (f *listedFunction) brief() Function {
	return Function{
		Name:            f.Name,
		State:           f.State,
		Reason:          f.Reason,
		Visibility:      f.Visibility,
		PodType:         f.PodType,
		NumberReady:     f.NumberReady,
		NumberRequested: f.NumberRequested,
		Paused:          f.Paused,
		Stopped:         f.Stopped,
		Trouble:         string(f.IssueKind),
		TroubleText:     f.IssueText,
	}
}

// UnmarshalJSON decodes an entry, and keeps its text for --json.
func (f *listedFunction) UnmarshalJSON(text []byte) error {
	type fields listedFunction // has no UnmarshalJSON
	f.raw = slices.Clone(text)
	return json.Unmarshal(text, (*fields)(f)) //nolint:wrapcheck // the caller names the response
}

// fetchOverview returns the overview of the named function, or of all functions if name is empty. Its list of
// functions is empty if there is no such function.
func (e *Edge) fetchOverview(ctx context.Context, name string) (*overview, error) {
	o := &overview{edgeURL: e.url}
	path := overviewPath
	if e.hasSelection() {
		path += programParameter(e.Suggest.Program)
	}
	err := e.DoJSON(ctx, http.MethodGet, path, nil, o)
	if name != "" {
		o.Functions = slices.DeleteFunc(o.Functions, func(f listedFunction) bool { return f.Name != name })
		o.Followers = slices.DeleteFunc(o.Followers, func(f statusview.Follower) bool { return f.Name != name })
		o.Issues = slices.DeleteFunc(o.Issues, func(issue function.Issue) bool {
			return cmp.Or(issue.Function, issue.Job, name) != name
		})
	}
	return o, err
}

// addMissingSleepTimes asks the scaler when idle functions sleep if the edge does not know, as for a function
// that was started but never called. It is best effort, and limited so that a long list stays quick.
func (e *Edge) addMissingSleepTimes(ctx context.Context, o *overview) {
	const maxRequests, timeout = 10, time.Second
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	requests := 0
	for i := range o.Functions {
		f := &o.Functions[i]
		// Only operators get NowUnixMs, and only they may ask for an explanation.
		if o.NowUnixMs == 0 || f.ReasonCode != function.CodeIdle || f.SleepsAtUnixMs > 0 || requests == maxRequests {
			continue
		}
		requests++
		var result explanation
		if err := e.DoJSON(ctx, http.MethodGet, "/explain/"+url.PathEscape(f.Name), nil, &result); err != nil {
			return
		}
		f.SleepsAtUnixMs = o.NowUnixMs + result.sleepsInMs()
	}
}

// functionURL returns the URL of f, only its path if the public address is unknown, or "" if it takes no HTTP
// calls. It uses the internal port only if the edge names it, because pages are sandboxed there.
func (o *overview) functionURL(f *listedFunction) string {
	if f.TCPOnly || f.Unreachable != "" {
		return ""
	}
	path := "/function/" + f.Name + "/"
	edge, err := url.Parse(o.edgeURL)
	if err != nil {
		return path
	}
	scheme, port := "http://", strconv.Itoa(f.Address.Port)
	if f.Address.TLS {
		scheme = "https://"
	}
	isLocalName := strings.HasSuffix(f.Address.Host, ".localhost")
	isLocalEdge := edge.Hostname() == "localhost" || net.ParseIP(edge.Hostname()).IsLoopback()
	switch {
	case f.Address.Host != "" && f.Address.Port > 0 && (!isLocalName || isLocalEdge):
		return scheme + net.JoinHostPort(f.Address.Host, port) + "/"
	case f.Address.Host != "" && !isLocalName:
		return scheme + f.Address.Host + "/"
	case f.Address.Port > 0:
		return scheme + net.JoinHostPort(edge.Hostname(), port) + path
	case o.Version == "": // the caller is external, so it has reached the public port
		return o.edgeURL + path
	}
	return path
}

// formatSleepsIn returns a text such as "sleeps in 53s", or "" if sleepsAt is not after now.
func formatSleepsIn(sleepsAtUnixMs, nowUnixMs int64) string {
	if sleepsAtUnixMs <= nowUnixMs {
		return ""
	}
	return "sleeps in " + formatDuration(max(time.Second, time.Duration(sleepsAtUnixMs-nowUnixMs)*time.Millisecond))
}

// functionRows returns the table of functions, starting with a header.
func (o *overview) functionRows() [][]string {
	// maxProblemWidth keeps the URLs in sight. The full text is in the issues below the table and in `explain`.
	const maxProblemWidth = 64
	rows := [][]string{{"FUNCTION", "STATE", "READY", "VISIBILITY", "WHY", "URL"}}
	hasPorts := slices.ContainsFunc(o.Functions, func(f listedFunction) bool { return len(f.Ports) > 0 })
	if hasPorts {
		rows[0] = append(rows[0], "PORTS")
	}
	for i := range o.Functions {
		f := &o.Functions[i]
		reason := cmp.Or(formatSleepsIn(f.SleepsAtUnixMs, o.NowUnixMs), f.ReasonCode.Describe(f.Reason), "-")
		if f.BlockedCalls > 0 && f.IssueKind == "" {
			reason = userinput.FormatCount(f.BlockedCalls, "call") + " waiting for an ordering key; " + reason
		}
		reason = prefixWithFailedStart(reason, f.State, f.LastFailedStart)
		reason = prefixWithProblem(reason, f.Name, f.IssueText, f.Warning)
		if f.needsExplanation() {
			reason = truncate.Width(reason, maxProblemWidth)
		}
		ready := fmt.Sprintf("%d/%d", f.NumberReady, f.NumberRequested)
		state := displayState(f.State, f.Paused, f.Stopped)
		row := []string{f.Name, state, ready, f.Visibility, reason, cmp.Or(o.functionURL(f), "-")}
		if hasPorts {
			row = append(row, f.describePorts())
		}
		rows = append(rows, row)
	}
	return rows
}

// describePorts returns the ports of f and its open TCP connections, as in "5432/tcp, 2 connections".
func (f *listedFunction) describePorts() string {
	text := cmp.Or(portview.Join(f.Ports), "-")
	if f.Connections > 0 {
		text += ", " + userinput.FormatCount(int(f.Connections), "connection")
	}
	return text
}

// prefixWithFailedStart puts the last failed start before reason, unless that describes a start in progress.
func prefixWithFailedStart(reason, state string, start function.FailedStart) string {
	if start.Cause == "" || state == "Starting" || state == "Crashing" {
		return reason
	}
	return fmt.Sprintf("last start failed (%s); %s", start.Cause, reason)
}

// prefixWithProblem returns the WHY column of the named function: its health issue or else its annotation
// warning, if it has one, followed by reason.
func prefixWithProblem(reason, name, issueText, warning string) string {
	problem := strings.TrimSuffix(strings.TrimPrefix(issueText, name+" "), ".")
	if problem == "" && warning != "" {
		problem = "has an annotation warning"
	}
	if problem == "" || reason == "" {
		return problem + reason
	}
	return problem + "; " + reason
}

// needsExplanation reports whether `explain` would tell the user more about a possible problem of f.
func (f *listedFunction) needsExplanation() bool {
	if f.IssueKind != "" && f.IssueKind != deadLettersIssueKind {
		return true
	}
	if f.State == "Starting" && f.ReasonCode == function.CodeIdle { // an ordinary start that no call waits for
		return false
	}
	return f.Reason != "" && slices.Contains([]string{"Starting", "Crashing", "Broken"}, f.State)
}

// isSubjectOf reports whether the issue is about the function. The edge merges several issues of one kind into one,
// which has no Function.
func (f *listedFunction) isSubjectOf(issue function.Issue) bool {
	return issue.Function == f.Name || (issue.Function == "" && issue.Kind == f.IssueKind)
}

// print writes the table of functions and then the problems, each with the command to run next. The problems
// come last so that a long table does not scroll them off the screen.
func (o *overview) print(out io.Writer, suggest wire.Suggester) error {
	if len(o.Functions) == 0 {
		fmt.Fprintln(out, "No functions found. Run `slimfaas up` in an application's directory, "+
			`or add the annotation SlimFaas/Function: "true" to a workload.`)
	} else if err := PrintTable(out, o.functionRows()); err != nil {
		return err
	}
	if len(o.Followers) > 0 {
		fmt.Fprintln(out)
		if err := PrintTable(out, followerRows(o.Followers)); err != nil {
			return err
		}
	}
	for _, issue := range o.Issues {
		fmt.Fprintf(out, "\n%s\n  %s\n  %s\n",
			printable.Escape(issue.Text), printable.Escape(issue.Reason), printable.Escape(issue.Remedy))
	}
	const maxHints = 5
	var hints []string
	for i := range o.Functions {
		f := &o.Functions[i]
		hint := ""
		hasRemedy := slices.ContainsFunc(o.Issues, f.isSubjectOf) && f.IssueKind != deadLettersIssueKind
		switch start := f.LastFailedStart; {
		case start.Cause != "" && f.IssueKind != crashingIssueKind && f.State != "Crashing":
			hint = fmt.Sprintf("The last start of %s failed (%s): %s", f.Name, start.Cause, start.Detail)
		case f.needsExplanation() && !hasRemedy:
			hint = f.Name + " is not ready: " + f.ReasonCode.Describe(f.Reason)
			if f.IssueText != "" && f.IssueKind != deadLettersIssueKind {
				hint = f.IssueText
			}
		case f.Warning != "":
			hint = f.Name + " has a warning: " + f.Warning
		default:
			continue
		}
		hints = append(hints, fmt.Sprintf("\n%s\n  Run %s for details.\n",
			printable.Escape(hint), suggest.Command("explain", printable.Escape(f.Name))))
	}
	fmt.Fprint(out, strings.Join(hints[:min(len(hints), maxHints)], ""))
	if len(hints) > maxHints {
		fmt.Fprintf(out, "\n%d more not shown. Run %s for any function.\n",
			len(hints)-maxHints, suggest.Command("explain", "NAME"))
	}
	return nil
}
