package app

import (
	"net"
	"os"
	"testing"
)

func TestAdvertiseAddress(t *testing.T) {
	t.Parallel()
	hostname, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ configured, listenAddr, want string }{
		{"scaler-0:1", "[::]:3264", "scaler-0:1"},
		{"fd00::5:3264", "[::]:3264", "[fd00::5]:3264"}, // $(POD_IP):3264
		{"", "127.0.0.1:3264", "127.0.0.1:3264"},
		{"", "[::]:3264", hostname + ":3264"},
		{"", "0.0.0.0:3264", hostname + ":3264"},
	} {
		listens, err := net.ResolveTCPAddr("tcp", c.listenAddr)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := advertiseAddress(c.configured, listens); got != c.want || err != nil {
			t.Errorf("set %q, listening on %s: %q, %v; want %q", c.configured, c.listenAddr, got, err, c.want)
		}
	}
}
