package progress_test

import (
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/program/progress"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

func TestDrawsOnTerminalAndNotInPipe(t *testing.T) {
	const columns = 50
	screen, terminal := testkit.OpenPTY(t, columns)
	if err := screen.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	var output string
	waitFor := func(text string) {
		t.Helper()
		for buf := make([]byte, 4096); !strings.Contains(output, text); {
			n, err := screen.Read(buf)
			if err != nil {
				t.Fatalf("waiting for %q in %q: %v", text, output, err)
			}
			output += string(buf[:n])
		}
	}
	pipeReader, pipeWriter, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer pipeReader.Close()
	inPipe := progress.Start(pipeWriter, "Waking shop") // runs for as long as the one on the terminal

	p := progress.Start(terminal, "Waking shop")
	waitFor(" Waking shop  0:")
	_, _ = p.Write(make([]byte, 100))
	waitFor(" Waking shop  100 B  0:")
	p.StartTransfer(400)
	_, _ = p.Write(make([]byte, 100))
	p.SetStatus("a\nlong \x1b[2J" + strings.Repeat("status", 20))
	waitFor("100 B / 400 B (25%)")
	p.SetStatus("Short")
	waitFor(" Short ")
	p.Stop()
	p.Stop()
	_, _ = terminal.WriteString("done")
	waitFor("done")

	visible := []rune(strings.Repeat(" ", columns))
	for frame := range strings.SplitSeq(output, "\r") {
		if len([]rune(frame)) >= columns || strings.ContainsAny(frame, "\n\x1b") {
			t.Errorf("frame %q does not fit on one line of plain text", frame)
		}
		copy(visible, []rune(frame))
	}
	if got := strings.TrimRight(string(visible), " "); got != "done" {
		t.Errorf("the line shows %q after Stop, want only the command's own output", got)
	}

	inPipe.Stop()
	pipeWriter.Close()
	if got, err := io.ReadAll(pipeReader); err != nil || len(got) > 0 {
		t.Errorf("the pipe received %q, %v; want nothing", got, err)
	}
}
