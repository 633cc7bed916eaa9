package httpserver

import (
	"slices"
	"testing"
)

func TestDetachBacksOffAfterShortDetachments(t *testing.T) {
	t.Parallel()
	var backoff detachBackoff
	requestsUntilDetach := func() (requests int) {
		for requests = 1; !backoff.countRequest(true); requests++ {
		}
		return requests
	}
	var got []int
	for _, requestCount := range []int{0, 1, 7, 0, 0, 0, 0, 0, minRequestsPerDetachment} {
		got, backoff = append(got, requestsUntilDetach()), backoff.afterReattach(requestCount)
	}
	got = append(got, requestsUntilDetach())
	if !slices.Equal(got, []int{1, 1, 16, 64, 256, 1024, 4096, 4096, 4096, 1}) {
		t.Errorf("detached after %v requests", got)
	}
	backoff = detachBackoff{shortDetachments: 2}
	for i := range 100 {
		if backoff.countRequest(i%10 != 0) {
			t.Fatal("detached, although every tenth request is not detachable")
		}
	}
}
