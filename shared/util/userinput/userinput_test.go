package userinput

import (
	"slices"
	"strings"
	"testing"
	"testing/quick"
	"time"
)

func TestUnquote(t *testing.T) {
	for input, want := range map[string]string{
		"a": "a", " a\r\n": "a", "\ufeffa": "a", `"a b"`: "a b", `' a '`: "a", "“a”": "a",
		`"a","b"`: `"a","b"`, `"a`: `"a`, `it's`: `it's`, `""`: "", `"`: `"`, "": "",
	} {
		if got := Unquote(input); got != want {
			t.Errorf("Unquote(%q) = %q, expected %q", input, got, want)
		}
	}
}

func TestSplitList(t *testing.T) {
	for input, want := range map[string][]string{
		"a": {"a"}, "a,b": {"a", "b"}, " a , ,b, ": {"a", "b"}, "a;b": {"a", "b"}, "a; b": {"a", "b"},
		"a\nb\n": {"a", "b"}, "a,\r\nb": {"a", "b"}, `"a,b"`: {"a", "b"}, `"a","b"`: {"a", "b"}, `["a", "b"]`: {"a", "b"},
		"[a,b]": {"[a", "b]"}, "\ufeffa;b;": {"a", "b"}, "": nil, " , ;": nil, `""`: nil,
	} {
		if got := SplitList(input, nil); !slices.Equal(got, want) {
			t.Errorf("SplitList(%q) = %q, expected %q", input, got, want)
		}
	}
	hasPathParameter := func(item string) bool { return strings.HasPrefix(item, "/") && !strings.Contains(item, ";/") }
	for input, want := range map[string][]string{
		"/a;v=1,/b": {"/a;v=1", "/b"}, "/a;/b": {"/a", "/b"}, "/a; /b": {"/a", "/b"},
	} {
		if got := SplitList(input, hasPathParameter); !slices.Equal(got, want) {
			t.Errorf("SplitList(%q) of paths = %q, expected %q", input, got, want)
		}
	}
}

func TestBool(t *testing.T) {
	for text, wantValueAndOK := range map[string][2]bool{
		"true": {true, true}, "True": {true, true}, "YES": {true, true}, "on": {true, true}, "1": {true, true},
		`"true"`: {true, true},
		"false":  {false, true}, "No": {false, true}, "off": {false, true}, "0": {false, true}, "": {}, "2": {},
		"enabled!": {},
	} {
		if value, ok := Bool(text); value != wantValueAndOK[0] || ok != wantValueAndOK[1] {
			t.Errorf("Bool(%q) = %t, %t, want %t, %t", text, value, ok, wantValueAndOK[0], wantValueAndOK[1])
		}
	}
}

func TestCutKeyword(t *testing.T) {
	for item, want := range map[string]struct {
		keywordIndex int
		rest         string
	}{
		"Private:/admin": {1, "/admin"}, "private : /admin": {1, "/admin"}, "Private=/admin": {1, "/admin"},
		"PUBLIC /x":      {0, "/x"},
		"/admin:Private": {1, "/admin"}, `"Private:/admin"`: {1, "/admin"}, `Private:"/admin"`: {1, "/admin"},
		"Privat:/admin": {-1, "Privat:/admin"}, "/v1/items:batch": {-1, "/v1/items:batch"}, "/public": {-1, "/public"},
		"Private:": {1, ""},
	} {
		if keywordIndex, rest := CutKeyword(item, "Public", "Private"); keywordIndex != want.keywordIndex ||
			rest != want.rest {
			t.Errorf("CutKeyword(%q) = %d %q, expected %d %q", item, keywordIndex, rest, want.keywordIndex, want.rest)
		}
	}
}

func TestDuration(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"90s": 90 * time.Second, "1h30m": 90 * time.Minute, "10": 10 * time.Second, "10 s": 10 * time.Second,
		"10 min":    10 * time.Minute,
		"5 minutes": 5 * time.Minute, "2d": 48 * time.Hour, "1d12h": 36 * time.Hour, "500ms": 500 * time.Millisecond,
		"00:05:00": 5 * time.Minute, "0": 0,
		`"10M"`: 10 * time.Minute, "1.5h": 90 * time.Minute, "0.5": 500 * time.Millisecond,
	} {
		if got, ok := Duration(text, time.Second); !ok || got != want {
			t.Errorf("Duration(%q) = %s, %t, expected %s", text, got, ok, want)
		}
	}
	for _, text := range []string{
		"", "s", "10x", "ten", "10 s later", "1:2", "1:-2:3", "1e300", "99999999999h", "NaN", "Inf", ".",
	} {
		if got, ok := Duration(text, time.Second); ok {
			t.Errorf("Duration(%q) = %s, expected none", text, got)
		}
	}
	if _, ok := Duration("10", 0); ok {
		t.Error("10 without a unit was accepted")
	}
}

func TestSize(t *testing.T) {
	for text, want := range map[string]int64{
		"500000": 500000, "64Mi": 64 << 20, "64MiB": 64 << 20, "64 MB": 64e6, "2Gi": 2 << 30, "1.5G": 1.5e9, "2gb": 2e9,
		"10k": 10e3, "0": 0, "10b": 10,
	} {
		if got, ok := Size(text); !ok || got != want {
			t.Errorf("Size(%q) = %d, %t, expected %d", text, got, ok, want)
		}
	}
	for _, text := range []string{"", "Mi", "10m", "-1", "1e3", "0x10", "10 Mi B", "0.5", "99999999999T", "."} {
		if got, ok := Size(text); ok {
			t.Errorf("Size(%q) = %d, expected none", text, got)
		}
	}
}

func TestHost(t *testing.T) {
	for text, want := range map[string]string{
		"app.example.com": "app.example.com", "App.Example.com.": "app.example.com",
		"https://app.example.com/": "app.example.com",
		"app.example.com:8443":     "app.example.com", "http://app.example.com:80": "app.example.com",
		"*.example.com": "*.example.com", "single": "single",
	} {
		if got, ok := Host(text); !ok || got != want {
			t.Errorf("Host(%q) = %q, %t, want %q, true", text, got, ok, want)
		}
	}
	for _, text := range []string{
		"", "*", "a b", "https://a.example.com/path", "http://u:p@a.example.com", "-a.example.com", "a..b", "a.*.b",
		"[::1]", "a_b.example.com",
	} {
		if got, ok := Host(text); ok {
			t.Errorf("Host(%q) = %q, expected none", text, got)
		}
	}
}

// The same items result whichever separator, quoting or padding is used.
func TestSplitListAcceptsAnySeparator(t *testing.T) {
	yieldsSameItems := func(numbers []uint8, variant uint8) bool {
		want := make([]string, 0, len(numbers))
		for _, n := range numbers {
			want = append(want, "/p"+strings.Repeat("x", int(n%5)))
		}
		separators := []string{",", ", ", ";", "; ", "\n", "\r\n", ",\n", " , ", ";\r\n"}
		text := strings.Join(want, separators[int(variant)%len(separators)])
		switch variant % 4 {
		case 1:
			text = `"` + text + `"`
		case 2:
			text = "\ufeff" + text + "\r\n"
		case 3:
			text = " " + text + ","
		}
		return slices.Equal(SplitList(text, nil), want)
	}
	if err := quick.Check(yieldsSameItems, nil); err != nil {
		t.Error(err)
	}
}
