package data

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// The index must match a map while it grows and shrinks, with records from a few bytes to half a page.
func TestIndexMatchesMapModel(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	var x index
	want := map[string]Item{}
	for step := range 30_000 {
		key := fmt.Sprintf("%03x", random.IntN(3000))
		if _, exists := want[key]; exists {
			x.remove(key)
			delete(want, key)
		}
		if grows := step/5000%2 == 0; random.IntN(10) < 9 == grows {
			it := Item{Key: key, ETag: uint64(step + 1), ExpiresAtMs: random.Int64N(3) * random.Int64N(1000)}
			if random.IntN(50) == 0 {
				it.Inline = strings.Repeat("n", random.IntN(maxPageBytes/2))
			}
			x.add(key, it.encodeRecord())
			want[key] = it
		}
		if got, _ := x.get(key).decodeItem(); got != want[key] {
			t.Fatalf("step %d: %s is %+v, want %+v", step, key, got, want[key])
		}
		if step%500 == 499 {
			checkIndex(t, &x, want, key, random.Int64N(1000))
		}
	}
}

func checkIndex(t *testing.T, x *index, want map[string]Item, from string, limit int64) {
	t.Helper()
	var wantFrom, wantExpiring, gotFrom, gotExpiring []string
	earliest, size := int64(never), 0
	for _, key := range slices.Sorted(maps.Keys(want)) {
		it := want[key]
		size += len(it.encodeRecord())
		if key >= from {
			wantFrom = append(wantFrom, key)
		}
		if it.IsExpired(limit) {
			wantExpiring = append(wantExpiring, key)
		}
		earliest = min(earliest, expiryOrNever(it.encodeRecord()))
	}
	for r := range x.recordsFrom(from) {
		gotFrom = append(gotFrom, string(r.key()))
	}
	for r := range x.expiringBy(&limit) {
		gotExpiring = append(gotExpiring, string(r.key()))
	}
	if !slices.Equal(gotFrom, wantFrom) || !slices.Equal(gotExpiring, wantExpiring) || x.earliestExpiry() != earliest {
		t.Fatalf("from %s: %v, want %v\nexpiring by %d: %v, want %v\nearliest expiry %d, want %d",
			from, gotFrom, wantFrom, limit, gotExpiring, wantExpiring, x.earliestExpiry(), earliest)
	}
	allocated := 0
	for _, p := range x.pages {
		allocated += cap(p.data)
	}
	if allocated > 3*size+len(x.pages)*2*pageGrowthBytes {
		t.Fatalf("%d bytes of records use %d bytes in %d pages", size, allocated, len(x.pages))
	}
}

func FuzzRecord(f *testing.F) {
	it := Item{
		Key: Key("team", "id"), ETag: 900, ExpiresAtMs: 1e12, Size: 5, Seq: 17, Parts: 2, Checksum: 7, Inline: "a\nb",
	}
	f.Add([]byte(it.encodeRecord()))
	f.Add([]byte{200})
	f.Fuzz(func(t *testing.T, raw []byte) {
		it, ok := record(raw).decodeItem()
		if !ok {
			return
		}
		if again, ok := it.encodeRecord().decodeItem(); !ok || again != it {
			t.Errorf("%+v is read back as %+v", it, again)
		}
	})
}
