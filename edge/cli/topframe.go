package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/util/printable"
	"github.com/slimfaas/slimfaas/shared/util/truncate"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// topFrame holds everything that `slimfaas top` shows at one moment.
type topFrame struct {
	liveState
	edgeURL string // the edge's URL for the footer; empty omits the footer
	connErr error  // set if the edge is unreachable, in which case liveState is stale
}

// render returns the lines that fit a window of the given size. The health summary above the table takes at
// most half of the height.
func (frame topFrame) render(width, height int) []styledLine {
	var lines []styledLine
	for _, sentence := range frame.summaryLines() {
		for _, text := range wrapWords(printable.Escape(sentence.text), width) {
			lines = append(lines, styledLine{text, sentence.style})
		}
	}
	lines = append(lines[:min(len(lines), max(1, height/2))], styledLine{})
	const reservedLines = 2 // the table header and the footer
	visibleFunctions := frame.sortedFunctions()[:max(0, min(len(frame.Functions), height-len(lines)-reservedLines))]
	lines = append(lines, frame.renderTable(visibleFunctions, width)...)
	if frame.edgeURL != "" {
		footer := fmt.Sprintf("q: quit   %d of %s   %s",
			len(visibleFunctions), userinput.FormatCount(len(frame.Functions), "function"), frame.edgeURL)
		lines = append(lines, styledLine{footer, faint})
	}
	for i := range lines {
		lines[i].text = truncate.Width(lines[i].text, width)
	}
	return lines[:min(len(lines), height)]
}

// summaryLines returns the lines above the table, which list the health issues or state that there are none.
func (frame topFrame) summaryLines() []styledLine {
	const maxWarningsShown = 3 // the table marks every function that has one
	awakeCount := 0
	for _, f := range frame.Functions {
		if f.State != "Asleep" && f.State != "Broken" {
			awakeCount++
		}
	}
	totals := styledLine{
		text: fmt.Sprintf("%s awake, %d asleep.", userinput.FormatCount(awakeCount, "function"),
			len(frame.Functions)-awakeCount),
	}
	var warnings []styledLine
	for _, f := range frame.sortedFunctions() {
		if f.Warning != "" && len(warnings) < maxWarningsShown {
			warnings = append(warnings, styledLine{f.Name + " has a warning: " + f.Warning, yellow})
		}
	}
	switch {
	case frame.connErr != nil:
		return []styledLine{
			{"Disconnected from the edge.", red}, {text: "The table is out of date. Reconnecting…"},
			{frame.connErr.Error(), faint},
		}
	case len(frame.Issues) == 0 && len(frame.Functions) == 0:
		return []styledLine{{"No functions found.", green}}
	case len(frame.Issues) == 0 && len(warnings) == 0:
		return []styledLine{{"No problems detected.", green}, totals}
	}
	var lines []styledLine
	for i, issue := range frame.Issues {
		color := yellow
		if issue.Severity == "bad" {
			color = red
		}
		lines = append(lines, styledLine{issue.Text, color})
		if i == 0 {
			lines = append(lines, styledLine{text: issue.Reason}, styledLine{text: issue.Remedy})
		}
	}
	return append(lines, warnings...)
}

// sortedFunctions returns functions with a health issue first, then those that are awake, then the rest.
func (frame topFrame) sortedFunctions() []statusview.FunctionRow {
	rank := func(f statusview.FunctionRow) int {
		// The rank is the index of the first condition that holds.
		return slices.Index([]bool{f.IssueText != "" || f.Warning != "", f.State != "Asleep", true}, true)
	}
	return slices.SortedFunc(slices.Values(frame.Functions), func(a, b statusview.FunctionRow) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.Name, b.Name))
	})
}

func (frame topFrame) renderTable(visibleFunctions []statusview.FunctionRow, width int) (lines []styledLine) {
	rows := [][]string{{"FUNCTION", "STATE", "READY", "CALLS/S", "ERRORS/S", "RUN", "WAIT", "WHY"}}
	for _, f := range visibleFunctions {
		reason := cmp.Or(formatSleepsIn(f.SleepsAtUnixMs, frame.NowUnixMs), f.Reason)
		reason = prefixWithFailedStart(reason, string(f.State), f.LastFailedStart)
		rows = append(rows, []string{
			truncate.Width(f.Name, max(width/3, len(rows[0][0]))),
			displayState(string(f.State), f.Paused, f.Stopped),
			fmt.Sprintf("%d/%d", f.ReadyReplicas, f.DesiredReplicas),
			formatNumberOrDash(f.CallsPerSecond), formatNumberOrDash(f.ErrorsPerSecond), formatNumberOrDash(f.InFlight),
			formatNumberOrDash(f.PendingRequests + int64(f.QueuedCalls)),
			prefixWithProblem(reason, f.Name, f.IssueText, f.Warning),
		})
	}
	var text strings.Builder
	_ = PrintTable(&text, rows) // writing into memory does not fail
	for row := range strings.Lines(text.String()) {
		lines = append(lines, styledLine{text: strings.TrimSuffix(row, "\n")})
	}
	lines[0].style = bold
	return lines
}

// formatNumberOrDash formats n, with a dash for 0 so that the other numbers stand out.
func formatNumberOrDash[N int64 | float64](n N) string {
	if n == 0 {
		return "-"
	}
	return strconv.FormatFloat(float64(n), 'f', -1, 64)
}

// wrapWords breaks text into lines at word boundaries.
func wrapWords(text string, width int) (lines []string) {
	for word := range strings.FieldsSeq(text) {
		if last := len(lines) - 1; last >= 0 && utf8.RuneCountInString(lines[last]+word) < width {
			lines[last] += " " + word
		} else {
			lines = append(lines, word)
		}
	}
	return lines
}
