//go:build !linux

package tcprelay

import "net"

// copyBulk moves bytes for as long as they keep arriving.
func (r *relay) copyBulk(dst, src *net.TCPConn) error { return r.copyBuffered(dst, src) }
