package quota

import (
	"bytes"
	"errors"
	"log/slog"
	"net/netip"
	"strings"
	"testing"
)

func TestOneCallerHoldsAPart(t *testing.T) {
	t.Parallel()
	var said bytes.Buffer
	p := NewPool("places", 10, Rule{Percent: 50, Log: slog.New(slog.NewTextHandler(&said, nil))})
	stranger := CallerOf("", netip.MustParseAddr("2001:db8::1"))
	if neighbor := CallerOf("", netip.MustParseAddr("2001:db8::2")); neighbor != stranger {
		t.Error("two addresses of one /64 are two callers")
	}
	if CallerOf("ci", netip.MustParseAddr("2001:db8::1")) == stranger || CallerOf("", netip.MustParseAddr("10.0.0.1")) == CallerOf("", netip.MustParseAddr("10.0.0.2")) {
		t.Error("two callers are one")
	}
	for range 5 {
		if err := p.Take(stranger, 1); err != nil {
			t.Fatal(err)
		}
	}
	if err := p.Take(stranger, 1); !errors.Is(err, ErrShare) {
		t.Errorf("the sixth of ten: %v", err)
	}
	_ = p.Take(stranger, 1)
	if got := said.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, "EDGE_TRUSTED_PROXIES") || !strings.Contains(got, "2001:db8::/64") {
		t.Errorf("the log says %q", got)
	}
	if err := p.Take(CallerOf("ci", netip.Addr{}), 3); err != nil {
		t.Error(err)
	}
	if err := p.Take(Caller{}, 3); !errors.Is(err, ErrFull) {
		t.Errorf("more than there is: %v", err)
	}
	if err := p.Take(Caller{}, 2); err != nil || p.Held() != 10 {
		t.Errorf("the rest, for an internal caller: %v, %d held", err, p.Held())
	}
	p.Give(stranger, 5)
	p.Give(CallerOf("ci", netip.Addr{}), 3)
	p.Give(Caller{}, 2)
	if p.Held() != 0 || len(p.held) != 0 {
		t.Errorf("%d held by %v after all was given back", p.Held(), p.held)
	}
}
