package fsm

import (
	"encoding/binary"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// A call's attributes (see raftcmd.Accept) are stored apart from its record, in a bucket that older releases ignore.
// Those releases can therefore restore a backup that has attributes. They compute the same state hash too, because
// attributes are hashed like payloads.

// setAttributes replaces the attributes of c, unless the new ones are empty.
func (a *applier) setAttributes(c *call, attributes string) {
	if attributes == "" {
		return
	}
	a.attributesBySeq[c.seq] = attributes
	record := append(a.allocBytes(len(c.id)+len(attributes)), c.id[:]...)
	a.putRecord(BucketCallAttributes, a.arenaNumberKey(c.seq), append(record, attributes...))
}

func (a *applier) dropAttributes(c *call) {
	if _, ok := a.attributesBySeq[c.seq]; ok {
		delete(a.attributesBySeq, c.seq)
		a.deleteRecord(BucketCallAttributes, numberKey(c.seq))
	}
}

// loadAttributes restores a record of BucketCallAttributes, after the calls. It skips the record of a call that an
// older release has dropped.
func (m *Machine) loadAttributes(op Op) error {
	const idSize = len(raftcmd.ID{})
	if len(op.Key) != 8 || len(op.Value) <= idSize {
		return errMalformedRecord
	}
	if c, ok := m.Call(raftcmd.ID(op.Value)); ok && c.Seq == binary.BigEndian.Uint64(op.Key) {
		m.attributesBySeq[c.Seq] = string(op.Value[idSize:])
	}
	return nil
}
