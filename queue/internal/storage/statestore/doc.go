// Package statestore persists a queue node's state machine: the key-value operations that package fsm emits,
// together with the index of the last Raft log entry that they reflect.
//
// Entries are not synced one by one, because the Raft log is the source of truth. Commit adds operations to a layer, an
// in-memory write buffer that is readable at once. A goroutine flushes each full layer: it writes the layer and its
// index to a bbolt file in one synced transaction, so the file always holds the state at exactly one index. A crash
// loses only the unflushed layers, which are replayed from the log. The layers are flushed before the log is compacted,
// that is, before its old entries are deleted.
//
// Small values are packed into blocks (see block.go), and payloads that are still in the log are stored as
// references to it (see reference.go).
//
// Opening a file in an older format upgrades it, and one in a newer format is refused.
//
// # Why bbolt
//
// The store must keep up with the log, also with a large backlog, and raft-boltdb needs bbolt anyway. A layer holds
// 8 MiB, because smaller and larger ones are slower. Applying entries waits only when both layers are full.
//
// Pebble was slower with 300,000 queued calls, and makes the program much larger. It would win with backlogs far larger
// than the page cache, or on a disk that is limited by writes rather than fsyncs.
//
// The price is that the file keeps its length while the node runs, so backups stay large until the next start. A
// running store punches holes instead of rewriting the file, because a copy needs room for the live data, which a full
// disk may not have. It finds the free pages by walking the tree, and does nothing unless their number equals that of
// bbolt's freelist and no reader needs one. Reads and commits go on meanwhile.
//
// # Snapshots
//
// A Raft snapshot records only the index, term and membership of the flushed state. Its bytes are read when another
// node asks for them. A received state replaces the old one by a rename, after Raft's snapshot record is on disk. A
// state that is older than this record is refused, because the earlier log is gone.
//
// # Blocks
//
// One bbolt key per payload is expensive. Payloads of up to 8 KiB, and new records, are therefore packed into
// checksummed blocks of 64 KiB. Changed records, and the contents of blocks that are less than a quarter live, are
// stored as individual values. The price is that blocks take up to four times the size of their live bytes.
//
// A transaction finds everything that it will remove before it writes, because a bbolt cursor can loop forever over
// pages that were emptied in the same transaction.
//
// # Payloads in the log
//
// Writing each payload a second time, into the file, would cost more than all fsyncs together. For a new call of 128
// bytes or more, the file therefore holds a reference into the log. Each node decides on its own where it keeps a
// payload. Results, upload parts and logs in bolt format use no references.
//
// Log compaction keeps the part that holds live payloads, up to a limit. Older payloads are first copied into blocks,
// 4 MiB at a time, so a backlog that drains in order is never copied. Snapshots for other nodes, backups and `queue
// recover` copy all payloads first. An entry is always on disk before any reference to it, and a node refuses to start
// if a referenced entry is missing.
//
// The price is that the log grows with the backlog, cannot reuse segments meanwhile, and is read completely at startup.
//
// # Damage
//
// The file's pages are checked before bbolt opens it, as those of raft.db are. A value's checksum also covers its key.
// Each transaction stores the number of items and a sum of their checksums, which reveal a missing item or an outdated
// page. They are counted again if a release that does not store them has written to the file.
package statestore
