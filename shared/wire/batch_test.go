package wire

import "testing"

func TestNextBatchLimit(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ waiting, inFlight, want int }{
		{1, 0, minBatchLimit},
		{minBatchLimit, minBatchLimit, minBatchLimit},
		{490, 22, 256},
		{511, 0, 256},
		{3000, 0, MaxBatchOps},
	} {
		if got := NextBatchLimit(c.waiting, c.inFlight); got != c.want {
			t.Errorf("BatchShare(%d, %d) = %d, want %d", c.waiting, c.inFlight, got, c.want)
		}
	}
}
