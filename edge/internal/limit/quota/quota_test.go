package quota

import (
	"bytes"
	"errors"
	"log/slog"
	"net/netip"
	"strings"
	"testing"
)

func TestPoolLimitsEachCallerToItsShare(t *testing.T) {
	t.Parallel()
	var logs bytes.Buffer
	p := NewPool("places", 10, Rule{Percent: 50, Log: slog.New(slog.NewTextHandler(&logs, nil))})
	external := CallerOf("", netip.MustParseAddr("2001:db8::1"))
	if sameNetwork := CallerOf("", netip.MustParseAddr("2001:db8::2")); sameNetwork != external {
		t.Error("addresses in one /64 count as different callers")
	}
	if CallerOf("ci", netip.MustParseAddr("2001:db8::1")) == external ||
		CallerOf("", netip.MustParseAddr("10.0.0.1")) == CallerOf("", netip.MustParseAddr("10.0.0.2")) {
		t.Error("different callers compare equal")
	}
	for range 5 {
		if err := p.Take(external, 1); err != nil {
			t.Fatal(err)
		}
	}
	if err := p.Take(external, 1); !errors.Is(err, ErrCallerLimit) {
		t.Errorf("Take beyond the caller's share: %v", err)
	}
	_ = p.Take(external, 1)
	if got := logs.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, "EDGE_TRUSTED_PROXIES") ||
		!strings.Contains(got, "2001:db8::/64") {
		t.Errorf("the log says %q", got)
	}
	if err := p.Take(CallerOf("ci", netip.Addr{}), 3); err != nil {
		t.Error(err)
	}
	if err := p.Take(Caller{}, 3); !errors.Is(err, ErrFull) {
		t.Errorf("Take beyond the capacity: %v", err)
	}
	if err := p.Take(Caller{}, 2); err != nil || p.InUse() != 10 {
		t.Errorf("Take of the remainder by an internal caller: %v, %d held", err, p.InUse())
	}
	p.Release(external, 5)
	p.Release(CallerOf("ci", netip.Addr{}), 3)
	p.Release(Caller{}, 2)
	if p.InUse() != 0 || len(p.inUseByCaller) != 0 {
		t.Errorf("%d held by %v after everything was released", p.InUse(), p.inUseByCaller)
	}
}
