package printable_test

import (
	"strings"
	"testing"
	"unicode"

	"github.com/slimfaas/slimfaas/shared/util/printable"
)

func TestStringRemovesControlSequences(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"plain\ttext, größer\n":                    "plain\ttext, größer\n",
		"\x1b[31;1mred\x1b[0m":                     "red",
		"\x1b]0;new title\aname":                   "name",
		"\x1b]8;;http://a\x1b\\link\x1b]8;;\x1b\\": "link",
		"\x1b]52;c;no end\nnext line":              "\nnext line",
		"\x1bcwiped":                               "wiped",
		"\x1b(Bset":                                "set",
		"bell\a back\b\u009b31m":                   "bell back31m",
		"dos\r\nline":                              "dos\nline",
		"10%\r20%\r":                               "10%\n20%",
		"photo_\u202egnp.exe":                      `photo_\u202egnp.exe`,
		"\u2066a\u2069\u200e\u200f\u202a":          `\u2066a\u2069\u200e\u200f\u202a`,
		"שלום 👩\u200d👧":                            "שלום 👩\u200d👧",
		"broken\xff byte":                          "broken\uFFFD byte",
		"\x1b[3\nx":                                "\nx",
	} {
		if got := printable.String(text); got != want {
			t.Errorf("%q became %q, not %q", text, got, want)
		}
	}
}

func TestEscape(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"plain größer": "plain größer", "a\x1b[31mb\a": `a\x1b[31mb\a`, "a\nb": `a\nb`, "\u202egnp": `\u202egnp`,
		`\x1b`: `\x1b`,
	} {
		if got := printable.Escape(text); got != want || printable.Escape(got) != want {
			t.Errorf("%q became %q, not %q", text, got, want)
		}
	}
}

func TestLastLine(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"": "", "\n \n": "", "one": "one", "one\n  two \n\n": "two", "one\n\x1b[31mlonger than ten\x1b[0m": "longer tha",
		"123456789é": "123456789",
	} {
		if got := printable.LastLine(text, 10); got != want {
			t.Errorf("the last line of %q is %q, not %q", text, got, want)
		}
	}
}

// FuzzWriter checks that no control character gets through, wherever the input is split into two writes.
func FuzzWriter(f *testing.F) {
	f.Add("a\x1b[31mb\x1b]0;t\ac\rd", 3)
	f.Fuzz(func(t *testing.T, text string, splitAt int) {
		var out strings.Builder
		w := printable.Writer{W: &out}
		splitAt = min(max(splitAt, 0), len(text))
		_, _ = w.Write([]byte(text[:splitAt]))
		_, _ = w.Write([]byte(text[splitAt:]))
		if bad := strings.IndexFunc(out.String(), func(r rune) bool {
			return (unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r)) && r != '\n' && r != '\t'
		}); bad >= 0 {
			t.Errorf("Writer wrote %q as %q, want no control characters but newline and tab", text, out.String())
		}
		if singleWrite := printable.String(text); singleWrite != out.String() {
			t.Errorf("%q became %q in two pieces and %q in one", text, out.String(), singleWrite)
		}
	})
}
