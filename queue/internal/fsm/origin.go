package fsm

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// Origin marks a call that a kind has created and owns. Such a call is delivered, retried and dead-lettered like
// any other, with three differences:
//
//   - Its payload and body belong to the kind, which may share them among many calls.
//   - It counts against no quota. The kind must limit the number of its calls and the size of their payloads.
//   - It is dropped as soon as it has succeeded or was cancelled, because no caller can ask for its state.
type Origin struct {
	Kind       uint8  // the owner's Kind.Number
	PayloadSeq uint64 // the key of the shared payload
	Tag        string // opaque to the machine
}

// CallOwner is implemented by the state of a kind that uses Entry.AcceptOwnedCall.
type CallOwner interface {
	// CallChanged is called after one of the kind's calls has changed its State or IsBlocked, by any command.
	CallChanged(e *Entry, c *Call)
	// DeadLetterDropped is called after one of the kind's dead letters was purged or has expired.
	DeadLetterDropped(e *Entry, id raftcmd.ID)
	// FinishEntry is called after the last command of every log entry. It lets the kind accept calls and write
	// records once per entry. It must do nothing if no other method was called for the entry.
	FinishEntry(e *Entry)
	// LoadCalls is called after Load has seen all records, with the kind's calls, if any, in order of acceptance.
	LoadCalls(calls []Call) error
}

// OwnedCall describes a call for Entry.AcceptOwnedCall.
type OwnedCall struct {
	ID             raftcmd.ID
	Function       string
	Tag            string
	PayloadSeq     uint64
	PayloadSize    uint32
	Body           *Body // nil unless the body is stored in parts
	EnqueuedUnixMs int64 // since when the call counts as waiting
	OrderingKey    uint64
}

// PayloadSeq returns the sequence number under which the call's payload is stored.
func (c *Call) PayloadSeq() uint64 {
	if c.Origin != nil {
		return c.Origin.PayloadSeq
	}
	return c.Seq
}

// AcceptOwnedCall enqueues a call that the kind owns (see Origin). ok is false if the ID is in use. The kind
// must keep the payload until the call has succeeded, was cancelled, or was dropped as a dead letter.
func (e *Entry) AcceptOwnedCall(owned OwnedCall) (isBlocked, ok bool) {
	a := e.applier
	if a.hasCall(owned.ID) {
		return false, false
	}
	c := a.addCall(owned.ID, owned.Function)
	c.enqueuedAtMs = owned.EnqueuedUnixMs
	c.payloadSize = owned.PayloadSize
	c.extras = &callExtras{
		uploadedBody: owned.Body,
		origin:       &Origin{Kind: e.kindNumber, PayloadSeq: owned.PayloadSeq, Tag: owned.Tag},
	}
	c.orderingKey = owned.OrderingKey
	a.setCallState(c, Queued)
	return c.isBlocked(), true
}

// AbandonCall makes sure that an unfinished call of the kind gets no further attempt. A waiting call is cancelled
// at once. An attempt in progress may end, and the call is then cancelled unless it has succeeded.
func (e *Entry) AbandonCall(id raftcmd.ID) {
	c := e.ownedCall(id)
	switch {
	case c == nil || c.state == Dead:
	case c.attempt == nil:
		e.applier.finishCall(c, Cancelled)
	default:
		c.extras.isAbandoned = true
		e.applier.markDirty(c)
	}
}

// DropCall removes a call of the kind at once, even if it is running or is a dead letter.
func (e *Entry) DropCall(id raftcmd.ID) {
	c := e.ownedCall(id)
	switch {
	case c == nil:
	case c.state == Dead:
		e.applier.dropCall(c)
	default:
		e.applier.finishCall(c, Cancelled)
	}
}

// ownedCall returns the kind's call with this ID, or nil. Owned calls are never in the backlog.
func (e *Entry) ownedCall(id raftcmd.ID) *call {
	c := e.applier.callsOutsideBacklog[id]
	if c == nil || !c.isOwned() || c.extras.origin.Kind != e.kindNumber {
		return nil
	}
	return c
}

