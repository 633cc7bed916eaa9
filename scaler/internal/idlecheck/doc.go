// Package idlecheck runs the check of SlimFaas/IdleCheck against one replica. Package decide has the rules for
// what a result means.
//
// A partial, compressed or oversized response fails the check.
//
// # When a check runs
//
// An application can work without an open request, and the scaler would then stop it. Polling every application would
// make an idle stack cost more, and a result is out of date as soon as another request arrives. The leading scaler
// therefore checks a replica only while a decision would stop it, and forgets the results when the decision changes.
//
// The check is a filter on decisions, so every rule that lowers a replica count awaits it. It runs before the drain, so
// that a busy replica keeps serving, and again after the drain, when no request can start new work. The autoscaler
// drains a busy replica anyway, because traffic alone can make a replica look busy.
//
// The check is not part of the function table, so its headers never reach the edges or the queue. The flag --force is
// stored as a second override under a reserved name, as pauses are (ADR 52), and needs no Raft command of its own.
//
// The price is that each sleep takes two checks, which is 4 seconds with cpuBelow. Results live only in the leader's
// memory, so a new leader starts maxDelay again.
package idlecheck
