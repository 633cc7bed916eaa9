package header_test

import (
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/proxy/header"
)

func TestNextHops(t *testing.T) {
	for _, c := range []struct {
		values []string
		want   string
	}{
		{nil, "1"}, {[]string{""}, "1"}, {[]string{"many"}, "1"}, {[]string{"0"}, "1"}, {[]string{"31"}, "32"},
		{[]string{"7", "2"}, "8"}, {[]string{"x", "7"}, "8"}, {[]string{"2, 7"}, "8"}, {[]string{`"7";x`}, "8"},
		{[]string{"-9"}, "10"}, {[]string{strings.Repeat("9", 100)}, "33"},
	} {
		h := header.Header{header.HopsField: c.values}
		var got string
		if allocations := testing.AllocsPerRun(100, func() { got = header.NextHops(h) }); got != c.want || allocations > 0 {
			t.Errorf("%q: %q with %v allocations, want %q", c.values, got, allocations, c.want)
		}
	}
}
