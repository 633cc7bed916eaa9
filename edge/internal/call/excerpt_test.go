package call

import (
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// excerptOfLog returns the excerpt of a log whose runs were not reported.
func excerptOfLog(log string, hasTimedOut bool) string {
	return (&outputTail{text: []byte(log)}).excerpt(hasTimedOut)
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
	for _, c := range []struct {
		name, log   string
		hasTimedOut bool
		want        string
	}{
		{name: "two crashes", log: crash + lastCrash, want: lastCrash},
		{name: "a restart in progress", log: crash + lastCrash + running, want: lastCrash + running},
		{name: "a crash that is over", log: crash + stopped + running, want: running},
		{name: "a start that timed out", log: crash + stopped + running, hasTimedOut: true, want: stopped + running},
		{name: "a container", log: "first\n" + strings.Repeat("line\n", 40), want: strings.Repeat("line\n", 40)},
		{name: "a start that is not in the log", log: trace + mark("exit status 1"), want: trace + mark("exit status 1")},
		{
			name: "a long run",
			log:  crash + run("2", "new error\n"+trace+trace+"last words\n", "exit status 1"),
			want: run("2", "new error\n"+strings.Repeat("at frame\n", 10)+"…\n"+trace+"last words\n", "exit status 1"),
		},
	} {
		if got, want := excerptOfLog(c.log, c.hasTimedOut), strings.TrimSuffix(c.want, "\n"); got != want {
			t.Errorf("excerptOfLog() of %s =\n%s\nwant\n%s", c.name, got, want)
		}
	}
	log := run("1", strings.Repeat("x", 100_000)+"\nlast words\n", "exit status 1")
	got := excerptOfLog(log, false)
	if len(got) > maxOutputBytes || !strings.HasPrefix(got, mark("started, pid 1")) || !strings.Contains(got, "last words") {
		t.Errorf("excerptOfLog() of a long line has %d bytes, want its start and end in %d: %.100s", len(got), maxOutputBytes, got)
	}
}
