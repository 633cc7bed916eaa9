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

	"github.com/slimfaas/slimfaas/shared/functiontable"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Publisher holds the leading scaler's function table. It is empty and ignores changes before BeginTerm and
// after EndTerm. It is safe for concurrent use, but only the leader modifies it.
type Publisher struct {
	// OwnNamespace is the namespace that SlimFaas runs in. It is empty if the orchestrator does not isolate
	// namespaces, in which case each record's namespace counts as SlimFaas' own. Set the exported fields
	// before BeginTerm.
	OwnNamespace string
	// NamespacesTrustEachOther is copied into every record, including those of jobs.
	NamespacesTrustEachOther bool
	// WatchedNamespaces lists the watched Kubernetes namespaces, or "*" for all. It is empty on other
	// platforms.
	WatchedNamespaces []string
	// DefaultNamespace is the one that unassigned callers' short names mean. It may be empty.
	DefaultNamespace string

	scalerName string
	apiAddress string // address from which queue nodes pull the table

	mu        sync.Mutex
	leading   bool
	epoch     uint64
	seq       uint64
	table     *functiontable.Table
	records   map[string]*wire.FunctionRecord // newest by name, deletions included
	deletedAt map[string]time.Time            // time of deletion, by name
}

// New returns an inactive Publisher for the scaler with the given name and API address.
func New(scalerName, apiAddress string) *Publisher {
	return &Publisher{scalerName: scalerName, apiAddress: apiAddress}
}

// BeginTerm starts an empty table when this scaler becomes the leader. epoch is the number of that term of
// leadership.
func (p *Publisher) BeginTerm(epoch uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.leading = true
	p.epoch = epoch
	p.seq = 0
	// The scaler only serves the records, so the table need not decode their specifications.
	p.table = functiontable.NewWithoutSpecs()
	p.records, p.deletedAt = map[string]*wire.FunctionRecord{}, map[string]time.Time{}
}

// MarkComplete lets other programs pull the term's table. They drop every function that a pull does not list.
func (p *Publisher) MarkComplete() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.leading {
		p.table.MarkSynced()
	}
}

// EndTerm discards the table at the end of a term.
func (p *Publisher) EndTerm() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.leading = false
	p.table = nil
	p.records = nil
	p.deletedAt = nil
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
	record.Workload = p.qualifiedWorkloadName(record)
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
	delete(p.deletedAt, record.GetName())
	p.table.Apply(record)
	return record, true
}

// qualifiedWorkloadName returns name.namespace for the record of a Kubernetes workload, and "" for any other record.
func (p *Publisher) qualifiedWorkloadName(record *wire.FunctionRecord) string {
	name := record.GetName()
	switch {
	case len(p.WatchedNamespaces) == 0, record.GetDeleted(), record.GetKind() == wire.KindWorker,
		strings.HasPrefix(name, job.FunctionKeyPrefix):
		return ""
	case len(p.WatchedNamespaces) == 1 && p.WatchedNamespaces[0] != "*":
		return name + "." + p.WatchedNamespaces[0]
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
		p.deletedAt[name] = now
	}
	return tombstone
}

// Digest returns a summary of the function table, with which receivers check that their copy is current. It
// returns nil if this scaler does not lead.
func (p *Publisher) Digest() *wire.TableDigest {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.leading {
		return nil
	}
	digest := p.table.Digest()
	p.setLeaderInfo(digest, p.epoch)
	return digest
}

// IsStartingOrHeldBack reports whether it is normal that a function is not ready. It is false on a standby scaler.
func (p *Publisher) IsStartingOrHeldBack(function string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.leading && p.table.IsStartingOrHeldBack(function)
}

// setLeaderInfo adds this scaler's identity to a digest, and the epoch, which an empty table would otherwise
// lack.
func (p *Publisher) setLeaderInfo(digest *wire.TableDigest, epoch uint64) {
	if digest.GetVersion().GetEpoch() < epoch {
		digest.Version = &wire.Version{Epoch: epoch}
	}
	digest.Leader = p.scalerName
	digest.LeaderApi = p.apiAddress
	digest.Sender = p.scalerName
	digest.Namespaces = p.WatchedNamespaces
}

// PruneDeletions drops tombstones older than maxAge.
func (p *Publisher) PruneDeletions(now time.Time, maxAge time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.leading {
		return
	}
	for name, deletedAt := range p.deletedAt {
		if now.Sub(deletedAt) >= maxAge {
			delete(p.deletedAt, name)
			delete(p.records, name)
		}
	}
	p.table.PurgeDeletions(maxAge)
}

// ErrNotLeading is returned by Pages on a scaler that does not lead.
var ErrNotLeading = errors.New("this scaler is not the leader")

// Pages returns a consistent snapshot of the records newer than afterVersion, in pages. The first page
// carries the digest. It fails until MarkComplete is called.
func (p *Publisher) Pages(afterVersion *wire.Version) (iter.Seq[*wire.PullResponse], error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.leading {
		return nil, ErrNotLeading
	}
	pages, err := p.table.Pages(afterVersion)
	if err != nil {
		return nil, fmt.Errorf("read the table: %w", err)
	}
	epoch := p.epoch
	return func(yield func(*wire.PullResponse) bool) {
		for page := range pages {
			if page.GetDigest() != nil {
				p.setLeaderInfo(page.Digest, epoch)
			}
			if !yield(page) {
				return
			}
		}
	}, nil
}
