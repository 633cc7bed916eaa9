package truncate

import "testing"

func TestBytesAndRunes(t *testing.T) {
	for _, tt := range []struct {
		text                 string
		limit                int
		wantBytes, wantRunes string
	}{
		{"", 0, "", ""},
		{"abc", 0, "…", "…"},
		{"abc", 3, "abc", "abc"},
		{"abcd", 3, "abc…", "abc…"},
		{"Zoé", 3, "Zo…", "Zoé"},
		{"a😀b", 4, "a…", "a😀b"},
		{"a😀b", 2, "a…", "a😀…"},
		{"😀", 1, "…", "😀"},
	} {
		if got := Bytes(tt.text, tt.limit); got != tt.wantBytes {
			t.Errorf("Bytes(%q, %d) = %q, want %q", tt.text, tt.limit, got, tt.wantBytes)
		}
		if got := Runes(tt.text, tt.limit); got != tt.wantRunes {
			t.Errorf("Runes(%q, %d) = %q, want %q", tt.text, tt.limit, got, tt.wantRunes)
		}
	}
}

func TestWidthCountsTheEllipsis(t *testing.T) {
	for text, want := range map[string]string{"": "", "Zoé": "Zoé", "Zoés": "Zo…", "😀😀😀😀": "😀😀…"} {
		if got := Width(text, 3); got != want {
			t.Errorf("Width(%q, 3) = %q, want %q", text, got, want)
		}
	}
}

func TestPrefixes(t *testing.T) {
	for _, tt := range []struct {
		text            string
		limit           int
		want, wantValid string
	}{
		{"abc", 0, "", ""},
		{"abc", 3, "abc", "abc"},
		{"abcd", 3, "abc", "abc"},
		{"a😀b", 4, "a", "a"},
		{"a😀b", 5, "a😀", "a😀"},
		{"a\xffb", 3, "a\xffb", "ab"},
		{"a\x80\x80\x80\x80\x80\x80", 6, "a\x80\x80", "a"},
	} {
		if got := Prefix(tt.text, tt.limit); got != tt.want {
			t.Errorf("Prefix(%q, %d) = %q, want %q", tt.text, tt.limit, got, tt.want)
		}
		if got := ValidPrefix(tt.text, tt.limit); got != tt.wantValid {
			t.Errorf("ValidPrefix(%q, %d) = %q, want %q", tt.text, tt.limit, got, tt.wantValid)
		}
	}
}
