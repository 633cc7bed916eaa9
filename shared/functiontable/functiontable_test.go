package functiontable

import (
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// newRecord returns a record with the given version. Its DesiredReplicas is seq, so that a test can tell which version
// a table holds.
func newRecord(name string, epoch, seq uint64) *wire.FunctionRecord {
	return &wire.FunctionRecord{Name: name, Version: &wire.Version{Epoch: epoch, Seq: seq}, DesiredReplicas: int32(seq)}
}

func newDeletionRecord(name string, epoch, seq uint64) *wire.FunctionRecord {
	r := newRecord(name, epoch, seq)
	r.Deleted = true
	return r
}

func namesWithVersions(entries []*Entry) (all []string) {
	for _, e := range entries {
		all = append(all, fmt.Sprintf("%s@%d.%d", e.Record.Name, e.Record.Version.Epoch, e.Record.Version.Seq))
	}
	return all
}

func TestTheHigherVersionWins(t *testing.T) {
	t.Parallel()
	table := New()
	for _, step := range []struct {
		r           *wire.FunctionRecord
		wantChanged bool
	}{
		{newRecord("a", 1, 5), true},
		{newRecord("a", 1, 5), false},
		{newRecord("a", 1, 4), false},
		{newRecord("a", 2, 1), true},
		{newRecord("a", 1, 9), false},
		{newRecord("b", 1, 9), true},
		{newDeletionRecord("b", 2, 2), true},
		{newRecord("b", 2, 1), false},
		{newRecord("", 9, 9), false},
		{&wire.FunctionRecord{Name: "c"}, false},
		{nil, false},
	} {
		if table.Apply(step.r) != step.wantChanged {
			t.Errorf("%v: changed is not %v", step.r, step.wantChanged)
		}
	}
	if got := namesWithVersions(table.All()); !slices.Equal(got, []string{"a@2.1"}) {
		t.Errorf("All() = %v, want [a@2.1]", got)
	}
	if _, ok := table.Get("b"); ok {
		t.Error("a deleted function is found")
	}
	e, ok := table.Get("a")
	if !ok {
		t.Fatal("Get(a) found nothing, want the function")
	}
	if e.Record.DesiredReplicas != 1 {
		t.Errorf("Wanted of a = %d, want 1", e.Record.DesiredReplicas)
	}
	if got, want := e.Spec.ReplicasAtStart, function.Default().ReplicasAtStart; got != want {
		t.Errorf("ReplicasAtStart of a = %d, want the default, %d", got, want)
	}
	d := table.Digest()
	if d.Count != 2 {
		t.Errorf("Digest().Count = %d, want 2", d.Count)
	}
	if d.Version.Epoch != 2 || d.Version.Seq != 2 {
		t.Errorf("Digest().Version = %d.%d, want 2.2", d.Version.Epoch, d.Version.Seq)
	}
}

// The protocol fixes the digest's hash (see wire.TableDigest): it is the sum of each record's FNV-1a hash
// over its name, a zero byte, and its epoch and sequence number as 8 big-endian bytes each.
func TestDigestHashIsSumOfRecordFNVHashes(t *testing.T) {
	t.Parallel()
	table := New()
	table.Apply(newRecord("a", 1, 2))
	table.Apply(newRecord("bc", 1, 258))
	want := uint64(0)
	for _, nameAndVersion := range []string{
		"a\x00" + "\x00\x00\x00\x00\x00\x00\x00\x01" + "\x00\x00\x00\x00\x00\x00\x00\x02",
		"bc\x00" + "\x00\x00\x00\x00\x00\x00\x00\x01" + "\x00\x00\x00\x00\x00\x00\x01\x02",
	} {
		h := fnv.New64a()
		_, _ = h.Write([]byte(nameAndVersion))
		want += h.Sum64()
	}
	if got := table.Digest().Hash; got != want {
		t.Errorf("hash %x, want %x", got, want)
	}
}

func TestInvalidSpecificationAffectsOnlyItsFunction(t *testing.T) {
	t.Parallel()
	table := New()
	spec := function.Default()
	spec.ReplicasMin = 7
	good, bad := newRecord("good", 1, 1), newRecord("bad", 1, 2)
	good.Specification, bad.Specification = function.Encode(spec), []byte("{")
	table.Apply(good)
	table.Apply(bad)
	e, _ := table.Get("good")
	if e.Err != nil {
		t.Fatalf("Err of the valid function = %v, want nil", e.Err)
	}
	if e.Spec.ReplicasMin != 7 {
		t.Errorf("ReplicasMin of the valid function = %d, want 7", e.Spec.ReplicasMin)
	}
	e, _ = table.Get("bad")
	if e.Err == nil {
		t.Error("Err of the invalid function = nil, want an error")
	}
	if e.Spec == nil {
		t.Error("Spec of the invalid function = nil, want one that is safe to read")
	}
}

func TestReplaceAllRemovesWhatIsNotListedUnlessNewer(t *testing.T) {
	t.Parallel()
	table := New()
	var notified []string
	table.OnChange(func(e *Entry) { notified = append(notified, fmt.Sprint(e.Record.Name, " ", e.Record.Deleted)) })
	table.Apply(newRecord("old", 1, 1))
	table.Apply(newRecord("kept", 1, 2))
	table.Apply(newRecord("newer", 1, 9))
	table.Apply(newDeletionRecord("gone", 1, 3))
	notified = nil
	table.ReplaceAll([]*wire.FunctionRecord{newRecord("kept", 1, 2), newRecord("new", 1, 5)},
		&wire.Version{Epoch: 1, Seq: 6})
	if got := namesWithVersions(table.All()); !slices.Equal(got, []string{"kept@1.2", "new@1.5", "newer@1.9"}) {
		t.Errorf("All() after ReplaceAll = %v, want [kept@1.2 new@1.5 newer@1.9]", got)
	}
	if want := []string{"new false", "old true"}; !slices.Equal(notified, append(want, "gone true")) &&
		!slices.Equal(notified, want) {
		t.Errorf("notifications = %q, want %q, with or without a last one for gone", notified, want)
	}
	other := New()
	for _, r := range table.recordsSinceLocked(nil) {
		other.Apply(r)
	}
	if !other.Matches(table.Digest()) {
		t.Errorf("the digest %v is not that of the content %v", table.Digest(), other.Digest())
	}
}

func TestOnlyOldDeletionsArePurged(t *testing.T) {
	t.Parallel()
	table := New()
	table.Apply(newRecord("a", 1, 1))
	table.Apply(newDeletionRecord("b", 1, 2))
	if n := table.PurgeDeletions(time.Hour); n != 0 {
		t.Errorf("PurgeDeletions(1h) = %d, want 0", n)
	}
	if n := table.PurgeDeletions(0); n != 1 {
		t.Errorf("PurgeDeletions(0) = %d, want 1", n)
	}
	table.Apply(newRecord("b", 1, 3)) // the name may come back
	if d := table.Digest(); d.Count != 2 {
		t.Errorf("Digest().Count after b came back = %d, want 2", d.Count)
	}
	if n := table.PurgeDeletions(0); n != 0 {
		t.Errorf("PurgeDeletions(0) after b came back = %d, want 0", n)
	}
}

func TestSubscribersGetChangesInOrderAndMayWrite(t *testing.T) {
	t.Parallel()
	table := New()
	lastSeqByName := map[string]uint64{}
	nestedWriteCount := 0
	table.OnChange(func(e *Entry) { // calls never overlap, so no lock is needed
		if e.Record.Version.Seq <= lastSeqByName[e.Record.Name] {
			t.Errorf("OnChange got version %d of %s after %d, want increasing versions",
				e.Record.Version.Seq, e.Record.Name, lastSeqByName[e.Record.Name])
		}
		lastSeqByName[e.Record.Name] = e.Record.Version.Seq
	})
	stop := table.OnChange(func(e *Entry) {
		if e.Record.Name != "echo" {
			table.Apply(newRecord("echo", 1, table.Digest().Version.Seq+1))
			nestedWriteCount++
		}
	})
	var writers sync.WaitGroup
	for w := range 4 {
		writers.Go(func() {
			for i := range 200 {
				table.Apply(newRecord(fmt.Sprint("f", (w+i)%7), 1, uint64(i*4+w+1)))
			}
		})
	}
	writers.Wait()
	stop()
	for _, e := range table.All() {
		if e.Record.Name != "echo" && lastSeqByName[e.Record.Name] != e.Record.Version.Seq {
			t.Errorf("%s is at %d, but the last notification was for %d",
				e.Record.Name, e.Record.Version.Seq, lastSeqByName[e.Record.Name])
		}
	}
	before := nestedWriteCount
	table.Apply(newRecord("f0", 1, 1<<20))
	if nestedWriteCount != before || before == 0 {
		t.Errorf("echoed %d, then %d", before, nestedWriteCount)
	}
}

func TestPagesSplitSnapshotIntoBoundedPages(t *testing.T) {
	t.Parallel()
	table := New()
	if _, err := table.Pages(nil); err != ErrNotSynced { //nolint:errorlint // Pages does not wrap the error
		t.Errorf("Pages() before MarkSynced = %v, want ErrNotSynced", err)
	}
	table.MarkSynced()
	for i := range 100 {
		r := newRecord(fmt.Sprintf("f%03d", i), 3, uint64(i+1))
		r.Reason = string(make([]byte, 10<<10))
		table.Apply(r)
	}
	for _, c := range []struct {
		since           *wire.Version
		wantFull        bool
		wantRecordCount int
	}{
		{nil, true, 100}, {&wire.Version{Epoch: 2, Seq: 500}, true, 100}, {&wire.Version{Epoch: 3, Seq: 90}, false, 10},
		{&wire.Version{Epoch: 3, Seq: 100}, false, 0},
	} {
		pages, err := table.Pages(c.since)
		if err != nil {
			t.Fatal(err)
		}
		pageCount, recordCount := 0, 0
		for p := range pages {
			if proto.Size(p) > maxPageBytes+1<<10 {
				t.Errorf("a page of %d bytes", proto.Size(p))
			}
			if (p.Digest != nil) != (pageCount == 0) || p.Full != (pageCount == 0 && c.wantFull) {
				t.Errorf("page %d since %v: digest %v, full %v", pageCount, c.since, p.Digest, p.Full)
			}
			pageCount++
			recordCount += len(p.Records)
		}
		if recordCount != c.wantRecordCount || pageCount == 0 || (c.wantRecordCount == 100 && pageCount < 4) {
			t.Errorf("since %v: %d records on %d pages", c.since, recordCount, pageCount)
		}
	}
}

// Whichever records are lost, duplicated or reordered, passing the source's Pages to the receiver's
// ReplaceAll makes both the tables and their digests (checksums) equal.
func TestTablesConverge(t *testing.T) {
	t.Parallel()
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 2))
		source := New()
		source.MarkSynced()
		var publishedRecords []*wire.FunctionRecord
		seq, epoch := uint64(0), uint64(1)
		for range random.IntN(60) + 1 {
			if random.IntN(15) == 0 { // a new leader republishes all records in its own epoch
				epoch++
				seq = 0
				for _, e := range source.All() {
					seq++
					r := newRecord(e.Record.Name, epoch, seq)
					source.Apply(r)
					publishedRecords = append(publishedRecords, r)
				}
			}
			seq++
			r := newRecord(fmt.Sprint("f", random.IntN(9)), epoch, seq)
			r.Deleted = random.IntN(4) == 0
			source.Apply(r)
			publishedRecords = append(publishedRecords, r)
		}
		receiver := New()
		for range len(publishedRecords) * 2 {
			if random.IntN(3) > 0 {
				receiver.Apply(publishedRecords[random.IntN(len(publishedRecords))])
			}
		}
		if random.IntN(2) == 0 {
			source.PurgeDeletions(0)
		}
		var since *wire.Version
		if random.IntN(2) == 0 {
			since = &wire.Version{Epoch: epoch - 1}
		}
		pages, err := source.Pages(since)
		if err != nil {
			t.Fatal(err)
		}
		var records []*wire.FunctionRecord
		for p := range pages {
			records = append(records, p.Records...)
		}
		receiver.ReplaceAll(records, source.Digest().Version)
		want, got := namesWithVersions(source.All()), namesWithVersions(receiver.All())
		if !slices.Equal(want, got) || !proto.Equal(source.Digest(), receiver.Digest()) {
			t.Fatalf("seed %d: %v and %v, digests %v and %v", seed, want, got, source.Digest(), receiver.Digest())
		}
	}
}

