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
	if m.installation != "" {
		add(BucketMeta, metaKeyInstallation, []byte(m.installation))
	}
	add(BucketMeta, metaKeyState, m.encodeState())
	calls := make([]*call, 0, len(m.calls)+m.backlog.size)
	for _, c := range m.calls {
		calls = append(calls, c)
	}
	for p := range m.backlog.all() {
		calls = append(calls, m.expandCall(*p))
	}
	slices.SortFunc(calls, func(a, b *call) int { return cmp.Compare(a.seq, b.seq) })
	for _, c := range calls {
		add(BucketCall, numberKey(c.seq), encodeCall(c))
	}
	for _, name := range sortedKeys(m.functions) {
		if n := m.functions[name].counters; n != (Counters{}) {
			add(BucketFunction, []byte(name), encodeCounters(n))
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
	for _, digest := range sortedDigests(m.keys) {
		add(BucketKey, digest[:], m.encodeKey(m.keys[digest]))
	}
	for _, id := range slices.SortedFunc(maps.Keys(m.uploads), func(a, b raftcmd.ID) int {
		return bytes.Compare(a[:], b[:])
	}) {
		add(BucketUpload, m.uploads[id].storeKey(), encodeUpload(m.uploads[id]))
	}
	for _, o := range ops {
		if err := yield(o); err != nil {
			return err
		}
	}
	return nil
}

// DeadLetters yields all dead letters, sorted by function name and then by finish order.
func (m *Machine) DeadLetters() iter.Seq[Call] {
	return func(yield func(Call) bool) {
		for _, name := range sortedKeys(m.functions) {
			for c := range m.functions[name].deadLetters.all() {
				if !yield(c) {
					return
				}
			}
		}
	}
}

// Finished yields the succeeded and cancelled calls in the history, in finish order, followed by those with a
// retained response.
func (m *Machine) Finished() iter.Seq[Call] {
	return func(yield func(Call) bool) {
		for c := range m.finished.all() {
			if !yield(c) {
				return
			}
		}
		for _, c := range m.withResponse.Items() {
			if !yield(c.toCall()) {
				return
			}
		}
	}
}

func sortedDigests(keys map[keyDigest]keyRecord) []keyDigest {
	all := make([]keyDigest, 0, len(keys))
	for digest := range keys {
		all = append(all, digest)
	}
	slices.SortFunc(all, func(a, b keyDigest) int { return bytes.Compare(a[:], b[:]) })
	return all
}
