// Package testnet gives a test a network of its own, with several addresses and a DNS server, and injects faults into
// its sockets. Most of it needs Linux.
package testnet
