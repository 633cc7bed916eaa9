// Package socket decides when the peer of a TCP connection is silent (see SilenceTimeout).
//
// Listen and Dialer are also where a test in virtual time replaces the network.
//
// Our programs end a connection between them whose peer acknowledges nothing, as TCP_INFO shows on Linux. The peer's
// kernel sends the acknowledgements, so a slow or paused process does not count as silent. The pings and timeouts of
// each protocol cover a process that hangs. The price is that a network outage of more than 3 s costs our programs
// their connections.
package socket
