package harness

import "testing"

func TestOnlyUnrepeatableWritesGetAnIdempotencyKey(t *testing.T) {
	for _, c := range []struct {
		request, header string
		want            bool
	}{
		{"POST sets/a", "", false},
		{"POST sets/a?ttl=5", "", false},
		{"POST files?ttl=5&id=a", "", false},
		{"DELETE files/a", "", false},
		{"GET sets/a", `If-None-Match: "1"`, false},
		{"POST sets/a/incr", "Idempotency-Key: k", false},
		{"POST sets/a/incr", "", true},
		{"POST sets/a/incrby?by=2", "", true},
		{"POST sets?ttl=5", "", true},
		{"POST sets?id=%20", "", true},
		{"POST sets/a", "If-None-Match: *", true},
	} {
		if got := needsIdempotencyKey(c.request, []string{c.header}); got != c.want {
			t.Errorf("needsIdempotencyKey(%q, %q) = %t, want %t", c.request, c.header, got, c.want)
		}
	}
}
