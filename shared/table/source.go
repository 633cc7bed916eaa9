package table

import (
	"errors"
	"iter"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// ErrNotSynced means that the table has not been read from its source yet, and so cannot serve as a source
// itself.
var ErrNotSynced = errors.New("the function table has not been read yet")

// pageBytes is the size limit of a page. A page with a single record may exceed it.
const pageBytes = 256 << 10

// Digest returns the table's current digest. The caller fills in the fields that identify the sender.
func (t *Table) Digest() *wire.TableDigest {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.state.digest()
}

// Matches reports whether d describes the table's current state or a recent one.
func (t *Table) Matches(d *wire.TableDigest) bool {
	want := stateOf(d)
	t.mu.Lock()
	defer t.mu.Unlock()
	return want == t.state || t.recentStates.contains(want)
}

// Since returns the records newer than version, or all if version is nil, oldest first. It includes
// deletions.
func (t *Table) Since(version *wire.Version) []*wire.FunctionRecord {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.sinceLocked(version)
}

func (t *Table) sinceLocked(version *wire.Version) []*wire.FunctionRecord {
	var records []*wire.FunctionRecord
	for i := range t.shards {
		m := t.shards[i].Load()
		if m == nil {
			continue
		}
		for _, e := range *m {
			if version == nil || compareVersions(e.Record.Version, version) > 0 {
				records = append(records, e.Record)
			}
		}
	}
	slices.SortFunc(records, func(a, b *wire.FunctionRecord) int { return compareVersions(a.Version, b.Version) })
	return records
}

// Pages serves a pull: it returns a consistent snapshot of the records newer than since, in pages of about
// 256 KiB. If since is nil or of another epoch, it returns all records and sets Full. It returns ErrNotSynced
// if the table is not synced. The caller fills in the leader and sender of the first page's digest.
func (t *Table) Pages(since *wire.Version) (iter.Seq[*wire.PullResponse], error) {
	if !t.Synced() {
		return nil, ErrNotSynced
	}
	t.mu.Lock()
	full := since == nil || since.Epoch != t.state.epoch
	if full {
		since = nil
	}
	digest, records := t.state.digest(), t.sinceLocked(since)
	t.mu.Unlock()
	return func(yield func(*wire.PullResponse) bool) {
		page, size := &wire.PullResponse{Digest: digest, Full: full}, 0
		for _, r := range records {
			n := proto.Size(r)
			if size > 0 && size+n > pageBytes {
				if !yield(page) {
					return
				}
				page, size = &wire.PullResponse{}, 0
			}
			page.Records, size = append(page.Records, r), size+n
		}
		yield(page)
	}, nil
}
