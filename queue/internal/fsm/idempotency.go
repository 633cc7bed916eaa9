package fsm

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// keyDigest identifies an idempotency key within a function. A million keys must fit in memory, so their text
// is not kept.
type keyDigest [16]byte

// keyRecord describes the first Accept that used an idempotency key. It has no pointers, so that the garbage
// collector need not scan a million keys.
type keyRecord struct {
	id          raftcmd.ID
	hash        raftcmd.Hash
	expiresAtMs int64          // the key may be reused from this time on
	caller      raftcmd.Caller // zero, like the fields below, if an older release accepted the call
	function    uint32         // the function's number plus 1
	external    bool
	isSecondary bool // another caller used the same key first; see lookupKey
}

// keyExpiry is an element of the heap that orders keys by expiry.
type keyExpiry struct {
	expiresAtMs int64
	digest      keyDigest
}

func (k keyExpiry) expiresBefore(other keyExpiry) bool {
	return k.expiresAtMs < other.expiresAtMs ||
		k.expiresAtMs == other.expiresAtMs && bytes.Compare(k.digest[:], other.digest[:]) < 0
}

// keysExpiredPerInsert is the number of expired keys that are dropped for each new key, so that a full table
// frees space without waiting for a Forget.
const keysExpiredPerInsert = 2

// digestOf returns the digest of a function's idempotency key, combined with any extra inputs.
func digestOf(function, text string, extra ...string) keyDigest {
	// Function names contain no zero byte, so the concatenation is unambiguous.
	b := append(append([]byte(function), 0), text...)
	for _, x := range extra {
		b = append(binary.BigEndian.AppendUint64(b, uint64(len(text))), x...)
	}
	sum := sha256.Sum256(b)
	return keyDigest(sum[:len(keyDigest{})])
}

// lookupKey looks up the idempotency key of an Accept. If the key is in use, it returns the command's result:
// a duplicate or a conflict. Otherwise it returns the digests under which to store the key.
//
// A key is normally stored under its primary digest, of the function and the key text. If another caller's
// request already occupies that digest, the key is stored under two secondary digests. One includes the
// request hash, so that a duplicate is recognized from any sender. The other includes the caller, so that
// this caller cannot reuse the key for a different request.
func (m *Machine) lookupKey(c raftcmd.Accept) (result *Result, digests []keyDigest) {
	primary := digestOf(c.Function, c.Key)
	existing, ok := m.liveKey(primary)
	switch {
	case ok && existing.hash == c.RequestHash:
		return &Result{Repeated: true, ID: existing.id}, nil
	case ok && (existing.caller == c.Caller || existing.caller == raftcmd.Caller{} || c.Caller == raftcmd.Caller{}):
		return keyConflictResult(), nil
	case !ok && m.secondaryKeys == 0:
		return nil, []keyDigest{primary}
	}
	byRequest := digestOf(c.Function, c.Key, string(c.RequestHash[:]))
	if duplicate, ok := m.liveKey(byRequest); ok {
		return &Result{Repeated: true, ID: duplicate.id}, nil
	}
	byCaller := digestOf(c.Function, c.Key, string(c.Caller[:]))
	if _, ok := m.liveKey(byCaller); ok { // a different request, or byRequest would have matched
		return keyConflictResult(), nil
	}
	if !ok {
		return nil, []keyDigest{primary}
	}
	return nil, []keyDigest{byRequest, byCaller}
}

func keyConflictResult() *Result {
	return &Result{Code: Conflict, Detail: "the idempotency key was used for another request"}
}

// liveKey returns the key with the given digest. ok is false if it is missing or has expired.
func (m *Machine) liveKey(digest keyDigest) (k keyRecord, ok bool) {
	k, ok = m.keys[digest]
	return k, ok && k.expiresAtMs > m.nowMs
}

