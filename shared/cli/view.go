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

// view is what `slimfaas top` shows at one moment.
type view struct {
	scene
	address string // of the edge, for the last line; empty: there is no such line
	lost    error  // why the scene is old; nil: it is not
}

// lines of the view that fit into a window. The troubles get half of the window at most.
func (v view) lines(width, height int) []styled {
	var all []styled
	for _, sentence := range v.sentences() {
		for _, text := range wrapped(printable.Escape(sentence.text), width) {
			all = append(all, styled{text, sentence.style})
		}
	}
	all = append(all[:min(len(all), max(1, height/2))], styled{})
	const around = 2 // the head of the table, and the last line
	shown := v.ordered()[:max(0, min(len(v.Functions), height-len(all)-around))]
	all = append(all, v.table(shown, width)...)
	if v.address != "" {
		last := fmt.Sprintf("q ends   %d of %s   %s", len(shown), count(len(v.Functions), "function"), v.address)
		all = append(all, styled{last, faint})
	}
	for i := range all {
		all[i].text = clipped(all[i].text, width)
	}
	return all[:min(len(all), height)]
}

// sentences say that all is well, or what is not.
func (v view) sentences() []styled {
	awake := 0
	for _, f := range v.Functions {
		if f.State != "Asleep" && f.State != "Broken" {
			awake++
		}
	}
	figures := styled{text: fmt.Sprintf("%s awake, %d asleep.", count(awake, "function"), len(v.Functions)-awake)}
	switch {
	case v.lost != nil:
		return []styled{
			{"No word from the edge.", red}, {text: "What you see is old. The table goes on when the edge is back."},
			{v.lost.Error(), faint},
		}
	case v.Troubles == nil:
		return []styled{{"This edge is of an older release, and does not say whether all is well.", bold}, figures}
	case len(v.Troubles) == 0 && len(v.Functions) == 0:
		return []styled{{"There is no function yet.", green}}
	case len(v.Troubles) == 0:
		return []styled{{"All is well.", green}, figures}
	}
	var all []styled
	for i, t := range v.Troubles {
		tone := yellow
		if t.Tone == "bad" {
			tone = red
		}
		all = append(all, styled{t.Text, tone})
		if i == 0 {
			all = append(all, styled{text: t.Why}, styled{text: t.Do})
		}
	}
	return all
}

// ordered are the functions with a trouble, then those that are awake, then the others.
func (v view) ordered() []liveFunction {
	rank := func(f liveFunction) int {
		return slices.Index([]bool{f.TroubleText != "", f.State != "Asleep", true}, true)
	}
	return slices.SortedFunc(slices.Values(v.Functions), func(a, b liveFunction) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.Name, b.Name))
	})
}

func (v view) table(shown []liveFunction, width int) (all []styled) {
	rows := [][]string{{"FUNCTION", "STATE", "READY", "CALLS/S", "ERRORS/S", "RUN", "WAIT", "WHY"}}
	for _, f := range shown {
		why := strings.TrimPrefix(f.Why, "it sleeps: ")
		if f.SleepsAt > v.Now {
			why = "sleeps in " + short(max(time.Second, time.Duration(f.SleepsAt-v.Now)*time.Millisecond))
		}
		rows = append(rows, []string{
			clipped(f.Name, max(width/3, len(rows[0][0]))), displayState(f.State, f.Paused), fmt.Sprintf("%d/%d", f.Running, f.Wanted),
			figure(f.Calls), figure(f.Errors), figure(f.InFlight), figure(f.Parked + f.Queued),
			cmp.Or(strings.TrimPrefix(f.TroubleText, f.Name+" "), why),
		})
	}
	var text strings.Builder
	_ = Table(&text, rows) // writing into memory does not fail
	for row := range strings.Lines(text.String()) {
		all = append(all, styled{text: strings.TrimSuffix(row, "\n")})
	}
	all[0].style = bold
	return all
}

// figure is a dash for 0, so that the other numbers stand out.
func figure[N int64 | float64](n N) string {
	if n == 0 {
		return "-"
	}
	return strconv.FormatFloat(float64(n), 'f', -1, 64)
}

// wrapped breaks a text between its words.
func wrapped(text string, width int) (all []string) {
	for word := range strings.FieldsSeq(text) {
		if last := len(all) - 1; last >= 0 && utf8.RuneCountInString(all[last]+word) < width {
			all[last] += " " + word
		} else {
			all = append(all, word)
		}
	}
	return all
}

// clipped ends a text that is too long with an ellipsis.
func clipped(text string, width int) string {
	if letters := []rune(text); len(letters) > width {
		return string(letters[:width-1]) + "…"
	}
	return text
}
