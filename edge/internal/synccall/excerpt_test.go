package synccall

import (
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// excerptOfLog returns the excerpt of a log whose runs were reported as starts, which may be nil.
func excerptOfLog(log string, starts *wire.RunStarts, hasTimedOut bool) string {
	return (&outputTail{text: []byte(log), starts: starts}).excerpt(hasTimedOut)
}

func TestExcerptUsesReportedRunStarts(t *testing.T) {
	t.Parallel()
	earlier := strings.Repeat("x", searchedBytes) + "\n"
	const ended = "\x1b[31merror\x1b[0m\n"
	lastEnded := int64(len(earlier))
	for wasStopped, want := range map[bool]string{false: "error\nloading", true: "loading"} {
		var tail outputTail
		tail.SetRunStarts(&wire.RunStarts{Latest: int64(len(earlier + ended)), LastEnded: &lastEnded, WasStopped: wasStopped})
		_, _ = tail.Write([]byte(earlier + ended + "loading\n"))
		if got := tail.excerpt(false); got != want {
			t.Errorf("excerpt with WasStopped %t = %.100q, want %q", wasStopped, got, want)
		}
	}
}

func TestExcerptOfColoredRunHasItsFirstLine(t *testing.T) {
	t.Parallel()
	var tail outputTail
	tail.SetRunStarts(&wire.RunStarts{})
	line := strings.Repeat("\x1b[38;2;255;100;0mx\x1b[0m", 40) + "\n"
	_, _ = tail.Write([]byte("error\n" + strings.Repeat(line, searchedLines-1)))
	if got, _, _ := strings.Cut(tail.excerpt(false), "\n"); got != "error" {
		t.Errorf("first line of the excerpt = %q, want %q", got, "error")
	}
}

func TestExcerptBeginsWithTheRunThatFailed(t *testing.T) {
	t.Parallel()
	mark := func(event string) string { return "--- 2026-01-02T15:04:05.000Z " + event + "\n" }
	run := func(pid, output, end string) string { return mark("started, pid "+pid) + output + mark(end) }
	trace := strings.Repeat("at frame\n", 25)
	crash := run("1", "old error\n"+trace, "exit status 1")
	lastCrash := run("2", "new error\n"+trace, "killed by signal: killed")
	stopped := run("3", "no final newline", "stopped by SlimFaas (exit status 0)")
	running := mark("started, pid 4") + "loading\n"
	second := int64(len(crash)) // where the second run of each log begins
	endedLast := &wire.RunStarts{Latest: second, LastEnded: &second}
	restarting := &wire.RunStarts{Latest: second + int64(len(lastCrash)), LastEnded: &second}
	afterStop := &wire.RunStarts{Latest: second + int64(len(stopped)), LastEnded: &second, WasStopped: true}
	for _, c := range []struct {
		name, log   string
		starts      *wire.RunStarts
		hasTimedOut bool
		want        string
	}{
		{name: "two crashes", log: crash + lastCrash, starts: endedLast, want: lastCrash},
		{name: "a restart in progress", log: crash + lastCrash + running, starts: restarting, want: lastCrash + running},
		{name: "a crash that is over", log: crash + stopped + running, starts: afterStop, want: running},
		{
			name:        "a start that timed out",
			log:         crash + stopped + running,
			starts:      afterStop,
			hasTimedOut: true,
			want:        stopped + running,
		},
		{name: "runs that were not reported", log: stopped + running, want: stopped + running},
		{name: "a container", log: "first\n" + strings.Repeat("line\n", 40), want: strings.Repeat("line\n", 40)},
		{name: "a start that is not in the log", log: trace, starts: &wire.RunStarts{Latest: -1}, want: trace},
		{
			name:   "a long run",
			starts: endedLast,
			log:    crash + run("2", "new error\n"+trace+trace+"last words\n", "exit status 1"),
			want:   run("2", "new error\n"+strings.Repeat("at frame\n", 10)+"…\n"+trace+"last words\n", "exit status 1"),
		},
	} {
		if got, want := excerptOfLog(c.log, c.starts, c.hasTimedOut), strings.TrimSuffix(c.want, "\n"); got != want {
			t.Errorf("excerptOfLog() of %s =\n%s\nwant\n%s", c.name, got, want)
		}
	}
	log := run("1", strings.Repeat("x", 100_000)+"\nlast words\n", "exit status 1")
	got := excerptOfLog(log, &wire.RunStarts{}, false)
	if len(got) > maxOutputBytes || !strings.HasPrefix(got, mark("started, pid 1")) || !strings.Contains(got, "last words") {
		t.Errorf("excerptOfLog() of a long line has %d bytes, want its start and end in %d: %.100s", len(got), maxOutputBytes, got)
	}
}
