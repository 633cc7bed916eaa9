package functiontable

import (
	"errors"
	"iter"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// ErrNotSynced means that this copy of the function table has not been filled yet, so other programs cannot
// pull records from it.
var ErrNotSynced = errors.New("the function table is not loaded yet")

// maxPageBytes is the size limit of a page. A page with a single record may exceed it.
const maxPageBytes = 256 << 10

// Digest returns a summary of the table (its highest version, record count and hash), with which two copies
// can be compared. The caller fills in the fields that identify the sender.
func (t *Table) Digest() *wire.TableDigest {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.currentFingerprint.digest()
}

// Matches reports whether d describes the table's current state or a recent one. Recent states count because
// the table may have changed while the digest was in transit.
func (t *Table) Matches(d *wire.TableDigest) bool {
	wanted := fingerprintOf(d)
	t.mu.Lock()
	defer t.mu.Unlock()
	return wanted == t.currentFingerprint || t.recentFingerprints.contains(wanted)
}

// recordsSinceLocked returns the records newer than version, or all if version is nil, oldest first. It includes
// deletions.
func (t *Table) recordsSinceLocked(version *wire.Version) []*wire.FunctionRecord {
	var records []*wire.FunctionRecord
	for i := range t.shards {
		shard := t.shards[i].Load()
		if shard == nil {
			continue
		}
		for _, e := range *shard {
			if version == nil || compareVersions(e.Record.Version, version) > 0 {
				records = append(records, e.Record)
			}
		}
	}
	slices.SortFunc(records, func(a, b *wire.FunctionRecord) int { return compareVersions(a.Version, b.Version) })
	return records
}

// Pages serves another program's pull request: it returns a consistent snapshot of the records newer than
// since, in pages of about 256 KiB. If since is nil or belongs to another epoch (the term of another leading
// scaler), it returns all records and sets Full. It returns ErrNotSynced if the table is not synced. The
// caller fills in the leader and sender of the first page's digest.
func (t *Table) Pages(since *wire.Version) (iter.Seq[*wire.PullResponse], error) {
	if !t.Synced() {
		return nil, ErrNotSynced
	}
	t.mu.Lock()
	isFullPull := since == nil || since.Epoch != t.currentFingerprint.epoch
	if isFullPull {
		since = nil
	}
	digest, records := t.currentFingerprint.digest(), t.recordsSinceLocked(since)
	t.mu.Unlock()
	return func(yield func(*wire.PullResponse) bool) {
		page, pageBytes := &wire.PullResponse{Digest: digest, Full: isFullPull}, 0
		for _, r := range records {
			recordBytes := proto.Size(r)
			if pageBytes > 0 && pageBytes+recordBytes > maxPageBytes {
				if !yield(page) {
					return
				}
				page = &wire.PullResponse{}
				pageBytes = 0
			}
			page.Records, pageBytes = append(page.Records, r), pageBytes+recordBytes
		}
		yield(page)
	}, nil
}
