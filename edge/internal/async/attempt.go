package async

import (
	"context"
	"encoding/binary"
	"hash/fnv"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/message"
	"github.com/slimfaas/slimfaas/shared/callid"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// attemptKey identifies one attempt. Two attempts of a call can be held briefly, if the new one is granted
// before the old one is withdrawn.
type attemptKey struct {
	id    callid.ID
	fence uint64
}

func newAttemptKey(id []byte, fence uint64) (attemptKey, bool) {
	if len(id) != len(callid.ID{}) {
		return attemptKey{}, false
	}
	return attemptKey{id: callid.ID(id), fence: fence}, true
}

// attempt is the state of one attempt, from its grant to the acknowledgement of its result.
type attempt struct {
	attemptKey
	grant  *wire.Grant // its payload is cleared when the attempt starts
	size   int64       // payload size, counted in Deliverer.heldBytes until there is a result
	buffer []byte      // the partial payload, while frames arrive
	// deadline is counted from the arrival of the grant. cancel is nil until the attempt starts.
	deadline       time.Time
	cancel         context.CancelFunc
	result         *wire.TryResult      // set once, and sent on every connection until it is acknowledged
	responseMemory *message.Reservation // accounts for the response in result; nil if none is kept
}

// isAssembling reports whether frames of the payload are still missing.
func (a *attempt) isAssembling() bool { return a.result == nil && a.buffer != nil }

// newHeartbeat summarizes the held attempts by count and hash, as wire.HeldHeartbeat defines. With withList,
// it also lists them.
func newHeartbeat(held map[attemptKey]*attempt, expected map[callid.ID]struct{}, withList bool) *wire.HeldHeartbeat {
	beat := &wire.HeldHeartbeat{Count: uint32(len(held)), Listed: withList}
	for k := range held {
		beat.Hash += k.hash()
	}
	if withList {
		beat.Held = listHeld(held, expected)
	}
	return beat
}

// listHeld lists the held attempts. Calls whose first attempt may arrive at any moment are included with
// fence 0.
func listHeld(held map[attemptKey]*attempt, expected map[callid.ID]struct{}) []*wire.Held {
	out := make([]*wire.Held, 0, len(held)+len(expected))
	for id := range expected {
		out = append(out, &wire.Held{Id: id[:]})
	}
	for k := range held {
		out = append(out, &wire.Held{Id: k.id[:], Fence: k.fence})
	}
	return out
}

func (k attemptKey) hash() uint64 {
	h := fnv.New64a()
	_, _ = h.Write(k.id[:]) // a hash never fails
	var fence [8]byte
	binary.BigEndian.PutUint64(fence[:], k.fence)
	_, _ = h.Write(fence[:])
	return h.Sum64()
}
