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
	// Watched lists the watched Kubernetes namespaces, or "*" for all. It is empty on other platforms. Set it before Begin.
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
func (c *Publisher) Begin(epoch uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leading, c.epoch, c.seq = true, epoch, 0
	c.table, c.records, c.deleted = table.NewOpaque(), map[string]*wire.FunctionRecord{}, map[string]time.Time{}
	c.table.MarkSynced() // this table is the source of truth
}

// End discards the table at the end of a term.
func (c *Publisher) End() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leading, c.table, c.records, c.deleted = false, nil, nil, nil
}

// Set stores a record. It returns the record with its version, and whether it differs from the previous one.
func (c *Publisher) Set(record *wire.FunctionRecord) (*wire.FunctionRecord, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.leading {
		return record, false
	}
	record.OwnNamespace = cmp.Or(c.OwnNamespace, record.GetNamespace())
	record.TrustsOtherNamespaces = record.GetTrustsOtherNamespaces() || c.NamespacesTrustEachOther
	record.Workload = c.workloadOf(record)
	old := c.records[record.GetName()]
	if old != nil {
		record.Version = old.GetVersion()
		if proto.Equal(old, record) {
			return old, false
		}
	}
	c.seq++
	record.Version = &wire.Version{Epoch: c.epoch, Seq: c.seq}
	c.records[record.GetName()] = record
	delete(c.deleted, record.GetName())
	c.table.Apply(record)
	return record, true
}

// workloadOf returns name.namespace for the record of a Kubernetes workload, and "" for any other record.
func (c *Publisher) workloadOf(record *wire.FunctionRecord) string {
	name := record.GetName()
	switch {
	case len(c.Watched) == 0, record.GetDeleted(), record.GetKind() == wire.KindWorker, strings.HasPrefix(name, job.TablePrefix):
		return ""
	case len(c.Watched) == 1 && c.Watched[0] != "*":
		return name + "." + c.Watched[0]
	default:
		return name
	}
}

// Delete marks a function as deleted and returns the tombstone record, or nil if the function was not in the
// table.
func (c *Publisher) Delete(now time.Time, name string) *wire.FunctionRecord {
	c.mu.Lock()
	old := c.records[name]
	c.mu.Unlock()
	if old == nil || old.GetDeleted() {
		return nil
	}
	tombstone, _ := c.Set(&wire.FunctionRecord{Name: name, Deleted: true})
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.leading {
		c.deleted[name] = now
	}
	return tombstone
}

// Digest returns the table's digest, or nil if this scaler does not lead.
func (c *Publisher) Digest() *wire.TableDigest {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.leading {
		return nil
	}
	digest := c.table.Digest()
	c.setOrigin(digest, c.epoch)
	return digest
}

// setOrigin adds this scaler's identity to a digest, and the epoch, which an empty table would otherwise
// lack.
func (c *Publisher) setOrigin(digest *wire.TableDigest, epoch uint64) {
	if digest.GetVersion().GetEpoch() < epoch {
		digest.Version = &wire.Version{Epoch: epoch}
	}
	digest.Leader, digest.LeaderApi, digest.Sender = c.name, c.api, c.name
	digest.Namespaces = c.Watched
}

// PruneDeletions drops tombstones older than age.
func (c *Publisher) PruneDeletions(now time.Time, age time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.leading {
		return
	}
	for name, at := range c.deleted {
		if now.Sub(at) >= age {
			delete(c.deleted, name)
			delete(c.records, name)
		}
	}
	c.table.Forget(age)
}

// ErrNotLeading is returned by Pages on a scaler that does not lead.
var ErrNotLeading = errors.New("this scaler does not lead")

// Pages returns a consistent snapshot of the records newer than since, in pages. The first page carries the
// digest.
func (c *Publisher) Pages(since *wire.Version) (iter.Seq[*wire.PullResponse], error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.leading {
		return nil, ErrNotLeading
	}
	pages, err := c.table.Pages(since)
	if err != nil {
		return nil, fmt.Errorf("read the table: %w", err)
	}
	epoch := c.epoch
	return func(yield func(*wire.PullResponse) bool) {
		for page := range pages {
			if page.GetDigest() != nil {
				c.setOrigin(page.Digest, epoch)
			}
			if !yield(page) {
				return
			}
		}
	}, nil
}
