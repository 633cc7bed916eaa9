// Package sockowner finds the sockets of this machine and the processes that hold them. On Linux it asks /proc and
// netlink, and elsewhere lsof.
//
// The edge uses a [Finder] to learn which process group has opened a connection. The local supervisor uses
// [ListListeners] and [SocketsHeldBy] to learn on which ports a program listens.
package sockowner
