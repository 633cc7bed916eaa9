package trustedproxy

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestEntries(t *testing.T) {
	const names = "traefik my_proxy-1 3proxy pods.ingress.svc.cluster.local."
	var entries []Entry
	for text := range strings.FieldsSeq("10.0.0.1 ::ffff:10.0.0.2 10.1.0.0/16 ::1 traefik " + names) {
		var e Entry
		if err := e.UnmarshalText([]byte(text)); err != nil {
			t.Error(err)
		}
		entries = append(entries, e)
	}
	const want = "[10.0.0.1/32 10.0.0.2/32 10.1.0.0/16 ::1/128] [" + names + "]"
	if got := fmt.Sprint(Split(entries)); got != want {
		t.Errorf("Split() = %s, want %s", got, want)
	}
	for text := range strings.FieldsSeq(`10.0.0.256 10.0.0 10.0.0.x 10.0.0.1O 1O.0.0.1 010.0.0.1 10.0.0.1. 10.0.0.0/33
		10.0.0.1-9 10.0.0.1:80 2130706433 0x7f000001 fe80:::1 [::1] * *.example.com traefik:80 http://traefik a..b -a a/24`) {
		if new(Entry).UnmarshalText([]byte(text)) == nil {
			t.Errorf("UnmarshalText(%q) = nil, want an error", text)
		}
	}
}

func TestAddressesFollowDNS(t *testing.T) {
	type reply struct {
		delay time.Duration
		addr  string
		err   error
	}
	first := reply{addr: "::ffff:10.0.0.1"}
	second := reply{addr: "10.0.0.2"}
	silence := reply{delay: time.Hour}
	missing := reply{err: &net.DNSError{IsNotFound: true}}
	failure := reply{err: &net.DNSError{IsTemporary: true, Err: "server misbehaving"}}
	refused := reply{err: &net.DNSError{IsTemporary: true, Err: "connection refused"}}
	for name, c := range map[string]struct {
		replies []reply        // to the lookup of each second; the last one repeats
		want    map[int]string // the addresses from each second on
	}{
		"replaced":         {[]reply{first, second}, map[int]string{0: "10.0.0.1", 1: "10.0.0.2"}},
		"missing at first": {[]reply{missing, second}, map[int]string{1: "10.0.0.2"}},
		"removed":          {[]reply{second, missing, silence}, map[int]string{0: "10.0.0.2", 1: ""}},
		"server failure":   {[]reply{second, failure}, map[int]string{0: "10.0.0.2", 1: ""}},
		"timeout":          {[]reply{second, second, silence}, map[int]string{0: "10.0.0.2", 31: ""}},
		"server is down":   {[]reply{second, refused}, map[int]string{0: "10.0.0.2", 30: ""}},
		"lost packet":      {[]reply{first, silence, second}, map[int]string{0: "10.0.0.1", 2: "10.0.0.2"}},
		"slow server":      {[]reply{{delay: 6 * time.Second, addr: "10.0.0.2"}}, map[int]string{6: "10.0.0.2"}},
		"late answer":      {[]reply{{delay: 5 * time.Second, addr: "10.0.0.1"}, missing, silence}, nil},
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			r := NewResolver([]string{"proxy"}, func(ctx context.Context, _ string) ([]netip.Addr, error) {
				next := c.replies[min(int(time.Since(start)/time.Second), len(c.replies)-1)]
				if !notify.Sleep(ctx, next.delay) {
					return nil, &net.DNSError{IsTimeout: true}
				}
				if next.err != nil {
					return nil, next.err
				}
				return []netip.Addr{netip.MustParseAddr(next.addr)}, nil
			}, slog.New(slog.DiscardHandler))
			go r.Run(t.Context())
			want := ""
			for elapsed := range 60 {
				synctest.Wait()
				if changed, ok := c.want[elapsed]; ok {
					want = changed
				}
				for _, addr := range []string{"10.0.0.1", "10.0.0.2"} {
					if r.Contains(netip.MustParseAddr(addr)) != (addr == want) {
						t.Fatalf("%s: after %d s: %v, want %q", name, elapsed, r.Status(), want)
					}
				}
				time.Sleep(time.Second)
			}
		})
	}
}

func TestReplicaAddresses(t *testing.T) {
	r := NewResolver([]string{"proxy"}, nil, nil)
	const gone = wire.ReplicaState_REPLICA_STATE_GONE
	onHostNetwork := &wire.Replica{Host: "10.0.0.1", SharedAddress: true}
	r.ApplyRecord(&wire.FunctionRecord{Name: "a", Replicas: []*wire.Replica{onHostNetwork, {Host: "10.0.0.2"}}})
	r.ApplyRecord(&wire.FunctionRecord{
		Name: "b",
		Replicas: []*wire.Replica{
			onHostNetwork, {Host: "127.0.0.1"}, {Host: "10.0.0.3", State: gone},
			{State: gone, Identity: &wire.Identity{Addresses: []*wire.OwnAddress{{Ip: "10.0.0.4"}}}},
		},
	})
	r.ApplyRecord(&wire.FunctionRecord{Name: "a", Deleted: true})
	for addr, want := range map[string]bool{
		"10.0.0.1": true, "10.0.0.2": false, "10.0.0.3": false, "10.0.0.4": true, "127.0.0.1": false,
	} {
		if r.IsReplica(netip.MustParseAddr(addr)) != want {
			t.Errorf("IsReplica(%s) is not %t", addr, want)
		}
	}
}
