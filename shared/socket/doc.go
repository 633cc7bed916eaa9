// Package socket decides when the peer of a TCP connection is silent (see SilenceTimeout). It also reads and writes
// connections with raw system calls, which saves CPU time in idle programs.
//
// The Go runtime has a monitor thread (sysmon) that looks for blocked system calls. In an idle program, every
// ordinary system call wakes that thread, which then runs every 20 µs until the program is idle again. A
// call on a non-blocking socket never blocks, so the runtime does not need to know about it.
//
// Listen and Dialer are also where a test in virtual time replaces the network.
//
// RUNTIME_TUNING=false turns off both raw system calls and the adjustment of GOMAXPROCS (see settings.Runtime).
//
// # Raw system calls
//
// On Linux, all reads, and writes of up to 4 KiB, are raw calls on Raft connections, on the connections of the queue's
// clients, in all HTTP servers, and on the edge's connections to functions. They need package unsafe and are invisible
// to the race detector, so only builds without it use them, such as those of `make test`. The gain depends on details
// of the Go scheduler, so measure it again after a Go upgrade.
//
// # Silent peers
//
// Our programs end a connection between them whose peer acknowledges nothing, as TCP_INFO shows on Linux. The peer's
// kernel sends the acknowledgements, so a slow or paused process does not count as silent. The pings and timeouts of
// each protocol cover a process that hangs. The price is that a network outage of more than 3 s costs our programs
// their connections.
package socket
