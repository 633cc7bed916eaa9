package tcprelay

import (
	"context"
	"net"
)

// Each direction of an upgraded connection holds its buffer even while idle, so the buffer starts small and
// grows once a read has filled it.
const (
	minTunnelBufferBytes = 256
	maxTunnelBufferBytes = 4 << 10
)

// A direction that fills even that buffer borrows a large one until the burst ends. maxBulkBuffers bounds the memory
// that stalled tunnels can hold in this way; further tunnels keep using their own buffers.
const maxBulkBuffers = 256

var bulkBufferSlots = make(chan struct{}, maxBulkBuffers)

// RunTunnel is Run for upgraded HTTP connections, which may use TLS and may have buffered input. It first sends
// toClient and toServer.
func RunTunnel(ctx context.Context, client, server net.Conn, toClient, toServer []byte, onData func()) {
	newRelay(client, server, onData, halfCloseCheckInterval).runTunnel(ctx, toClient, toServer)
}

func (r *relay) runTunnel(ctx context.Context, toClient, toServer []byte) {
	r.run(ctx, func(dst, src *end) error {
		if dst == r.client {
			return r.copyStream(dst, src, toClient)
		}
		return r.copyStream(dst, src, toServer)
	})
}

// copyStream writes initialBytes to dst, and then acts as a copyFunc.
func (r *relay) copyStream(dst, src *end, initialBytes []byte) error {
	if len(initialBytes) > 0 {
		if err := r.write(dst, initialBytes); err != nil {
			return err
		}
	}
	buf := make([]byte, minTunnelBufferBytes)
	for {
		n, err := r.copyOnce(dst, src, buf)
		if err == nil && n == maxTunnelBufferBytes {
			err = r.copyBurst(dst, src)
		}
		if err != nil {
			return err
		}
		if n == minTunnelBufferBytes && len(buf) < maxTunnelBufferBytes {
			buf = make([]byte, maxTunnelBufferBytes)
		}
	}
}

// copyBurst copies through a large buffer, if one is available, until a read leaves part of it unused.
func (r *relay) copyBurst(dst, src *end) error {
	select {
	case bulkBufferSlots <- struct{}{}:
		defer func() { <-bulkBufferSlots }()
	default:
		return nil
	}
	buf := largeBuffers.Get().(*[largeBufferBytes]byte)
	defer largeBuffers.Put(buf)
	for {
		if n, err := r.copyOnce(dst, src, buf[:]); err != nil || n < len(buf) {
			return err
		}
	}
}
