package async

import (
	"context"
	"encoding/binary"
	"hash/fnv"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/shared/api/callid"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// attemptKey identifies one attempt of a call. The edge can briefly track two attempts of the same call, if
// the queue assigns the new one before it withdraws the old one.
type attemptKey struct {
	id           callid.ID
	fencingToken uint64 // lets the queue reject the results of superseded attempts
}

// newAttemptKey returns the key for a call ID and a fencing token. It returns false if id has the wrong
// length.
func newAttemptKey(id []byte, fence uint64) (attemptKey, bool) {
	if len(id) != len(callid.ID{}) {
		return attemptKey{}, false
	}
	return attemptKey{id: callid.ID(id), fencingToken: fence}, true
}

// attempt is the state of one attempt, from the message with which the queue assigns it to this edge (the
// grant) until the queue acknowledges its result.
type attempt struct {
	attemptKey
	grant          *wire.Grant // its payload is cleared when the attempt starts
	payloadSize    int64       // bytes; counted in Deliverer.payloadBytes until there is a result
	partialPayload []byte      // non-nil while the frames of a large payload are arriving
	// deadline is when the attempt times out. The timeout starts when the grant arrives.
	deadline time.Time
	// cancel aborts the attempt. It is nil until the attempt starts.
	cancel         context.CancelFunc
	cohort         *cohort                    // nil until the attempt starts
	resultSentAt   time.Time                  // when result was last sent
	result         *wire.TryResult            // set once, and resent on each new stream until acknowledged
	responseMemory *storedrequest.Reservation // memory for the response stored in result; may be nil
}

// isPayloadIncomplete reports whether frames of the payload are still missing.
func (a *attempt) isPayloadIncomplete() bool { return a.result == nil && a.partialPayload != nil }

// newHeartbeat returns a heartbeat with the count and combined hash of the edge's attempts, which the queue
// compares with its own. If withList is set, the heartbeat also lists the attempts.
func newHeartbeat(
	attempts map[attemptKey]*attempt, expectedFirstAttempts map[callid.ID]struct{}, withList bool,
) *wire.HeldHeartbeat {
	heartbeat := &wire.HeldHeartbeat{Count: uint32(len(attempts)), Listed: withList}
	for k := range attempts {
		heartbeat.Hash += k.hash()
	}
	if withList {
		heartbeat.Held = listAttempts(attempts, expectedFirstAttempts)
	}
	return heartbeat
}

// listAttempts returns one wire.Held entry for each attempt that this edge holds. It includes, with a fencing
// token of 0, the calls that this edge is submitting and whose first attempt may come back in the queue's
// response.
func listAttempts(attempts map[attemptKey]*attempt, expectedFirstAttempts map[callid.ID]struct{}) []*wire.Held {
	list := make([]*wire.Held, 0, len(attempts)+len(expectedFirstAttempts))
	for id := range expectedFirstAttempts {
		list = append(list, &wire.Held{Id: id[:]})
	}
	for k := range attempts {
		list = append(list, &wire.Held{Id: k.id[:], Fence: k.fencingToken})
	}
	return list
}

func (k attemptKey) hash() uint64 {
	h := fnv.New64a()
	_, _ = h.Write(k.id[:]) // a hash never fails
	var fence [8]byte
	binary.BigEndian.PutUint64(fence[:], k.fencingToken)
	_, _ = h.Write(fence[:])
	return h.Sum64()
}
