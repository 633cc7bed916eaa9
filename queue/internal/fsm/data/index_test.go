package data

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// The index must hold the same items as a plain map while it grows and shrinks. It packs records (encoded
// items) into byte slices called pages, so the records range from a few bytes to half a page.
func TestIndexMatchesMapModel(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	var idx index
	want := map[string]Item{}
	for step := range 30_000 {
		key := fmt.Sprintf("%03x", random.IntN(3000))
		if _, exists := want[key]; exists {
			idx.remove(key)
			delete(want, key)
		}
		// The phases alternate every 5000 steps. The key is added in 90% of the steps while growing, and in
		// 10% while shrinking.
		if isGrowing := step/5000%2 == 0; random.IntN(10) < 9 == isGrowing {
			it := Item{Key: key, ETag: uint64(step + 1), ExpiresAtMs: random.Int64N(3) * random.Int64N(1000)}
			if random.IntN(50) == 0 {
				// Inline is text that is stored in the record itself, so this makes a large record.
				it.Inline = strings.Repeat("n", random.IntN(maxPageBytes/2))
			}
			idx.add(key, it.encodeRecord())
			want[key] = it
		}
		if got, _ := idx.get(key).decodeItem(); got != want[key] {
			t.Fatalf("step %d: %s is %+v, want %+v", step, key, got, want[key])
		}
		if step%500 == 499 {
			checkIndex(t, &idx, want, key, random.Int64N(1000))
		}
	}
}

// checkIndex compares idx with want: the keys from startKey on, the keys that have expired by cutoffMs, and
// the earliest expiry. It also checks that the pages do not waste too much memory.
func checkIndex(t *testing.T, idx *index, want map[string]Item, startKey string, cutoffMs int64) {
	t.Helper()
	var wantKeys, wantExpiring, gotKeys, gotExpiring []string
	earliest, recordBytes := int64(neverExpires), 0
	for _, key := range slices.Sorted(maps.Keys(want)) {
		it := want[key]
		recordBytes += len(it.encodeRecord())
		if key >= startKey {
			wantKeys = append(wantKeys, key)
		}
		if it.IsExpired(cutoffMs) {
			wantExpiring = append(wantExpiring, key)
		}
		earliest = min(earliest, expiryOrNever(it.encodeRecord()))
	}
	for r := range idx.recordsFrom(startKey) {
		gotKeys = append(gotKeys, string(r.key()))
	}
	for r := range idx.expiringBy(&cutoffMs) {
		gotExpiring = append(gotExpiring, string(r.key()))
	}
	if !slices.Equal(gotKeys, wantKeys) {
		t.Fatalf("keys from %s = %v, want %v", startKey, gotKeys, wantKeys)
	}
	if !slices.Equal(gotExpiring, wantExpiring) {
		t.Fatalf("keys expiring by %d = %v, want %v", cutoffMs, gotExpiring, wantExpiring)
	}
	if got := idx.earliestExpiry(); got != earliest {
		t.Fatalf("earliestExpiry() = %d, want %d", got, earliest)
	}
	allocatedBytes := 0
	for _, p := range idx.pages {
		allocatedBytes += cap(p.data)
	}
	if limit := 3*recordBytes + len(idx.pages)*2*pageGrowthBytes; allocatedBytes > limit {
		t.Fatalf("%d bytes of records use %d bytes in %d pages, want at most %d bytes",
			recordBytes, allocatedBytes, len(idx.pages), limit)
	}
}

// Decoding arbitrary bytes must not panic, and any item that decodes must survive a round trip.
func FuzzRecord(f *testing.F) {
	it := Item{
		Key:         Key("team", "id"),
		ETag:        900,
		ExpiresAtMs: 1e12,
		Size:        5,
		Seq:         17,
		Parts:       2,
		Checksum:    7,
		Inline:      "a\nb",
	}
	f.Add([]byte(it.encodeRecord()))
	f.Add([]byte{200})
	f.Fuzz(func(t *testing.T, raw []byte) {
		it, ok := record(raw).decodeItem()
		if !ok {
			return
		}
		decoded, ok := it.encodeRecord().decodeItem()
		if !ok {
			t.Fatalf("the record of %+v cannot be decoded", it)
		}
		if decoded != it {
			t.Errorf("decoded item = %+v, want %+v", decoded, it)
		}
	})
}
