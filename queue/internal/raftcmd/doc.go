// Package raftcmd defines the commands that are stored in the Raft log, and their versioned, checksummed
// encoding. Each log entry holds one batch of commands, which package fsm applies.
//
// The proposer of a command makes all decisions: the command carries the outcome and every timestamp and
// limit needed to apply it. This package therefore reads no clock, configuration or function settings, and
// does no I/O.
//
// When package fsm does not carry out a command, the result is one of: duplicate (already done), conflict
// (not possible in the current state), stale (the session or attempt has ended) and full (a limit is
// reached). A session represents one running edge (reverse proxy) or scaler process, and is live until it is
// closed or expires.
//
// A call is an HTTP request that is queued for a function, and an attempt is one delivery of it. An
// unfinished call is Queued (ready for an attempt), Delayed (not due yet), Running or AwaitingCallback. A
// dead letter is a call that has failed permanently.
//
// # Encoding
//
// Two releases must be able to share a log, and every stored log must stay readable. An entry therefore uses the oldest
// version that supports all its commands, and nodes refuse to propose a command that any member cannot read.
//
// Commands for calls, sessions and locks have an encoding of our own. Protobuf cannot report a payload's offset
// (Accept.PayloadOffset), which the state store needs to refer to the log, and it is no faster: 200 calls take 1.08 ms,
// compared with 1.02 ms (go test -bench Codec in this directory). Kinds use protobuf, because it makes adding fields
// easy. The price is that we maintain two encodings, and that a new field for calls needs a new command.
package raftcmd
