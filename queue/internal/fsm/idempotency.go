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

// keyRecord describes the first Accept (the command that enqueues a call) that used an idempotency key. It
// has no pointers, so that Go's garbage collector need not scan a million keys.
type keyRecord struct {
	callID                raftcmd.ID
	requestHash           raftcmd.Hash
	expiresAtMs           int64          // the key may be reused from this time on
	caller                raftcmd.Caller // who used the key; zero if unknown, as in older releases' records
	functionNumberPlusOne uint32         // 1 + index into Machine.functionsByNumber; 0 if the function is not recorded
	// isExternal marks a key from an external caller without an API key. Such callers share one quota.
	isExternal  bool
	isSecondary bool // another caller used the same key first; see lookupKey
}

// keyExpiry is an element of the heap that orders keys by expiry.
type keyExpiry struct {
	expiresAtMs int64
	digest      keyDigest
}

func (k keyExpiry) expiresBefore(other keyExpiry) bool {
	return k.expiresAtMs < other.expiresAtMs ||
		(k.expiresAtMs == other.expiresAtMs && bytes.Compare(k.digest[:], other.digest[:]) < 0)
}

// expiredKeysDroppedPerInsert is the number of expired keys that are dropped for each new key, so that a
// state machine at its key limit frees space without waiting for the next CollectGarbage command.
const expiredKeysDroppedPerInsert = 2

