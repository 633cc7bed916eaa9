// Package wal is a write-ahead log that stores the Raft log as numbered records in append-only segment files. An append
// is one write and one fdatasync. Every record has a checksum, which Read verifies. Open discards damage that a torn
// final write can explain, and reports any other damage with its location.
//
// A segment consists of a header and records, followed by zeros:
//
//	header  "SFLOG\x00\x00\x01", index of the first record (8 bytes), salt (8), CRC-32C of these (4), zeros (4)
//	record  CRC-32C of the rest (4), data length (4), index (8), file offset at which its append began (4),
//	        first half of the segment's salt (4), data, zero padding to a multiple of 8
//
// Integers are little-endian. Files of obsolete segments are reused (see spare.go), so old data may follow the last
// record of the newest segment. The random salt distinguishes current records from such leftovers.
//
// # Why a log of our own
//
// The queue is limited by CPU time, and raft-boltdb rewrites a tree and syncs twice for each append. Turning off its
// fsync gains little. raft-wal cannot detect a lost last segment, and does not check every read. Losing even one
// acknowledged entry in a crash would overturn this decision.
//
// # Damage
//
// An invalid last record is treated as a torn write and truncated. A gap, an invalid header, or an invalid record
// before a later append prevents the node from starting. A clean stop seals the log, so that damage in the last append
// is not mistaken for a torn write.
//
// The price is that after a crash, damage at the very end of the log looks like a power cut, so the node relies on the
// other nodes to refill it.
//
// # Reused segments
//
// Allocating pages for new files costs much CPU time. Up to four old segments of 16 MiB are therefore reused, and the
// node takes a snapshot after every 64 MiB of log. The header is synced before the file is renamed, and the new name
// before any record is written. The price is 64 MiB of disk. O_DIRECT would make writes faster, but some file systems
// refuse the flag.
package wal
