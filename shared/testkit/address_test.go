package testkit

import (
	"net"
	"testing"
)

func TestFreeAddressIsReservedOnce(t *testing.T) {
	address := FreeAddresses(t, 1)[0]
	if reserveAddress(t, address) {
		t.Errorf("%s was reserved twice", address)
	}
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", address)
	if err != nil {
		t.Fatalf("cannot listen on a reserved address: %v", err)
	}
	_ = listener.Close()
}
