//go:build unix

package sockowner

import (
	"maps"
	"net"
	"net/netip"
	"syscall"
	"testing"
)

func TestFindsGroupOfClient(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	conn, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	client := netip.MustParseAddrPort(conn.LocalAddr().String())
	own := syscall.Getpgrp()
	if got := Find(t.Context(), client, []int{own, own + 1}); got != own {
		t.Errorf("group %d, want %d", got, own)
	}
	if got := Find(t.Context(), client, []int{own + 1}); got != 0 {
		t.Errorf("group %d, although it does not have the connection", got)
	}
}

func TestParseLsof(t *testing.T) {
	got := parseLsof("p8\ng7\nf3\nn127.0.0.1:80\nf4\nn[::1]:5->[::1]:6\np9\ng9\nf3\nn[::1]:6->[::1]:5\n", []int{7})
	want := owners{netip.MustParseAddrPort("[::1]:5"): 7, netip.MustParseAddrPort("[::1]:6"): 0}
	if !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
