package callid

import (
	"strings"
	"testing"
)

func TestParseAcceptsOnlyCanonicalForm(t *testing.T) {
	t.Parallel()
	id := New()
	for _, text := range []string{id.String(), strings.ToUpper(id.String())} {
		got, err := Parse(text)
		if err != nil {
			t.Errorf("Parse(%q): %v", text, err)
		}
		if got != id {
			t.Errorf("Parse(%q) = %v, want %v", text, got, id)
		}
	}
	if id.String() != strings.ToLower(id.String()) || id[6]>>4 != 7 {
		t.Errorf("%s is not a lower-case UUIDv7", id)
	}
	for _, text := range []string{"", "x", strings.ReplaceAll(id.String(), "-", ""), "{" + id.String() + "}",
		"urn:uuid:" + id.String(), id.String()[:35] + "g"} {
		if _, err := Parse(text); err == nil {
			t.Errorf("Parse(%q) succeeded, want an error", text)
		}
	}
}
