//go:build !linux

package worker

import "net"

// isPeerUnreachable always returns false on this system, where TCP statistics are not read. A worker whose
// host is unreachable is therefore treated like a worker that is merely too busy to respond to pings.
func isPeerUnreachable(net.Conn) bool { return false }

// limitUnsentBytes does nothing on this system.
func limitUnsentBytes(net.Conn) {}
