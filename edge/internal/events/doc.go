// Package events delivers published events. It calls every ready replica of every subscriber, retries
// failures, and reports the result for each replica. Events are not stored, so a replica that is not ready at
// that moment misses them. A draining replica counts as ready for as long as the scaler says so.
//
// Edges divide the calls of a large event among themselves. The edge that received the event is the origin. It offers a
// share, which is a subset of the calls, to each of several other edges, the helpers. A helper acknowledges the offer,
// waits for the origin's begin message, makes the calls, and reports their results over the bus. The origin itself
// makes any call that no helper reports, and all retries: a helper that it has given up on would otherwise go on
// retrying, and deliver the event after later ones.
//
// # Sharing an event
//
// One event may go to thousands of replicas, and a late bus message must not cause duplicate deliveries. The origin
// gives equal shares of at least 16 calls to at most 15 helpers. It does not share an event with fewer than 32 calls or
// a body over 32 KiB. It waits wire.EventAckTimeout for an acknowledgement, and wire.EventHelperTimeout for a report.
//
// A helper uses its own view of the replicas, so that drains wait for its deliveries. It returns replicas that it does
// not know to the origin.
//
// Edges with similar loads would only trade shares. Each edge therefore announces how many calls its own events needed
// in the last second, and the origin keeps small shares from a helper that is about as busy. Choosing helpers by CPU
// usage would make an edge busy by helping, and would not see a busy machine.
//
// The price is that a failing edge or bus can cause duplicates, and that sharing costs the edges and the bus more CPU
// time in all, although it costs the origin less.
package events
