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

// Publisher is the table of the leading scaler. Before the first Begin, and after End, it states nothing. Its methods may be
// called from many goroutines; only the leader changes it.
type Publisher struct {
	// OwnNamespace is that of SlimFaas. Empty: the orchestrator does not keep namespaces apart, so each is SlimFaas' own.
	// Set this field and the next before Begin.
	OwnNamespace string
	// NamespacesTrustEachOther is stated in every record, also in those of jobs.
	NamespacesTrustEachOther bool
	// Watched lists the watched Kubernetes namespaces, or "*" for all. It is empty on other platforms. Set it before Begin.
	Watched []string

	name string // of this scaler
	api  string // where it is pulled from

	mu      sync.Mutex
	leading bool
	epoch   uint64
	seq     uint64
	table   *table.Table
	records map[string]*wire.FunctionRecord // newest by name, deletions included
	deleted map[string]time.Time            // when, by name
}

// New makes a publisher that states nothing.
func New(name, api string) *Publisher { return &Publisher{name: name, api: api} }

// Begin starts afresh under an epoch: every record is stated anew.
func (c *Publisher) Begin(epoch uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leading, c.epoch, c.seq = true, epoch, 0
	c.table, c.records, c.deleted = table.NewOpaque(), map[string]*wire.FunctionRecord{}, map[string]time.Time{}
	c.table.MarkSynced() // it is its own source
}

// End stops stating anything.
func (c *Publisher) End() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leading, c.table, c.records, c.deleted = false, nil, nil, nil
}

// Set states one record. It returns the record with its version, and whether it differs from what was stated before.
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

// Delete states that a function is gone; nil when it was not there.
func (c *Publisher) Delete(now time.Time, name string) *wire.FunctionRecord {
	c.mu.Lock()
	old := c.records[name]
	c.mu.Unlock()
	if old == nil || old.GetDeleted() {
		return nil
	}
	gone, _ := c.Set(&wire.FunctionRecord{Name: name, Deleted: true})
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.leading {
		c.deleted[name] = now
	}
	return gone
}

// Digest of everything that is stated; nil while not leading.
func (c *Publisher) Digest() *wire.TableDigest {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.leading {
		return nil
	}
	digest := c.table.Digest()
	c.sign(digest, c.epoch)
	return digest
}

// sign says whose table it is. A table without a function has an epoch too.
func (c *Publisher) sign(digest *wire.TableDigest, epoch uint64) {
	if digest.GetVersion().GetEpoch() < epoch {
		digest.Version = &wire.Version{Epoch: epoch}
	}
	digest.Leader, digest.LeaderApi, digest.Sender = c.name, c.api, c.name
	digest.Namespaces = c.Watched
}

// Forget drops deletions older than age.
func (c *Publisher) Forget(now time.Time, age time.Duration) {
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

// ErrNotLeading says that only the leader's table may be copied from a scaler.
var ErrNotLeading = errors.New("this scaler does not lead")

// Pages answers a pull: one consistent state in pages, the first with the digest.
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
				c.sign(page.Digest, epoch)
			}
			if !yield(page) {
				return
			}
		}
	}, nil
}
