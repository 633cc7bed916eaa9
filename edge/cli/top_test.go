package cli

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"unicode/utf8"

	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

func TestTopFitsEveryWindow(t *testing.T) {
	t.Parallel()
	frame := topFrame{edgeURL: "http://edge"}
	frame.Issues = []function.Issue{{Text: "f99 crashes.", Reason: strings.Repeat("größer \x1b[2J\n", 99)}}
	for i := range 100 {
		frame.Functions = append(frame.Functions,
			statusview.FunctionRow{Name: fmt.Sprint("f", i), Reason: frame.Issues[0].Reason})
	}
	frame.Functions[99].IssueText = "f99 crashes."
	for _, size := range [][2]int{{1, 1}, {5, 3}, {40, 10}, {80, 24}, {300, 200}} {
		lines := frame.render(size[0], size[1])
		for i, l := range lines {
			if i >= size[1] || utf8.RuneCountInString(l.text) > size[0] || strings.ContainsAny(l.text, "\x1b\n") {
				t.Errorf("in %v, line %d is %q", size, i, l.text)
			}
		}
	}
	l := frame.render(80, 24)
	if l[0].text != "f99 crashes." || !strings.HasPrefix(l[14].text, "f99") || !strings.Contains(l[23].text, "9 of") {
		t.Errorf("want the health issue first and the number of shown functions last, got %v", l)
	}
}

func TestTopAppliesChangesAndReconnects(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		// snapshot is a server-sent event of /live with the full state. %s takes further fields, such as
		// "Troubles", the health issues.
		const snapshot = "event: whole\ndata: " +
			`{"System":{"Asked":true},"Functions":[{"Name":"a"},{"Name":"b"}]%s}` + "\n\n"
		var connections atomic.Int32
		address := StartServer(t, func(w http.ResponseWriter, _ *http.Request) {
			if connections.Add(1) > 1 {
				fmt.Fprintf(w, snapshot, `,"Troubles":[]`)
				return
			}
			fmt.Fprintf(w, snapshot, `,"Troubles":[{"Text":"a crashes."}]`)
			for _, change := range []string{`{"Functions":[{"Name":"b"},{"Name":"c"}]}`, `{"Gone":["a"],"Troubles":[]}`} {
				fmt.Fprintf(w, "event: change\ndata: %s\n\n", change)
			}
		})
		frames := make(chan topFrame)
		go commandSet{connect: ConnectTo(address)}.streamFrames(t.Context(), frames)
		// Each entry is a frame's number of functions followed by the start of its first line. The frames show
		// the snapshot, the two changes, the lost connection, and a snapshot that has no health issues.
		for _, want := range []string{
			"2 a crashes.", "3 a crashes.", "2 No problems detected.", "2 Disconnected", "2 No problems detected.",
		} {
			frame := <-frames
			if got := fmt.Sprint(len(frame.Functions), " ", frame.summaryLines()[0].text); !strings.HasPrefix(got, want) {
				t.Errorf("got %s, want %s", got, want)
			}
		}
	})
}

func TestTopShowsCausesAndAnnotationWarnings(t *testing.T) {
	t.Parallel()
	var frame topFrame
	frame.Issues = []function.Issue{}
	frame.Functions = []statusview.FunctionRow{
		{Name: "a", Warning: "unknown annotation"}, {Name: "b", IssueText: "b is not ready.", Reason: "wrong port"},
	}
	screen := fmt.Sprint(frame.render(120, 24))
	for _, want := range []string{
		"a has a warning: unknown annotation", "has an annotation warning", "is not ready; wrong port",
	} {
		if !strings.Contains(screen, want) {
			t.Errorf("%q is missing from %s", want, screen)
		}
	}
}
