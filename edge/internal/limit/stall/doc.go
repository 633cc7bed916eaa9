// Package stall bounds the memory of stalled HTTP/2 streams.
//
// HTTP/2 lets a peer send one flow-control window of data on each stream without waiting, and net/http buffers
// that data until it is read. A stream is stalled while such data waits and nobody reads it: an upload during a
// cold start, or a gRPC response whose caller is slower than the replica. Each stalled stream counts against the
// edge's Budget with the memory that it holds. Other streams count as nothing. A Meter bounds the data that
// arrives before its stream is known to be stalled, and admission the number of connections with such streams.
//
// # Design
//
// With Go's defaults, one unread body uses up the flow-control window of its connection and blocks the other streams,
// and an unread gRPC response buffers 4 MiB. Here, each stream has a fixed window, and a connection's window covers all
// its streams. Beyond the budget, only its largest user loses streams, so one caller cannot displace the others. A
// burst of connections would take its memory before any stream counts, so it is admitted gradually.
//
// The price is that a single upload over a long round trip is slower than with Go's shared window of 1 MiB, although
// parallel uploads are faster. Reading ahead also sends 100 Continue before a replica is ready. These alternatives were
// rejected:
//
//   - Reserving a window for every open stream would limit quiet streams, which need none.
//   - Refusing all new calls at a full budget would let abandoned streams lock their caller out.
//   - A burst cannot wait in its handlers, because each has allocated its stack and buffers by then.
//   - Windows that grow with the link would need an HTTP/2 server of our own.
package stall