// digestOf returns the digest of a function's idempotency key, combined with any extra inputs.
func digestOf(function, key string, extraInputs ...string) keyDigest {
	// Function names contain no zero byte, so the concatenation is unambiguous.
	b := append(append([]byte(function), 0), key...)
	for _, input := range extraInputs {
		// The length of the key, not of the input, marks where the key ends. Digests are stored, so this must
		// not change.
		b = append(binary.BigEndian.AppendUint64(b, uint64(len(key))), input...)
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
func (m *Machine) lookupKey(cmd raftcmd.Accept) (result *Result, digests []keyDigest) {
	primaryDigest := digestOf(cmd.Function, cmd.Key)
	existing, ok := m.unexpiredKey(primaryDigest)
	switch {
	case ok && existing.requestHash == cmd.RequestHash:
		return &Result{IsDuplicate: true, ID: existing.callID}, nil
	case ok && (existing.caller == cmd.Caller || existing.caller == raftcmd.Caller{} || cmd.Caller == raftcmd.Caller{}):
		return keyConflictResult(), nil
	case !ok && m.secondaryKeyCount == 0:
		return nil, []keyDigest{primaryDigest}
	}
	requestDigest := digestOf(cmd.Function, cmd.Key, string(cmd.RequestHash[:]))
	if duplicate, ok := m.unexpiredKey(requestDigest); ok {
		return &Result{IsDuplicate: true, ID: duplicate.callID}, nil
	}
	callerDigest := digestOf(cmd.Function, cmd.Key, string(cmd.Caller[:]))
	if _, ok := m.unexpiredKey(callerDigest); ok { // a different request, or requestDigest would have matched
		return keyConflictResult(), nil
	}
	if !ok {
		return nil, []keyDigest{primaryDigest}
	}
	return nil, []keyDigest{requestDigest, callerDigest}
}

// RepeatsRequest reports whether the idempotency key of cmd is stored with the same request hash.
func (m *Machine) RepeatsRequest(cmd raftcmd.Accept) bool {
	result, _ := m.lookupKey(cmd)
	return result != nil && result.IsDuplicate
}

func keyConflictResult() *Result {
	return &Result{Code: Conflict, Detail: "the idempotency key was used for another request"}
}

// unexpiredKey returns the key with the given digest. ok is false if it is missing or has expired.
func (m *Machine) unexpiredKey(digest keyDigest) (k keyRecord, ok bool) {
	k, ok = m.idempotencyKeys[digest]
	return k, ok && k.expiresAtMs > m.nowMs
}

// claimKey stores the idempotency key of an Accept and returns nil if the call is new. Otherwise, or if the
// key limit is reached, it returns the result of the Accept. The receiver is the Machine plus the output of
// the log entry being applied, such as the records to write to disk.
func (a *applier) claimKey(cmd raftcmd.Accept) *Result {
	result, digests := a.lookupKey(cmd)
	if result != nil {
		return result
	}
	a.dropExpiredKeysFor(digests)
	if cmd.MaxKeys > 0 && uint64(a.IdempotencyKeyCount()+len(digests)) > cmd.MaxKeys {
		return &Result{Code: Full, Detail: "as many idempotency keys are remembered as may be"}
	}
	k := keyRecord{
		callID:      cmd.ID,
		requestHash: cmd.RequestHash,
		expiresAtMs: cmd.KeyExpiresUnixMs,
		caller:      cmd.Caller,
		isExternal:  cmd.External,
		isSecondary: len(digests) > 1,
	}
	if cmd.External || cmd.Caller != (raftcmd.Caller{}) {
		k.functionNumberPlusOne = a.internFunction(cmd.Function).number + 1
	}
	for _, digest := range digests {
		a.addKey(digest, k)
		a.putRecord(BucketIdempotencyKey, bytes.Clone(digest[:]), a.encodeKey(k))
	}
	return nil
}

// dropExpiredKeysFor prepares to store a key under digests that no unexpired key has.
func (a *applier) dropExpiredKeysFor(digests []keyDigest) {
	for droppedCount := 0; a.hasExpiredKey() &&
		(droppedCount < expiredKeysDroppedPerInsert || a.hasAnyKey(digests)); droppedCount++ {
		a.dropEarliestExpiringKey() // repeated until no expired key occupies the new digests
	}
}

// hasAnyKey reports whether a key, expired or not, is stored under one of the digests.
func (m *Machine) hasAnyKey(digests []keyDigest) bool {
	return slices.ContainsFunc(digests, func(digest keyDigest) bool { _, ok := m.idempotencyKeys[digest]; return ok })
}

func (m *Machine) hasExpiredKey() bool {
	return m.keysByExpiry.Len() > 0 && m.keysByExpiry.Top().expiresAtMs <= m.nowMs
}

// addKey stores a key under a digest that is not in use.
func (m *Machine) addKey(digest keyDigest, k keyRecord) {
	m.idempotencyKeys[digest] = k
	// Add the key to the hash of the machine's state; false means that the key is not being removed.
	m.updateKeyHash(digest, k, false)
	m.keysByExpiry.Push(keyExpiry{k.expiresAtMs, digest})
	if k.isSecondary {
		m.secondaryKeyCount++
	}
	if k.belongsToKind() {
		m.kindKeys.add(k, 1)
		return
	}
	m.updateUsage(m.functionOf(k), k.isExternal, func(u *Usage) { u.Keys++ })
}

func (a *applier) dropEarliestExpiringKey() {
	oldest := a.keysByExpiry.Pop()
	k := a.idempotencyKeys[oldest.digest]
	// Remove the key from the hash of the machine's state.
	a.updateKeyHash(oldest.digest, k, true)
	delete(a.idempotencyKeys, oldest.digest)
	if k.isSecondary {
		a.Machine.secondaryKeyCount--
	}
	if k.belongsToKind() {
		a.Machine.kindKeys.add(k, -1)
	} else {
		a.Machine.updateUsage(a.functionOf(k), k.isExternal, func(u *Usage) { u.Keys-- })
	}
	a.deleteRecord(BucketIdempotencyKey, bytes.Clone(oldest.digest[:]))
}

// functionOf returns a key's function, or nil if unknown.
func (m *Machine) functionOf(k keyRecord) *function {
	if k.functionNumberPlusOne == 0 {
		return nil
	}
	return m.functionsByNumber[k.functionNumberPlusOne-1]
}

// Flags in the stored form of a keyRecord.
const (
	keyFlagExternal = 1 << iota
	keyFlagSecondary
)

func (m *Machine) encodeKey(k keyRecord) []byte {
	b := make([]byte, 0, 80)
	b = append(b, k.callID[:]...)
	b = append(b, k.requestHash[:]...)
	b = binary.AppendVarint(b, k.expiresAtMs)
	f := m.functionOf(k)
	if f == nil {
		return b // the short form of older releases, which ends here and names no function
	}
	var flags byte
	if k.isExternal {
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
	if len(digest) != len(d) || len(value) < len(k.callID)+len(k.requestHash) {
		return d, k, errMalformedRecord
	}
	copy(d[:], digest)
	n := copy(k.callID[:], value)
	n += copy(k.requestHash[:], value[n:])
	r := recordReader{buf: value[n:]}
	k.expiresAtMs = r.readInt()
	if len(r.buf) == 0 {
		return d, k, r.checkEnd()
	}
	flags := r.readByte()
	k.isExternal = flags&keyFlagExternal != 0
	k.isSecondary = flags&keyFlagSecondary != 0
	for i := range k.caller {
		k.caller[i] = r.readByte()
	}
	k.functionNumberPlusOne = m.internFunction(r.readString()).number + 1
	return d, k, r.checkEnd()
}
