package socket

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestPeerIsSilentOnlyAfterRepeatedAttempts(t *testing.T) {
	for _, c := range []struct {
		name                   string
		silenceMs, sinceSentMs uint32
		retransmits, probes    uint8
		want                   bool
	}{
		{"ignores data", 3000, 1500, 3, 0, true},
		{"ignores probes", 3000, 9000, 0, 3, true},
		{"brief outage", 2000, 500, 3, 0, false},
		{"this machine was suspended", 60000, 200, 1, 1, false},
		{"full window, rarely probed", 30000, 60000, 0, 1, false},
		{"out of memory, but acknowledges", 6000, 6001, 5, 0, false},
		{"the same, about to acknowledge", 6000, 1, 6, 0, false},
	} {
		info := unix.TCPInfo{
			State:          unix.BPF_TCP_ESTABLISHED,
			Last_ack_recv:  c.silenceMs,
			Last_data_recv: c.silenceMs,
			Last_data_sent: c.sinceSentMs,
			Retransmits:    c.retransmits,
			Probes:         c.probes,
		}
		if got := isSilent(&info); got != c.want {
			t.Errorf("%s: isSilent() = %v, want %v", c.name, got, c.want)
		}
	}
}