// PutCommandPayload is like PutPayload for the last size bytes of the command's body. They are not copied, and the
// store may refer to them in the Raft log, as it does for the payload of a call.
func (e *Entry) PutCommandPayload(size int) (seq uint64) {
	a, start := e.applier, len(e.command.Body)-size
	a.Machine.lastSeq++
	a.putRecord(BucketPayload, a.arenaNumberKey(a.lastSeq), e.command.Body[start:])
	if e.command.BodyOffset != 0 {
		a.ops[len(a.ops)-1].LogLocation = LogLocation{Index: a.entryIndex, Offset: e.command.BodyOffset + uint32(start)}
	}
	return a.lastSeq
}

// ClaimUpload ends the upload with this ID and hands its parts to the kind, which removes them with DeleteParts.
// It returns nil if there is no such upload, or if the upload does not match expected.
func (e *Entry) ClaimUpload(id raftcmd.ID, expected raftcmd.Body) *Body {
	u, rejection := e.applier.uploadFor(raftcmd.Accept{ID: id, Body: expected})
	if u == nil || rejection != nil {
		return nil
	}
	return e.applier.claimUpload(u, expected.Checksum)
}

func (c *call) isOwned() bool { return c.extras != nil && c.extras.origin != nil }

func (c *call) isAbandoned() bool { return c.extras != nil && c.extras.isAbandoned }

// ownerOf returns the kind that owns a call, and its handle on the entry.
func (a *applier) ownerOf(origin *Origin) (CallOwner, *Entry) {
	number := origin.Kind
	return a.kinds[number].state.(CallOwner), &Entry{applier: a, kindNumber: number}
}

// finishKinds lets the kinds that own calls complete the entry.
func (a *applier) finishKinds() {
	for _, number := range a.callOwners {
		a.kinds[number].state.(CallOwner).FinishEntry(&Entry{applier: a, kindNumber: number})
	}
}

// loadOwnedCalls passes the loaded calls that have an origin to their kinds.
func (m *Machine) loadOwnedCalls() error {
	callsByKind := map[uint8][]Call{}
	for _, number := range m.callOwners {
		callsByKind[number] = nil
	}
	for _, c := range m.callsOutsideBacklog {
		if c.isOwned() {
			callsByKind[c.extras.origin.Kind] = append(callsByKind[c.extras.origin.Kind], m.toCall(c))
		}
	}
	for number, calls := range callsByKind {
		owner, ok := m.kindByNumber(number).state.(CallOwner)
		if !ok {
			return unknownKindError(number)
		}
		slices.SortFunc(calls, func(a, b Call) int { return cmp.Compare(a.Seq, b.Seq) })
		err := owner.LoadCalls(calls)
		if err != nil {
			return fmt.Errorf("loading the calls of kind %q: %w", m.kinds[number].name, err)
		}
	}
	return nil
}

// Flags in the state byte of a call's record.
const (
	recordHasOrigin       = 0x80 // the origin follows the state byte
	recordIsAbandoned     = 0x40
	recordHasOrderingKey  = 0x20 // the key follows the state byte and the origin
	recordHasExtraAttempt = 0x10 // the time of the regular attempt follows the extras

	recordFlags = recordHasOrigin | recordIsAbandoned | recordHasOrderingKey | recordHasExtraAttempt
)

// RecordHasOrigin reports whether a value of BucketCall names an origin, which older releases cannot read.
func RecordHasOrigin(record []byte) bool {
	return len(record) > callStateOffset && record[callStateOffset]&recordHasOrigin != 0
}

// appendStateAndOrigin appends the state byte of a call's record, and the origin if there is one.
func appendStateAndOrigin(b []byte, c *call) []byte {
	state := byte(c.state)
	if c.orderingKey != 0 {
		state |= recordHasOrderingKey
	}
	if c.hasExtraAttempt() {
		state |= recordHasExtraAttempt
	}
	if !c.isOwned() {
		return append(b, state)
	}
	state |= recordHasOrigin
	origin := c.extras.origin
	if c.extras.isAbandoned {
		state |= recordIsAbandoned
	}
	return appendString(binary.AppendUvarint(append(b, state, origin.Kind), origin.PayloadSeq), origin.Tag)
}
