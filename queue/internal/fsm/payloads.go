package fsm

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// PayloadVisitor is called for content that is kept in BucketPayload under seq. parts is 0 if it is stored whole.
// name tells an operator which item the content belongs to, and may only be used during the call.
type PayloadVisitor func(seq uint64, parts uint32, name func() string)

// PayloadOwner must be implemented by the state of a kind that stores payloads or parts.
type PayloadOwner interface {
	// VisitPayloads calls visit for everything that the kind has stored and not yet deleted.
	VisitPayloads(visit PayloadVisitor)
}

// VisitPayloads calls visit with the key of every payload and part that the store must have, in no particular
// order. Its arguments are valid only during the call.
func (m *Machine) VisitPayloads(visit func(key []byte, name func() string)) {
	buffer := PartKey(0, 0)
	visitKeys := func(seq uint64, parts uint32, name func() string) {
		key := binary.BigEndian.AppendUint64(buffer[:0], seq)
		if parts == 0 {
			visit(key, name)
		}
		for number := range parts {
			visit(binary.BigEndian.AppendUint32(key, number), name)
		}
	}
	m.visitCallPayloads(visitKeys)
	for _, k := range m.kinds {
		if owner, ok := k.state.(PayloadOwner); ok {
			owner.VisitPayloads(visitKeys)
		}
	}
}

func (m *Machine) visitCallPayloads(visit PayloadVisitor) {
	var id raftcmd.ID
	var f *function
	request := func() string { return fmt.Sprintf("the request of call %s to %s", id, f.name) }
	response := func() string { return fmt.Sprintf("the result of call %s to %s", id, f.name) }
	for c := range m.backlog.all() {
		id = c.id
		f = m.functionsByNumber[c.functionNumber]
		visit(c.seq, 0, request)
	}
	for _, c := range m.callsOutsideBacklog {
		id = c.id
		f = c.function
		if c.extras != nil && c.extras.responseSeq != 0 {
			visit(c.extras.responseSeq, 0, response)
		}
		if c.isOwned() || c.state == Succeeded || c.state == Cancelled {
			continue
		}
		visit(c.seq, 0, request)
		if c.extras != nil && c.extras.uploadedBody != nil {
			visit(c.extras.uploadedBody.Seq, c.extras.uploadedBody.Parts, request)
		}
	}
	for _, u := range m.uploads {
		visit(u.seq, u.partCount, func() string { return "upload " + u.id.String() })
	}
}

// markLost changes only the store. The item that owns the payload stays until it is deleted as usual.
func (a *applier) markLost(c raftcmd.MarkLost) Result {
	a.ops = append(a.ops, Op{Bucket: BucketPayload, Key: bytes.Clone(c.Key), MarksLost: true})
	return Result{}
}
