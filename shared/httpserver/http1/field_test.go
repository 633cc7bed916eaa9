package http1

import "testing"

func TestIsPrintableChecksEveryByte(t *testing.T) {
	t.Parallel()
	for position := range 19 {
		for c := range 256 {
			text := []byte(" ~ ~ ~ ~~ ~ ~ ~ abc")
			text[position] = byte(c)
			if want := c == '\t' || ' ' <= c && c <= '~'; IsPrintable(string(text)) != want {
				t.Errorf("%q: want %v", text, want)
			}
		}
	}
}
