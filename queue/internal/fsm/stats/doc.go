// Package stats implements the pluggable state machine (see fsm.Kind) that stores usage statistics: the
// calls, replicas and wakes (starts from zero replicas) of each function, summed over fixed time buckets
// called steps. Every event is counted in two ranges, the last hour and the last week, which have different
// step lengths. Consecutive steps are stored together in a page.
//
// A function's replica count (wire.StatsLevel) applies until the next one is reported. Only the leading
// scaler may report replica counts, and its time as leader is called its term. A step during which a function
// slept (had no replicas) is all zeros and takes no space, so nothing is written while the system is idle.
//
// # Design
//
// History and savings must survive restarts without a Prometheus server, so they are part of the queue's state. The
// price is that every node holds them in memory, and that a killed program loses its last minute.
//
// A step has seven sums of four bytes each, and a page holds 18 steps. Old steps are removed only when a report
// arrives. The state remembers 512 senders, so that a repeated report is counted once. Means use integer arithmetic,
// because CPUs round floating-point numbers differently.
//
// # Percentiles
//
// Each step also has histograms of durations. They use only the part of QUEUE_STATS_BYTES that the sums leave free, so
// a queue whose sums fill the budget has no percentiles. With them, a busy function needs several times the space.
//
// Statistics are on by default, so a format that a node of version 1 refuses would lose them in a downgrade. The
// histograms are therefore appended to the page's record (see VersionHistograms), and the leader asks for them only
// when every node supports them. A node of version 1 that applies such a report has different histograms, and thus a
// different state hash, until they expire. While it is a member, the remaining histograms are not counted against the
// budget.
package stats
