package callid

import (
	"regexp"
	"testing"
)

func TestStreamDeliveryID(t *testing.T) {
	id := ID{0x01, 0x8b, 0xcf, 0xe5, 0x68, 0x7b, 0x8f, 1, 0xbf, 3, 4, 5, 6, 7, 8, 9}
	if !id.IsStreamDelivery() || id.Time().UnixMilli() != 1_700_000_000_123 {
		t.Errorf("%s: stream delivery %v, time %v", id, id.IsStreamDelivery(), id.Time())
	}
	if !regexp.MustCompile(`^stream_[0-9a-f]{32}$`).MatchString(id.ElementID()) {
		t.Errorf("element ID is %q", id.ElementID())
	}
	for _, text := range []string{id.ElementID(), id.String()} {
		parsed, err := ParseElementID(text)
		if err != nil || parsed != id {
			t.Errorf("ParseElementID(%q) = %s, %v", text, parsed, err)
		}
	}
	for _, text := range []string{"stream_", id.ElementID() + "00", id.ElementID()[:38] + "g", "stream_" + id.String()} {
		_, err := ParseElementID(text)
		if err == nil {
			t.Errorf("ParseElementID(%q) succeeded", text)
		}
	}
	ordinary := New()
	if ordinary.IsStreamDelivery() || ordinary.ElementID() != ordinary.String() {
		t.Errorf("an ordinary call has the element ID %q", ordinary.ElementID())
	}
}
