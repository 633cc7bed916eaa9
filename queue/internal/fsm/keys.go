package fsm

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// keyDigest identifies an idempotency key within a function. A million must fit in memory, so the
// texts are not kept.
type keyDigest [16]byte

// key remembers the first accept that used an idempotency key. The struct has no pointers, so the
// garbage collector need not scan a million keys.
type key struct {
	id       raftcmd.ID
	hash     raftcmd.Hash
	until    int64          // UTC milliseconds; the key is free from then on
	caller   raftcmd.Caller // zero, like the fields below, if an earlier release accepted the call
	function uint32         // the function's number plus 1
	outside  bool
	rival    bool // another caller used the text first: see keyed
}

// agingKey is a key in the order in which keys are forgotten.
type agingKey struct {
	until  int64
	digest keyDigest
}

func (k agingKey) before(other agingKey) bool {
	return k.until < other.until || k.until == other.until && bytes.Compare(k.digest[:], other.digest[:]) < 0
}

// tidyKeys is how many old keys are dropped for each new key, so a full table makes room without
// waiting for a Forget.
const tidyKeys = 2

// digestOf returns the digest of a function's key. of holds further inputs to the digest.
func digestOf(function, text string, of ...string) keyDigest {
	// No function's name has a zero byte, so no two pairs read the same.
	b := append(append([]byte(function), 0), text...)
	for _, x := range of {
		b = append(binary.BigEndian.AppendUint64(b, uint64(len(text))), x...)
	}
	sum := sha256.Sum256(b)
	return keyDigest(sum[:len(keyDigest{})])
}

// keyed looks up an accept's key. A known key gives a result. For a new call the result is nil, and
// places says where to remember the key.
//
// A key has one place, found by function and text. If another caller's request occupies this place,
// the second caller gets two other places. The first is found by the request, so a repeat is
// recognised from any sender. The second is found by the caller, who must not use the text for yet
// another request.
func (m *Machine) keyed(c raftcmd.Accept) (known *Result, places []keyDigest) {
	first := digestOf(c.Function, c.Key)
	taken, ok := m.liveKey(first)
	switch {
	case ok && taken.hash == c.RequestHash:
		return &Result{Repeated: true, ID: taken.id}, nil
	case ok && (taken.caller == c.Caller || taken.caller == raftcmd.Caller{} || c.Caller == raftcmd.Caller{}):
		return usedForAnother(), nil
	case !ok && m.rivals == 0:
		return nil, []keyDigest{first}
	}
	byRequest := digestOf(c.Function, c.Key, string(c.RequestHash[:]))
	if rival, ok := m.liveKey(byRequest); ok {
		return &Result{Repeated: true, ID: rival.id}, nil
	}
	byCaller := digestOf(c.Function, c.Key, string(c.Caller[:]))
	if _, ok := m.liveKey(byCaller); ok { // a different request, or byRequest would have matched
		return usedForAnother(), nil
	}
	if !ok {
		return nil, []keyDigest{first}
	}
	return nil, []keyDigest{byRequest, byCaller}
}

func usedForAnother() *Result {
	return &Result{Code: Conflict, Detail: "the idempotency key was used for another request"}
}

func (m *Machine) liveKey(digest keyDigest) (k key, ok bool) {
	k, ok = m.keys[digest]
	return k, ok && k.until > m.now
}

// useKey claims an accept's key. A non-nil result is the outcome of the accept. nil means the call
// is new, and the key is now remembered.
func (a *application) useKey(c raftcmd.Accept) *Result {
	known, places := a.keyed(c)
	if known != nil {
		return known
	}
	for tidied := 0; a.keyIsOld() && (tidied < tidyKeys || a.anyKey(places)); tidied++ {
		a.dropOldestKey() // continues until expired keys at these places are gone
	}
	if c.MaxKeys > 0 && uint64(len(a.keys)+len(places)) > c.MaxKeys {
		return &Result{Code: Full, Detail: "as many idempotency keys are remembered as may be"}
	}
	k := key{id: c.ID, hash: c.RequestHash, until: c.KeyUntilUnixMs, caller: c.Caller, outside: c.Outside, rival: len(places) > 1}
	if c.Outside || c.Caller != (raftcmd.Caller{}) {
		k.function = a.intern(c.Function).number + 1
	}
	for _, digest := range places {
		a.addKey(digest, k)
		a.put(BucketKey, bytes.Clone(digest[:]), a.encodeKey(k))
	}
	return nil
}

func (m *Machine) anyKey(at []keyDigest) bool {
	return slices.ContainsFunc(at, func(digest keyDigest) bool { _, ok := m.keys[digest]; return ok })
}

func (m *Machine) keyIsOld() bool { return m.keysByAge.Len() > 0 && m.keysByAge.Top().until <= m.now }

// addKey stores a key at a free place.
func (m *Machine) addKey(digest keyDigest, k key) {
	m.keys[digest] = k
	m.accountKey(digest, k, false)
	m.keysByAge.Push(agingKey{k.until, digest})
	if k.rival {
		m.rivals++
	}
	m.hold(m.functionOf(k), k.outside, func(h *Holding) { h.Keys++ })
}

func (a *application) dropOldestKey() {
	old := a.keysByAge.Pop()
	k := a.keys[old.digest]
	a.accountKey(old.digest, k, true)
	delete(a.keys, old.digest)
	if k.rival {
		a.Machine.rivals--
	}
	a.Machine.hold(a.functionOf(k), k.outside, func(h *Holding) { h.Keys-- })
	a.remove(BucketKey, bytes.Clone(old.digest[:]))
}

// functionOf returns a key's function, or nil if unknown.
func (m *Machine) functionOf(k key) *function {
	if k.function == 0 {
		return nil
	}
	return m.numbered[k.function-1]
}

// Flags of a key's record.
const (
	keyOutside = 1 << iota
	keyRival
)

func (m *Machine) encodeKey(k key) []byte {
	b := make([]byte, 0, 80)
	b = append(b, k.id[:]...)
	b = append(b, k.hash[:]...)
	b = binary.AppendVarint(b, k.until)
	f := m.functionOf(k)
	if f == nil {
		return b // the format of releases without the further fields
	}
	var flags byte
	if k.outside {
		flags |= keyOutside
	}
	if k.rival {
		flags |= keyRival
	}
	b = append(b, flags)
	b = append(b, k.caller[:]...)
	return appendText(b, f.name)
}

func (m *Machine) decodeKey(digest, value []byte) (d keyDigest, k key, err error) {
	if len(digest) != len(d) || len(value) < len(k.id)+len(k.hash) {
		return d, k, errRecord
	}
	copy(d[:], digest)
	n := copy(k.id[:], value)
	n += copy(k.hash[:], value[n:])
	r := record{b: value[n:]}
	k.until = r.int()
	if len(r.b) == 0 {
		return d, k, r.end()
	}
	flags := r.byte()
	k.outside, k.rival = flags&keyOutside != 0, flags&keyRival != 0
	for i := range k.caller {
		k.caller[i] = r.byte()
	}
	k.function = m.intern(r.text()).number + 1
	return d, k, r.end()
}
