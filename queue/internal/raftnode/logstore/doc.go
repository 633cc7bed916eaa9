// Package logstore implements the Raft library's storage interfaces on a node's data directory: the log, the stable
// store (term and vote), and the snapshot store.
//
// The log is a stack of wrappers. From the disk upward:
//
//   - DiskLog keeps entries in segment files, and the stable store in the bbolt file raft.db.
//   - ChecksummedLog detects corruption, times writes, and stops the node after a failed write.
//   - WriteStatsLog collects statistics on appends.
//   - CachedLog keeps the newest entries in memory.
//
// SnapshotStore copies no data. It only writes the snapshot record, a small file with the index up to which the state
// store (package statestore, the on-disk copy of the state machine) is durable.
//
// The file raft.db also names the newest segment, so that a lost file is detected. With QUEUE_LOG_STORE=bolt, it holds
// the entries too.
package logstore
