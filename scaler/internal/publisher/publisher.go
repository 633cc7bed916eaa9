package publisher

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/table"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Publisher holds the leading scaler's function table. It is empty and ignores changes before Begin and after
// End. It is safe for concurrent use, but only the leader modifies it.
type Publisher struct {
	// OwnNamespace is the namespace that SlimFaas runs in. It is empty if the orchestrator does not isolate
	// namespaces, in which case each record's namespace counts as SlimFaas' own. Set this field and the next
	// before Begin.
	OwnNamespace string
	// NamespacesTrustEachOther is copied into every record, including those of jobs.
	NamespacesTrustEachOther bool
	// Watched lists the watched Kubernetes namespaces, or "*" for all. It is empty on other platforms. Set it
	// before Begin.
	Watched []string

	name string // of this scaler
	api  string // address from which queue nodes pull the table

	mu      sync.Mutex
	leading bool
	epoch   uint64
	seq     uint64
	table   *table.Table
	records map[string]*wire.FunctionRecord // newest by name, deletions included
	deleted map[string]time.Time            // time of deletion, by name
}

// New returns an inactive Publisher for the scaler with the given name and API address.
func New(name, api string) *Publisher { return &Publisher{name: name, api: api} }

// Begin starts an empty table for a new epoch.
func (p *Publisher) Begin(epoch uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.leading, p.epoch, p.seq = true, epoch, 0
	p.table, p.records, p.deleted = table.NewOpaque(), map[string]*wire.FunctionRecord{}, map[string]time.Time{}
	p.table.MarkSynced() // this table is the source of truth
}

// End discards the table at the end of a term.
func (p *Publisher) End() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.leading, p.table, p.records, p.deleted = false, nil, nil, nil
}

// Set stores a record. It returns the record with its version, and whether it differs from the previous one.
func (p *Publisher) Set(record *wire.FunctionRecord) (*wire.FunctionRecord, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.leading {
		return record, false
	}
	record.OwnNamespace = cmp.Or(p.OwnNamespace, record.GetNamespace())
	record.TrustsOtherNamespaces = record.GetTrustsOtherNamespaces() || p.NamespacesTrustEachOther
	record.Workload = p.workloadOf(record)
	old := p.records[record.GetName()]
	if old != nil {
		record.Version = old.GetVersion()
		if proto.Equal(old, record) {
			return old, false
		}
	}
	p.seq++
	record.Version = &wire.Version{Epoch: p.epoch, Seq: p.seq}
	p.records[record.GetName()] = record
	delete(p.deleted, record.GetName())
	p.table.Apply(record)
	return record, true
}

// workloadOf returns name.namespace for the record of a Kubernetes workload, and "" for any other record.
func (p *Publisher) workloadOf(record *wire.FunctionRecord) string {
	name := record.GetName()
	switch {
	case len(p.Watched) == 0, record.GetDeleted(), record.GetKind() == wire.KindWorker,
		strings.HasPrefix(name, job.TablePrefix):
		return ""
	case len(p.Watched) == 1 && p.Watched[0] != "*":
		return name + "." + p.Watched[0]
	default:
		return name
	}
}

// Delete marks a function as deleted and returns the tombstone record, or nil if the function was not in the
// table.
func (p *Publisher) Delete(now time.Time, name string) *wire.FunctionRecord {
	p.mu.Lock()
	old := p.records[name]
	p.mu.Unlock()
	if old == nil || old.GetDeleted() {
		return nil
	}
	tombstone, _ := p.Set(&wire.FunctionRecord{Name: name, Deleted: true})
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.leading {
		p.deleted[name] = now
	}
	return tombstone
}

// Digest returns the table's digest, or nil if this scaler does not lead.
func (p *Publisher) Digest() *wire.TableDigest {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.leading {
		return nil
	}
	digest := p.table.Digest()
	p.setOrigin(digest, p.epoch)
	return digest
}

// setOrigin adds this scaler's identity to a digest, and the epoch, which an empty table would otherwise
// lack.
func (p *Publisher) setOrigin(digest *wire.TableDigest, epoch uint64) {
	if digest.GetVersion().GetEpoch() < epoch {
		digest.Version = &wire.Version{Epoch: epoch}
	}
	digest.Leader, digest.LeaderApi, digest.Sender = p.name, p.api, p.name
	digest.Namespaces = p.Watched
}

// PruneDeletions drops tombstones older than age.
func (p *Publisher) PruneDeletions(now time.Time, age time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.leading {
		return
	}
	for name, at := range p.deleted {
		if now.Sub(at) >= age {
			delete(p.deleted, name)
			delete(p.records, name)
		}
	}
	p.table.Forget(age)
}

// ErrNotLeading is returned by Pages on a scaler that does not lead.
var ErrNotLeading = errors.New("this scaler does not lead")

// Pages returns a consistent snapshot of the records newer than since, in pages. The first page carries the
// digest.
func (p *Publisher) Pages(since *wire.Version) (iter.Seq[*wire.PullResponse], error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.leading {
		return nil, ErrNotLeading
	}
	pages, err := p.table.Pages(since)
	if err != nil {
		return nil, fmt.Errorf("read the table: %w", err)
	}
	epoch := p.epoch
	return func(yield func(*wire.PullResponse) bool) {
		for page := range pages {
			if page.GetDigest() != nil {
				p.setOrigin(page.Digest, epoch)
			}
			if !yield(page) {
				return
			}
		}
	}, nil
}
