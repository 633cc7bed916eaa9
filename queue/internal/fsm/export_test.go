package fsm

import (
	"bytes"
	"cmp"
	"iter"
	"maps"
	"slices"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// forEachRecord yields the whole state except payloads as store operations, in the order that Load expects.
func (m *Machine) forEachRecord(yield func(Op) error) error {
	ops := []Op{}
	add := func(b Bucket, key, value []byte) { ops = append(ops, Op{Bucket: b, Key: key, Value: value}) }
	if m.installationID != "" {
		add(BucketMeta, metaKeyInstallation, []byte(m.installationID))
	}
	if m.usesOrderingKeys {
		add(BucketMeta, []byte(MetaKeyOrdering), []byte{1})
	}
	add(BucketMeta, metaKeyMachineMetadata, m.encodeMetadata())
	// The backlog stores waiting calls in a compact form, which expandCall converts to the full one.
	calls := make([]*call, 0, len(m.callsOutsideBacklog)+m.backlog.callCount)
	for _, c := range m.callsOutsideBacklog {
		calls = append(calls, c)
	}
	for compact, orderingKey := range m.backlog.all() {
		calls = append(calls, m.expandCall(*compact, orderingKey))
	}
	slices.SortFunc(calls, func(a, b *call) int { return cmp.Compare(a.seq, b.seq) })
	for _, c := range calls {
		add(BucketCall, numberKey(c.seq), encodeCall(c))
	}
	for _, name := range sortedKeys(m.functions) {
		if counters := m.functions[name].counters; counters != (Counters{}) {
			add(BucketFunction, []byte(name), encodeCounters(counters))
		}
	}
	for _, id := range sortedKeys(m.sessions) {
		add(BucketSession, numberKey(id), encodeSession(m.sessions[id]))
	}
	for _, name := range sortedKeys(m.locks) {
		add(BucketLock, []byte(name), encodeLock(m.locks[name]))
	}
	for _, name := range sortedKeys(m.lastActivityMs) {
		add(BucketActivity, []byte(name), encodeTime(m.lastActivityMs[name]))
	}
	for _, name := range sortedKeys(m.overrides) {
		add(BucketOverride, []byte(name), encodeOverride(m.overrides[name]))
	}
	for _, digest := range sortedDigests(m.idempotencyKeys) {
		add(BucketIdempotencyKey, digest[:], m.encodeKey(m.idempotencyKeys[digest]))
	}
	for _, id := range slices.SortedFunc(maps.Keys(m.uploads), func(a, b raftcmd.ID) int {
		return bytes.Compare(a[:], b[:])
	}) {
		add(BucketUpload, m.uploads[id].storeKey(), encodeUpload(m.uploads[id]))
	}
	for _, c := range calls {
		if attributes, ok := m.attributesBySeq[c.seq]; ok {
			add(BucketCallAttributes, numberKey(c.seq), slices.Concat(c.id[:], []byte(attributes)))
		}
	}
	for _, o := range ops {
		if err := yield(o); err != nil {
			return err
		}
	}
	return nil
}

// DeadLetters yields all dead letters, sorted by function name and then in the order in which they finished.
func (m *Machine) DeadLetters() iter.Seq[Call] {
	return func(yield func(Call) bool) {
		for _, name := range sortedKeys(m.functions) {
			for c := range m.callsOf(&m.functions[name].deadLetters) {
				if !yield(c) {
					return
				}
			}
		}
	}
}

// Finished yields the succeeded and cancelled calls that have not been garbage-collected. First come those
// without a stored response, in the order in which they finished. Those whose response is retained for the
// caller to fetch follow in no particular order.
func (m *Machine) Finished() iter.Seq[Call] {
	return func(yield func(Call) bool) {
		for c := range m.callsOf(&m.finishedCalls) {
			if !yield(c) {
				return
			}
		}
		for _, c := range m.callsByResponseExpiry.Items() {
			if !yield(m.toCall(c)) {
				return
			}
		}
	}
}

func sortedDigests(keys map[keyDigest]keyRecord) []keyDigest {
	digests := make([]keyDigest, 0, len(keys))
	for digest := range keys {
		digests = append(digests, digest)
	}
	slices.SortFunc(digests, func(a, b keyDigest) int { return bytes.Compare(a[:], b[:]) })
	return digests
}

// callsOf yields a copy of each call of a list, from first to last.
func (m *Machine) callsOf(l *callList) iter.Seq[Call] {
	return func(yield func(Call) bool) {
		for c := l.first; c != nil; c = c.next {
			if !yield(m.toCall(c)) {
				return
			}
		}
	}
}
