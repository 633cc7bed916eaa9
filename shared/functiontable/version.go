package functiontable

import (
	"cmp"
	"encoding/binary"
	"hash/fnv"
	"io"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// compareVersions orders versions by epoch, and then by sequence number. nil is the lowest.
func compareVersions(a, b *wire.Version) int {
	return cmp.Or(cmp.Compare(a.GetEpoch(), b.GetEpoch()), cmp.Compare(a.GetSeq(), b.GetSeq()))
}

// recordHash hashes a record's name and version, as defined by wire.TableDigest.
func recordHash(r *wire.FunctionRecord) uint64 {
	h := fnv.New64a()
	_, _ = io.WriteString(h, r.GetName())
	var versionBytes [17]byte // a zero byte that terminates the name, then the epoch and the sequence number
	binary.BigEndian.PutUint64(versionBytes[1:], r.GetVersion().GetEpoch())
	binary.BigEndian.PutUint64(versionBytes[9:], r.GetVersion().GetSeq())
	_, _ = h.Write(versionBytes[:])
	return h.Sum64()
}

func (s fingerprint) version() *wire.Version { return &wire.Version{Epoch: s.epoch, Seq: s.seq} }

func (s fingerprint) digest() *wire.TableDigest {
	return &wire.TableDigest{Version: s.version(), Count: s.recordCount, Hash: s.hash}
}

func fingerprintOf(d *wire.TableDigest) fingerprint {
	return fingerprint{
		epoch:       d.GetVersion().GetEpoch(),
		seq:         d.GetVersion().GetSeq(),
		recordCount: d.GetCount(),
		hash:        d.GetHash(),
	}
}

// fingerprintHistory is a ring buffer of the most recent fingerprints (version, record count and hash) of a
// function table.
//
// A digest, which is the fingerprint that another program sends of its table, is slightly out of date when it
// arrives. It is therefore compared with recent fingerprints too, so that records applied in the meantime do
// not look like a mismatch.
type fingerprintHistory struct {
	fingerprints [512]fingerprint
	addedCount   int
}

func (h *fingerprintHistory) add(s fingerprint) {
	h.fingerprints[h.addedCount%len(h.fingerprints)] = s
	h.addedCount++
}

func (h *fingerprintHistory) contains(s fingerprint) bool {
	for i := range min(h.addedCount, len(h.fingerprints)) {
		if h.fingerprints[i] == s {
			return true
		}
	}
	return false
}