// claimKey claims the idempotency key of an Accept. It returns nil if the call is new and the key has been
// stored. Otherwise it returns the result of the Accept.
func (a *applier) claimKey(c raftcmd.Accept) *Result {
	result, digests := a.lookupKey(c)
	if result != nil {
		return result
	}
	for dropped := 0; a.hasExpiredKey() && (dropped < keysExpiredPerInsert || a.hasAnyKey(digests)); dropped++ {
		a.dropOldestKey() // repeated until no expired key occupies the new digests
	}
	if c.MaxKeys > 0 && uint64(len(a.keys)+len(digests)) > c.MaxKeys {
		return &Result{Code: Full, Detail: "as many idempotency keys are remembered as may be"}
	}
	k := keyRecord{
		id: c.ID, hash: c.RequestHash, expiresAtMs: c.KeyUntilUnixMs, caller: c.Caller, external: c.External,
		isSecondary: len(digests) > 1,
	}
	if c.External || c.Caller != (raftcmd.Caller{}) {
		k.function = a.internFunction(c.Function).number + 1
	}
	for _, digest := range digests {
		a.addKey(digest, k)
		a.putRecord(BucketKey, bytes.Clone(digest[:]), a.encodeKey(k))
	}
	return nil
}

func (m *Machine) hasAnyKey(digests []keyDigest) bool {
	return slices.ContainsFunc(digests, func(digest keyDigest) bool { _, ok := m.keys[digest]; return ok })
}

func (m *Machine) hasExpiredKey() bool {
	return m.keysByExpiry.Len() > 0 && m.keysByExpiry.Top().expiresAtMs <= m.nowMs
}

// addKey stores a key under a digest that is not in use.
func (m *Machine) addKey(digest keyDigest, k keyRecord) {
	m.keys[digest] = k
	m.updateKeyHash(digest, k, false)
	m.keysByExpiry.Push(keyExpiry{k.expiresAtMs, digest})
	if k.isSecondary {
		m.secondaryKeys++
	}
	m.updateUsage(m.functionOf(k), k.external, func(h *Usage) { h.Keys++ })
}

func (a *applier) dropOldestKey() {
	old := a.keysByExpiry.Pop()
	k := a.keys[old.digest]
	a.updateKeyHash(old.digest, k, true)
	delete(a.keys, old.digest)
	if k.isSecondary {
		a.Machine.secondaryKeys--
	}
	a.Machine.updateUsage(a.functionOf(k), k.external, func(h *Usage) { h.Keys-- })
	a.deleteRecord(BucketKey, bytes.Clone(old.digest[:]))
}

// functionOf returns a key's function, or nil if unknown.
func (m *Machine) functionOf(k keyRecord) *function {
	if k.function == 0 {
		return nil
	}
	return m.functionsByNumber[k.function-1]
}

// Flags in the stored form of a keyRecord.
const (
	keyFlagExternal = 1 << iota
	keyFlagSecondary
)

func (m *Machine) encodeKey(k keyRecord) []byte {
	b := make([]byte, 0, 80)
	b = append(b, k.id[:]...)
	b = append(b, k.hash[:]...)
	b = binary.AppendVarint(b, k.expiresAtMs)
	f := m.functionOf(k)
	if f == nil {
		return b // older releases stored no further fields
	}
	var flags byte
	if k.external {
		flags |= keyFlagExternal
	}
	if k.isSecondary {
		flags |= keyFlagSecondary
	}
	b = append(b, flags)
	b = append(b, k.caller[:]...)
	return appendString(b, f.name)
}

func (m *Machine) decodeKey(digest, value []byte) (d keyDigest, k keyRecord, err error) {
	if len(digest) != len(d) || len(value) < len(k.id)+len(k.hash) {
		return d, k, errMalformedRecord
	}
	copy(d[:], digest)
	n := copy(k.id[:], value)
	n += copy(k.hash[:], value[n:])
	r := recordReader{buf: value[n:]}
	k.expiresAtMs = r.readInt()
	if len(r.buf) == 0 {
		return d, k, r.checkEnd()
	}
	flags := r.readByte()
	k.external, k.isSecondary = flags&keyFlagExternal != 0, flags&keyFlagSecondary != 0
	for i := range k.caller {
		k.caller[i] = r.readByte()
	}
	k.function = m.internFunction(r.readString()).number + 1
	return d, k, r.checkEnd()
}
