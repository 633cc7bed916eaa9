package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/slimfaas/slimfaas/shared/printable"
)

// view is one frame of `slimfaas top`.
type view struct {
	liveState
	address string // the edge's URL for the footer; empty omits the footer
	connErr error  // set if the edge is unreachable and the state is stale
}

// render returns the lines that fit a window of the given size. The summary takes at most half of the height.
func (v view) render(width, height int) []styledLine {
	var all []styledLine
	for _, sentence := range v.summary() {
		for _, text := range wrapWords(printable.Escape(sentence.text), width) {
			all = append(all, styledLine{text, sentence.style})
		}
	}
	all = append(all[:min(len(all), max(1, height/2))], styledLine{})
	const reservedLines = 2 // the table header and the footer
	shown := v.sortedFunctions()[:max(0, min(len(v.Functions), height-len(all)-reservedLines))]
	all = append(all, v.renderTable(shown, width)...)
	if v.address != "" {
		last := fmt.Sprintf("q ends   %d of %s   %s", len(shown), pluralize(len(v.Functions), "function"), v.address)
		all = append(all, styledLine{last, faint})
	}
	for i := range all {
		all[i].text = truncate(all[i].text, width)
	}
	return all[:min(len(all), height)]
}

// summary returns the lines above the table, which list the health issues or state that there are none.
func (v view) summary() []styledLine {
	awake := 0
	for _, f := range v.Functions {
		if f.State != "Asleep" && f.State != "Broken" {
			awake++
		}
	}
	totals := styledLine{text: fmt.Sprintf("%s awake, %d asleep.", pluralize(awake, "function"), len(v.Functions)-awake)}
	switch {
	case v.connErr != nil:
		return []styledLine{
			{"No word from the edge.", red}, {text: "What you see is old. The table goes on when the edge is back."},
			{v.connErr.Error(), faint},
		}
	case v.Issues == nil:
		return []styledLine{{"This edge is of an older release, and does not say whether all is well.", bold}, totals}
	case len(v.Issues) == 0 && len(v.Functions) == 0:
		return []styledLine{{"There is no function yet.", green}}
	case len(v.Issues) == 0:
		return []styledLine{{"All is well.", green}, totals}
	}
	var all []styledLine
	for i, t := range v.Issues {
		color := yellow
		if t.Severity == "bad" {
			color = red
		}
		all = append(all, styledLine{t.Text, color})
		if i == 0 {
			all = append(all, styledLine{text: t.Cause}, styledLine{text: t.Remedy})
		}
	}
	return all
}

// sortedFunctions returns functions with a health issue first, then those that are awake, then the rest.
func (v view) sortedFunctions() []liveFunction {
	rank := func(f liveFunction) int {
		return slices.Index([]bool{f.IssueText != "", f.State != "Asleep", true}, true)
	}
	return slices.SortedFunc(slices.Values(v.Functions), func(a, b liveFunction) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.Name, b.Name))
	})
}

func (v view) renderTable(shown []liveFunction, width int) (all []styledLine) {
	rows := [][]string{{"FUNCTION", "STATE", "READY", "CALLS/S", "ERRORS/S", "RUN", "WAIT", "WHY"}}
	for _, f := range shown {
		why := strings.TrimPrefix(f.Why, "it sleeps: ")
		if f.SleepsAt > v.Now {
			why = "sleeps in " + formatDuration(max(time.Second, time.Duration(f.SleepsAt-v.Now)*time.Millisecond))
		}
		rows = append(rows, []string{
			truncate(f.Name, max(width/3, len(rows[0][0]))), displayState(f.State, f.Paused),
			fmt.Sprintf("%d/%d", f.Running, f.Wanted),
			formatCount(f.Calls), formatCount(f.Errors), formatCount(f.InFlight), formatCount(f.Pending + f.Queued),
			cmp.Or(strings.TrimPrefix(f.IssueText, f.Name+" "), why),
		})
	}
	var text strings.Builder
	_ = Table(&text, rows) // writing into memory does not fail
	for row := range strings.Lines(text.String()) {
		all = append(all, styledLine{text: strings.TrimSuffix(row, "\n")})
	}
	all[0].style = bold
	return all
}

// formatCount formats n, with a dash for 0 so that the other numbers stand out.
func formatCount[N int64 | float64](n N) string {
	if n == 0 {
		return "-"
	}
	return strconv.FormatFloat(float64(n), 'f', -1, 64)
}

// wrapWords breaks text into lines at word boundaries.
func wrapWords(text string, width int) (all []string) {
	for word := range strings.FieldsSeq(text) {
		if last := len(all) - 1; last >= 0 && utf8.RuneCountInString(all[last]+word) < width {
			all[last] += " " + word
		} else {
			all = append(all, word)
		}
	}
	return all
}

// truncate shortens text to width runes, ending it with an ellipsis if it was too long.
func truncate(text string, width int) string {
	if letters := []rune(text); len(letters) > width {
		return string(letters[:width-1]) + "…"
	}
	return text
}
