package callid_test

import (
	"testing"

	"github.com/slimfaas/slimfaas/shared/api/callid"
)

func TestParseElementID(t *testing.T) {
	id := callid.ID{0: 0xab, 15: 1}
	const want = "stream_ab000000000000000000000000000001"
	if got := id.StreamElementID(); got != want {
		t.Errorf("StreamElementID() = %s, want %s", got, want)
	}
	for _, text := range []string{want, id.String()} {
		got, err := callid.ParseElementID(text)
		if err != nil {
			t.Errorf("ParseElementID(%q): %v", text, err)
		}
		if got != id {
			t.Errorf("ParseElementID(%q) = %s, want %s", text, got, id)
		}
	}
	for _, text := range []string{
		"", "stream_", want[7:], want + "00", want[:38], want[:38] + "g", "stream_" + id.String(),
	} {
		if _, err := callid.ParseElementID(text); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}
