package data

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// The index grows and shrinks beside a map, with records from a few bytes to half a page.
func TestTheIndexIsASortedMap(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	var x index
	want := map[string]Item{}
	for step := range 30_000 {
		key := fmt.Sprintf("%03x", random.IntN(3000))
		if _, there := want[key]; there {
			x.remove(key)
			delete(want, key)
		}
		if grows := step/5000%2 == 0; random.IntN(10) < 9 == grows {
			it := Item{Key: key, ETag: uint64(step + 1), End: random.Int64N(3) * random.Int64N(1000)}
			if random.IntN(50) == 0 {
				it.Note = strings.Repeat("n", random.IntN(maxPageBytes/2))
			}
			x.add(key, it.encodeRecord())
			want[key] = it
		}
		if got, _ := x.get(key).decodeItem(); got != want[key] {
			t.Fatalf("step %d: %s is %+v, want %+v", step, key, got, want[key])
		}
		if step%500 == 499 {
			sameAs(t, &x, want, key, random.Int64N(1000))
		}
	}
}

func sameAs(t *testing.T, x *index, want map[string]Item, from string, limit int64) {
	t.Helper()
	var behind, ending, gotBehind, gotEnding []string
	soonest, size := int64(never), 0
	for _, key := range slices.Sorted(maps.Keys(want)) {
		it := want[key]
		size += len(it.encodeRecord())
		if key >= from {
			behind = append(behind, key)
		}
		if it.IsExpired(limit) {
			ending = append(ending, key)
		}
		soonest = min(soonest, expiryOrNever(it.encodeRecord()))
	}
	for r := range x.recordsFrom(from) {
		gotBehind = append(gotBehind, string(r.key()))
	}
	for r := range x.expiringBy(&limit) {
		gotEnding = append(gotEnding, string(r.key()))
	}
	if !slices.Equal(gotBehind, behind) || !slices.Equal(gotEnding, ending) || x.earliestExpiry() != soonest {
		t.Fatalf("from %s: %v, want %v\nending by %d: %v, want %v\nsoonest %d, want %d",
			from, gotBehind, behind, limit, gotEnding, ending, x.earliestExpiry(), soonest)
	}
	held := 0
	for _, p := range x.pages {
		held += cap(p.data)
	}
	if held > 3*size+len(x.pages)*2*pageGrowthBytes {
		t.Fatalf("%d bytes of records hold %d bytes in %d pages", size, held, len(x.pages))
	}
}

func FuzzRecord(f *testing.F) {
	it := Item{Key: Key("team", "id"), ETag: 900, End: 1e12, Size: 5, Seq: 17, Parts: 2, Sum: 7, Note: "a\nb"}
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
