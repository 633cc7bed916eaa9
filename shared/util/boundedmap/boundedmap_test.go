package boundedmap

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func TestMapKeepsWhatWasSetLast(t *testing.T) {
	const size = 8
	random := rand.New(rand.NewPCG(1, 2))
	m := Map[int, int]{Size: size}
	var order []int // the keys, by when they were last set
	values := map[int]int{}
	for value := range 2000 {
		key := random.IntN(5 * size)
		m.Set(key, value)
		values[key] = value
		order = append(slices.DeleteFunc(order, func(k int) bool { return k == key }), key)
		for _, key := range order[max(0, len(order)-size):] {
			if got, _, ok := m.Get(key); !ok || got != values[key] {
				t.Fatalf("Get(%d) = %d, %t, want %d, true", key, got, ok, values[key])
			}
		}
		keys := slices.Sorted(m.Keys())
		if len(keys) > 2*size || len(slices.Compact(slices.Clone(keys))) != len(keys) {
			t.Fatalf("keys = %v, want at most %d different ones", keys, 2*size)
		}
	}
}
