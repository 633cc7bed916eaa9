// Package fsm implements the queue's replicated state machine. A Machine applies batches of commands from the
// Raft log, and returns their results, change notifications, and the operations that persist the new state in
// a key-value store.
//
// The machine tracks async calls, the sessions of edges and scalers, locks, uploads and idempotency keys. A
// dead letter is a call that failed permanently and is kept so that an operator can redrive (requeue) or
// purge it. Other replicated state is plugged in as a Kind (a pluggable state machine, such as that of jobs).
//
// The package is deterministic, so that all nodes reach the same state: it reads no clock, does no I/O,
// starts no goroutines, and never lets map iteration order affect its output.
//
// # Memory and disk
//
// The machine must be testable without a disk, and a backlog must not fill the memory. Memory therefore holds only an
// index, with 40 pointer-free bytes per queued call, and Apply returns store operations instead of performing them. The
// store writes them atomically with the entry's index, without an fsync per entry. The price is that a node replays the
// log after a crash.
//
// Few calls have options, so options are kept apart from the call's record, in extras. A kept result is stored like a
// payload, because in the record it would put up to 1 MiB into the index. A retry removes it. The excerpt of a dead
// letter's last response is kept in the same way, from version 8 of the log. It has no retention period, so it is never
// returned to the caller. A redriven call keeps its sequence number, so its payload does not move.
//
// A call may also have attributes, up to 4 KiB that stay in memory until the call is dropped. Accept sets them, and
// Finish can replace them, from version 7 of the log. The machine does not read them, so a new field in
// wire.CallAttributes needs no new format. They hold the beginning of the called path if the function has path rules.
//
// # Expiry
//
// Calls, results and idempotency keys expire, but the machine has no clock. The leader therefore proposes a command
// when a call reaches its maximum age, and another for results and keys. Limits are part of the command, so they are
// enforced exactly.
//
// An idempotency key is stored as 16 bytes of a SHA-256 hash over the function and the key, together with the call ID,
// a hash of the request and the expiry.
//
// # Ordering keys
//
// The edge hashes a key and its caller's scope into 64 bits. The queue keeps only that hash in memory, and reads the
// text from the stored request when an operator asks. A collision makes two keys wait for each other, and breaks no
// order.
//
// The machine derives the holder of each key from the calls, and refuses a grant for any other call, so neither a race
// with a redrive nor a new leader can break the order. The first key raises the log to version 9 and the state file to
// version 7, so a node that does not know keys stops instead of ignoring them.
//
// # Extra attempts
//
// RetryNow makes a delayed call due, and stores its former due time in the call's record. While that time is set, a
// failed attempt is not counted, and the leader schedules the retry for that time. The first such command raises the
// log to version 10 and the state file to version 8.
package fsm
