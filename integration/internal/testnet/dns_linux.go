package testnet

import (
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/net/dns/dnsmessage"
	"golang.org/x/sys/unix"
)

// DNS is a DNS server. Its names have a final dot, and do not exist until they are given an address.
type DNS struct {
	addresses sync.Map // by name
	isSilent  atomic.Bool
}

// StartDNS makes a new server the resolver of an isolated test and its child processes.
func StartDNS(t *testing.T) *DNS {
	t.Helper()
	if os.Getenv(isolatedEnv) == "" {
		t.Fatal("StartDNS would replace this machine's resolver; call Isolate first")
	}
	conn, err := new(net.ListenConfig).ListenPacket(t.Context(), "udp", "127.0.0.1:53")
	check(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	config := filepath.Join(t.TempDir(), "resolv.conf")
	check(t, os.WriteFile(config, []byte("nameserver 127.0.0.1\noptions timeout:1 attempts:1\n"), 0o600))
	check(t, unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""))
	check(t, unix.Mount(config, "/etc/resolv.conf", "", unix.MS_BIND, ""))
	d := &DNS{}
	go d.serve(conn)
	return d
}

// SetAddress gives a name an IPv4 address. An empty one removes the name.
func (d *DNS) SetAddress(name, address string) {
	d.addresses.Store(name, address)
	d.isSilent.Store(false)
}

// Silence drops all queries until the next SetAddress.
func (d *DNS) Silence() { d.isSilent.Store(true) }

func (d *DNS) serve(conn net.PacketConn) {
	for packet := make([]byte, 1500); ; {
		n, client, err := conn.ReadFrom(packet)
		if err != nil {
			return
		}
		var message dnsmessage.Message
		if d.isSilent.Load() || message.Unpack(packet[:n]) != nil || len(message.Questions) != 1 {
			continue
		}
		message.Response = true
		message.Authoritative = true
		question := message.Questions[0]
		switch address, _ := d.addresses.LoadOrStore(question.Name.String(), ""); {
		case address == "":
			message.RCode = dnsmessage.RCodeNameError
		case question.Type == dnsmessage.TypeA:
			message.Answers = []dnsmessage.Resource{{
				Header: dnsmessage.ResourceHeader{Name: question.Name, Class: question.Class, TTL: 600}, // as Docker's
				Body:   &dnsmessage.AResource{A: netip.MustParseAddr(address.(string)).As4()},
			}}
		}
		if response, err := message.Pack(); err == nil {
			_, _ = conn.WriteTo(response, client)
		}
	}
}
