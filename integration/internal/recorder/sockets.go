package main

import (
	"errors"
	"net"
	"syscall"
)

// countOpenWebSockets returns the number of upgraded connections that the other end has not closed. It asks the kernel,
// because the goroutines that read them may not have run yet.
func (r *recorder) countOpenWebSockets() (count int) {
	for conn := range r.webSockets.Range {
		raw, err := conn.(syscall.Conn).SyscallConn()
		if err != nil {
			continue
		}
		_ = raw.Control(func(fd uintptr) { // fails if this end has closed it
			n, _, err := syscall.Recvfrom(int(fd), make([]byte, 1), syscall.MSG_PEEK)
			if n > 0 || errors.Is(err, syscall.EAGAIN) {
				count++
			}
		})
	}
	return count
}

// relay sends a short text message to every upgraded connection.
func (r *recorder) relay(text string) {
	const finalTextFrame = 0x81
	frame := append([]byte{finalTextFrame, byte(len(text))}, text...)
	r.relayMu.Lock()
	defer r.relayMu.Unlock()
	for conn := range r.webSockets.Range {
		_, _ = conn.(net.Conn).Write(frame) // its client may have left
	}
}
