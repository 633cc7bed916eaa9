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