func TestReadersNeedNoLock(t *testing.T) {
	t.Parallel()
	table := New()
	table.Apply(newRecord("a", 1, 1))
	table.mu.Lock() // simulates a stuck writer
	defer table.mu.Unlock()
	if _, ok := table.Get("a"); !ok || len(table.All()) != 1 {
		t.Error("a is not found")
	}
}

func BenchmarkGet(b *testing.B) {
	table := New()
	for i := range 10_000 {
		table.Apply(newRecord(fmt.Sprint("function-", i), 1, uint64(i+1)))
	}
	b.RunParallel(func(p *testing.PB) {
		for p.Next() {
			if _, ok := table.Get("function-77"); !ok {
				b.Error("not found")
			}
		}
	})
}

func BenchmarkApply(b *testing.B) {
	table := New()
	for i := range 10_000 {
		table.Apply(newRecord(fmt.Sprint("function-", i), 1, uint64(i+1)))
	}
	all := table.All()
	seq := uint64(10_000)
	b.ResetTimer()
	for i := range b.N {
		seq++
		table.Apply(newRecord(all[i%len(all)].Record.Name, 1, seq))
	}
}

// A subscriber with its own copy of the functions would otherwise conclude that one of them has been removed.
func TestTableIsSyncedOnlyAfterSubscribersHaveEveryRecord(t *testing.T) {
	t.Parallel()
	table := New()
	notifying := make(chan struct{})
	resume := make(chan struct{})
	var seenBeforeSync []string
	table.OnChange(func(e *Entry) {
		if e.Record.GetName() == "announced" {
			close(notifying)
			<-resume
		}
		if !table.Synced() {
			seenBeforeSync = append(seenBeforeSync, e.Record.GetName())
		}
	})
	var bus sync.WaitGroup
	bus.Go(func() { table.Apply(newRecord("announced", 1, 1)) })
	<-notifying
	table.Apply(newRecord("pulled", 1, 2))
	table.MarkSynced()
	table.Apply(newRecord("later", 1, 3))
	close(resume)
	bus.Wait()
	if want := []string{"announced", "pulled"}; !slices.Equal(seenBeforeSync, want) {
		t.Errorf("before the table was synced, the subscriber saw %q, want %q", seenBeforeSync, want)
	}
}
