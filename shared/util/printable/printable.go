// Package printable sanitizes untrusted text, such as a program's output, before it is shown in a terminal,
// which would otherwise act on its control characters. It also finds the most informative line in the output
// of a crash.
package printable

import (
	"io"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/slimfaas/slimfaas/shared/util/truncate"
)

// Writer forwards text to W without escape sequences and control characters, except for line feeds and tabs.
// Bidirectional control characters, which can make gnp.exe read as exe.png, are written as escapes such as
// \u202e. A rune or escape sequence may be split across writes.
type Writer struct {
	W io.Writer

	incompleteRune []byte // an incomplete UTF-8 sequence from the previous write
	state          parserState
}

// parserState is the state of the escape sequence parser.
type parserState int

const (
	stateText          parserState = iota
	stateEscape                    // after ESC
	stateCSI                       // in a control sequence, after ESC [: parameters follow, up to a final character
	stateControlString             // after ESC ] or similar: text follows, up to BEL or ESC \
	stateAfterCR                   // after a carriage return
)

// String returns text without escape sequences and control characters, as Writer would write it.
func String(text string) string {
	var out strings.Builder
	w := Writer{W: &out}
	_, _ = w.Write([]byte(text)) // writing to a strings.Builder cannot fail
	return out.String()
}

// Escape replaces control characters, including bidirectional ones, with Go escapes such as \x1b and \u202e.
// The result is a single line. Use it for names and values inside a message.
func Escape(text string) string {
	if !strings.ContainsFunc(text, needsEscape) {
		return text
	}
	var out strings.Builder
	for _, r := range text {
		if needsEscape(r) {
			out.WriteString(escapeRune(r))
		} else {
			out.WriteRune(r)
		}
	}
	return out.String()
}

func needsEscape(r rune) bool { return unicode.IsControl(r) || isBidiControl(r) }

// isBidiControl reports whether r changes the direction of the text that follows.
func isBidiControl(r rune) bool { return unicode.Is(unicode.Bidi_Control, r) }

func escapeRune(r rune) string { return strings.Trim(strconv.QuoteRuneToASCII(r), "'") }

// LastLine returns the last non-blank line of text, without escape sequences and truncated to maxBytes.
func LastLine(text string, maxBytes int) string {
	text = strings.TrimSpace(String(text))
	line := strings.TrimSpace(text[strings.LastIndexByte(text, '\n')+1:])
	return truncate.ValidPrefix(line, maxBytes)
}

// Write implements io.Writer.
func (w *Writer) Write(text []byte) (int, error) {
	w.incompleteRune = append(w.incompleteRune, text...)
	out := make([]byte, 0, len(w.incompleteRune))
	for utf8.FullRune(w.incompleteRune) {
		r, size := utf8.DecodeRune(w.incompleteRune)
		w.incompleteRune = w.incompleteRune[size:]
		out = w.appendRune(out, r)
	}
	if len(out) > 0 {
		if _, err := w.W.Write(out); err != nil {
			return 0, err
		}
	}
	return len(text), nil
}

// appendRune advances the parser by r and appends the visible output, if any, to out.
func (w *Writer) appendRune(out []byte, r rune) []byte {
	previousState := w.state
	w.state = stateText
	switch previousState {
	case stateEscape:
		switch {
		case r == '[':
			w.state = stateCSI
			return out
		case strings.ContainsRune("]PX^_", r):
			w.state = stateControlString
			return out
		case r >= ' ' && r <= '/': // an intermediate character; the final one follows
			w.state = stateEscape
			return out
		case r > '/' && r <= '~':
			return out
		}
	case stateCSI:
		switch {
		case r >= ' ' && r <= '?':
			w.state = stateCSI
			return out
		case r > '?' && r <= '~':
			return out
		}
	case stateControlString:
		switch r {
		case '\a':
			return out
		case '\x1b', '\n':
			// ESC \ ends the control string; so does a newline, so that an unterminated one cannot hide all
			// later output
		default:
			w.state = stateControlString
			return out
		}
	case stateAfterCR:
		if r != '\n' {
			out = append(out, '\n') // a progress bar's updates become separate lines
		}
	}
	switch {
	case r == '\x1b':
		w.state = stateEscape
	case r == '\r':
		w.state = stateAfterCR
	case isBidiControl(r):
		out = append(out, escapeRune(r)...)
	case r == '\n', r == '\t', !unicode.IsControl(r):
		out = utf8.AppendRune(out, r)
	}
	return out
}
