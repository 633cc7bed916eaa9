package callid

import (
	"strings"
	"testing"
)

func TestParseAcceptsOnlyCanonicalForm(t *testing.T) {
	t.Parallel()
	id, err := New()
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{id.String(), strings.ToUpper(id.String())} {
		if got, err := Parse(text); err != nil || got != id {
			t.Errorf("%s: %v %v", text, got, err)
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
