// Package rawsocket reads and writes TCP connections with raw system calls, of which the Go scheduler is not told.
//
// The Go runtime has a monitor thread (sysmon) that looks for blocked system calls, and hands their CPUs to other
// threads. Ordinary calls wake it and keep it busy. A call on a non-blocking socket never blocks, so the runtime does
// not need to know about it.
//
// On Linux, all reads, and writes of up to 4 KiB, are raw calls on the edge's connections to callers and functions.
// They need package unsafe and are invisible to the race detector, so only builds without it use them, such as those of
// `make test`. The gain depends on details of the Go scheduler, so measure it again after a Go upgrade, with the rows
// tls, h2, grpc and websocket of `make bench-edge`.
package rawsocket
