package app

import (
	"net"
	"os"
	"testing"
)

func TestAdvertiseAddress(t *testing.T) {
	t.Parallel()
	name, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ set, listens, want string }{
		{"scaler-0:1", "[::]:3264", "scaler-0:1"},
		{"fd00::5:3264", "[::]:3264", "[fd00::5]:3264"}, // $(POD_IP):3264
		{"", "127.0.0.1:3264", "127.0.0.1:3264"},
		{"", "[::]:3264", name + ":3264"},
		{"", "0.0.0.0:3264", name + ":3264"},
	} {
		listens, err := net.ResolveTCPAddr("tcp", c.listens)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := advertiseAddress(c.set, listens); got != c.want || err != nil {
			t.Errorf("set %q, listening on %s: %q, %v; want %q", c.set, c.listens, got, err, c.want)
		}
	}
}
