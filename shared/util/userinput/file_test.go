package userinput

import (
	"strings"
	"testing"
)

func TestNormalizeFile(t *testing.T) {
	t.Parallel()
	for content, want := range map[string]string{
		"a\nb": "a\nb", "\ufeffa\r\nb\r\n": "a\nb\n", "a\rb\r": "a\nb\n", "10%\r20%\n": "10%\r20%\n", "": "", "\ufeff": "",
		"\xff\xfea\x00\r\x00\n\x00\xe9\x00": "a\né", "\xfe\xff\x00a\x00\n": "a\n", "\xff\xfea": "\ufffd",
		"\xff\xfe\x3d\xd8\x00\xde": "😀", "\xff\xfe": "", "a": "a",
		// Latin-1 stays as it is, so that callers can report it.
		"caf\xe9": "caf\xe9", "\ufeffcaf\xe9": "caf\xe9",
	} {
		if got := NormalizeFile(content); got != want {
			t.Errorf("%q became %q, expected %q", content, got, want)
		}
	}
}

func TestDiagnoseYAML(t *testing.T) {
	t.Parallel()
	for content, want := range map[string]struct {
		line        int
		explanation string
	}{
		"a: 1\nb: caf\xe9\n":           {2, "save the file as UTF-8"},
		"a:\n\tb: 1\n":                 {2, "tab"},
		"a:\n  b:\n  \tc: 1\n":         {3, "tab"},
		"a:\n\tb: \xfc\n":              {2, "UTF-8"},
		"```yaml\na: 1\n```\n":         {1, "Markdown"},
		"a: 1\nb:\u00a02\nc:\u00a03\n": {2, "no-break space"},
		"a: [\n":                       {0, ""},
		"\t\na: café\tx\n":             {0, ""},
		"\xff\xfea\x00:\x00 \x00[":     {0, ""},
	} {
		line, why := DiagnoseYAML(content)
		if line != want.line {
			t.Errorf("line of DiagnoseYAML(%q) = %d, want %d", content, line, want.line)
		}
		if !strings.Contains(why, want.explanation) || (why == "") != (want.explanation == "") {
			t.Errorf("explanation of DiagnoseYAML(%q) = %q, want %q", content, why, want.explanation)
		}
	}
}
