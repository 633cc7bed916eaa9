package cli

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/term"

	"github.com/slimfaas/slimfaas/shared/util/printable"
)

// style holds the ANSI SGR (select graphic rendition) parameters for a line. The empty style is plain text.
type style string

const (
	bold   style = "1"
	faint  style = "2"
	red    style = "1;31"
	green  style = "1;32"
	yellow style = "1;33"
)

// styledLine is a line of text without control characters, and its style.
type styledLine struct {
	text  string
	style style
}

const (
	// enterFullScreen switches to the alternate screen, hides the cursor and disables line wrapping.
	enterFullScreen = "\x1b[?1049h\x1b[?25l\x1b[?7l"
	// leaveFullScreen undoes enterFullScreen.
	leaveFullScreen = "\x1b[?7h\x1b[?25h\x1b[?1049l"
	// quitKeys are q, Ctrl-C and Ctrl-D.
	quitKeys = "qQ\x03\x04"
)

// asTerminal returns stream as a file, and reports whether it is a terminal.
func asTerminal(stream any) (*os.File, bool) {
	file, ok := stream.(*os.File)
	return file, ok && term.IsTerminal(int(file.Fd()))
}

// sanitizeForTerminal returns a writer for content that others have stored. A terminal gets it without control
// characters, and a file or pipe gets it unchanged.
func sanitizeForTerminal(out io.Writer) io.Writer {
	if _, isTerminal := asTerminal(out); isTerminal {
		return &printable.Writer{W: out}
	}
	return out
}

// screen draws a full-screen display in a terminal.
type screen struct {
	out       *os.File
	cleanups  []func()
	lastFrame string
}

// openScreen takes over the terminal until close is called. It calls quit when the user presses one of
// quitKeys.
func openScreen(in io.Reader, out *os.File, quit func()) (*screen, error) {
	s := &screen{out: out}
	if keyboard, ok := asTerminal(in); ok {
		fd := int(keyboard.Fd())
		savedState, err := term.MakeRaw(fd)
		if err != nil {
			return nil, fmt.Errorf("setting up the terminal: %w", err)
		}
		s.cleanups = append(s.cleanups, func() { _ = term.Restore(fd, savedState) }) // fails when the terminal is gone
		// A terminal read cannot be canceled. After a signal, this goroutine ends with the process.
		go func() {
			defer quit()
			for pressed := make([]byte, 64); ; {
				if n, err := keyboard.Read(pressed); err != nil || bytes.ContainsAny(pressed[:n], quitKeys) {
					return
				}
			}
		}()
	}
	s.cleanups = append(s.cleanups, enableANSIEscapes(out))
	fmt.Fprint(out, enterFullScreen)
	return s, nil
}

// draw renders a frame for the current window size and writes it, unless it equals the previous frame.
func (s *screen) draw(render func(width, height int) []styledLine) {
	width, height, err := term.GetSize(int(s.out.Fd()))
	if err != nil || width < 1 || height < 1 {
		width = 80
		height = 24
	}
	rows := make([]styledLine, height)
	copy(rows, render(width, height))
	var frame strings.Builder
	for i, row := range rows {
		fmt.Fprintf(&frame, "\x1b[%d;1H\x1b[K\x1b[%sm%s\x1b[m", i+1, row.style, row.text) // move, clear, write
	}
	if frame.String() != s.lastFrame {
		s.lastFrame = frame.String()
		fmt.Fprint(s.out, s.lastFrame)
	}
}

// close restores the terminal's original state.
func (s *screen) close() {
	fmt.Fprint(s.out, leaveFullScreen)
	for _, undo := range s.cleanups {
		undo()
	}
}
