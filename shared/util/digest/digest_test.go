package digest

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"
	"unicode"
)

func TestSumfEscapesRunesAfterUnicode15(t *testing.T) {
	t.Parallel()
	for text, quoted := range map[string]string{
		"café \xff":  `"café \xff"`,
		"\u1c89":     `"\u1c89"`,     // a letter since Unicode 16
		"\U0001fae9": `"\U0001fae9"`, // an emoji since Unicode 16
	} {
		if got, want := Sumf("%q", text), sha256.Sum256([]byte(quoted)); got != want {
			t.Errorf("Sumf of %+q = %x, want the hash of %s", text, got, quoted)
		}
	}
}

func TestSumfOfEveryRuneMatchesStoredDigests(t *testing.T) {
	t.Parallel()
	var all strings.Builder
	for r := range rune(unicode.MaxRune + 1) {
		all.WriteRune(r)
	}
	const want = "816110a5962bd6305ceb4118e002a5584d4b0f55bc6e12095acb1e76a517a340" // plain %q, with the tables of Unicode 15
	if got := fmt.Sprintf("%x", Sumf("%q", all.String())); got != want {
		t.Errorf("Sumf of every rune = %s, want %s", got, want)
	}
}
