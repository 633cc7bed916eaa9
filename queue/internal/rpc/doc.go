// Package rpc implements the RPC services of a queue node, which edges, scalers and other nodes call. It
// validates requests, turns them into Raft commands, and maps the results to response codes. All replicated
// decisions are made by package fsm.
//
// Each client has a role (edge, scaler or queue), determined by its token. Methods that write, or that read
// consistently, work only on the leader; other nodes return the error of Server.NotLeader, which redirects
// the client. A read barrier is the wait that confirms the leadership and makes all committed entries
// visible.
//
// # Accepting a call
//
// Submit rejects invalid operations immediately and proposes the others as a batch. slimfaas.proto describes the
// results. A repeated call is reported as such even when the queue is full.
//
//   - NotLeader: nothing was passed to Raft. The error's detail names the leader.
//   - CODE_UNKNOWN: the call may or may not be committed.
//   - CODE_FULL: the queue or a quota is full (ADR 35).
//
// # Large bodies
//
// A body over 1 MiB is uploaded in parts before its call is accepted (ADR 16). At most 4,096 uploads are in progress.
//
//  1. The edge sends the parts in order with PutPart. A repeated part is harmless.
//  2. The upload belongs to the edge's session until an accept command refers to it, with the number of parts and
//     bytes.
//  3. When the leader drops an idle upload, the command names the last part that it saw, so the drop has no effect if a
//     newer part has arrived.
//  4. To deliver the call, the edge streams the body from the leader with ReadPayload, buffering 512 KiB. If the leader
//     dies, reading resumes at the new leader within 5 s.
//  5. The edge forwards the last piece only if the checksum of the whole body matches. Otherwise it breaks off the
//     request before its last byte, and the attempt is retried.
//
// # Other requests
//
// A node holds at most 10,000 long polls. Admin performs one step of a membership change on the leader, and the
// operator's command calls it until no step is left.
package rpc
