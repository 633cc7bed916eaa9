package serve

import (
	"slices"
	"testing"
)

func TestAConnectionThatComesBackInVainIsParkedEverMoreRarely(t *testing.T) {
	t.Parallel()
	var h habit
	untilParked := func() (requests int) {
		for requests = 1; !h.parks(true); requests++ {
		}
		return requests
	}
	var got []int
	for _, answered := range []int{0, 1, 7, 0, 0, 0, 0, 0, fruitful} {
		got, h = append(got, untilParked()), h.after(answered)
	}
	got = append(got, untilParked())
	if !slices.Equal(got, []int{1, 1, 16, 64, 256, 1024, 4096, 4096, 4096, 1}) {
		t.Errorf("parked after %v requests", got)
	}
	h = habit{fruitless: 2}
	for i := range 100 {
		if h.parks(i%10 != 0) {
			t.Fatal("parked, though each tenth request would come back")
		}
	}
}
