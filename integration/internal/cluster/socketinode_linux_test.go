package cluster

import (
	"net"
	"testing"

	"golang.org/x/sys/unix"
)

func TestSocketInodeFindsTheDialingSocket(t *testing.T) {
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	remote := listener.Addr().(*net.TCPAddr)
	conn, err := net.DialTCP("tcp", nil, remote)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	file, err := conn.File()
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	var stat unix.Stat_t
	if err := unix.Fstat(int(file.Fd()), &stat); err != nil {
		t.Fatal(err)
	}
	if got, err := socketInode(conn.LocalAddr().(*net.TCPAddr), remote); err != nil || uint64(got) != stat.Ino {
		t.Errorf("socketInode() = %d, %v, want %d", got, err, stat.Ino)
	}
}
