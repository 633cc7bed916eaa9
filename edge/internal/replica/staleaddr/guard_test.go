package staleaddr_test

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/replica/staleaddr"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	id        = "93fef8c9540d"
	host      = "172.31.1.3"
	address   = host + ":8080"
	neighbor  = "172.31.1.4"
	elsewhere = "172.31.0.3" // on the edge's second network
)

// zone maps names and addresses to their answers. Other questions get none, as from an engine without an upstream DNS.
type zone map[string]string

var (
	running = zone{id: host, host: "shop.net.", "shop": host}
	taken   = zone{host: "admin.net.", "admin": host}
)

type fixture struct {
	*staleaddr.Guard
	t              *testing.T
	zone           atomic.Pointer[zone]
	isCurrent      atomic.Bool
	lookups, dials atomic.Int32
	dialErr        error
}

func shop() *wire.Replica { return &wire.Replica{Name: "shop", Instance: id + "-dk3x9", Host: host} }

func withGuard(t *testing.T, z zone, test func(*testing.T, *fixture)) {
	synctest.Test(t, func(t *testing.T) {
		fx := &fixture{t: t}
		fx.zone.Store(&z)
		fx.Guard = staleaddr.New(staleaddr.Options{
			IsTableCurrent: fx.isCurrent.Load,
			Resolver:       fx,
			LocalNetworks: func() []netip.Prefix {
				return []netip.Prefix{netip.MustParsePrefix("172.31.0.2/24"), netip.MustParsePrefix("172.31.1.2/24")}
			},
			Log: slog.New(slog.DiscardHandler),
		})
		fx.apply("shop", shop())
		test(t, fx)
		time.Sleep(time.Second) // lookups end
	})
}

func (fx *fixture) apply(name string, replicas ...*wire.Replica) {
	fx.ApplyRecord(&wire.FunctionRecord{Name: name, Replicas: replicas})
}

func (fx *fixture) LookupAddr(ctx context.Context, question string) ([]string, error) {
	if answer, ok := (*fx.zone.Load())[question]; ok {
		return strings.Fields(answer), nil
	}
	<-ctx.Done()
	return nil, ctx.Err()
}

func (fx *fixture) LookupNetIP(ctx context.Context, _, name string) (addrs []netip.Addr, err error) {
	if name == id+"." {
		fx.lookups.Add(1)
	}
	answers, err := fx.LookupAddr(ctx, strings.TrimSuffix(name, "."))
	for _, answer := range answers {
		addrs = append(addrs, netip.MustParseAddr(answer))
	}
	return addrs, err
}

func (fx *fixture) dial(context.Context, string, string) (net.Conn, error) {
	fx.dials.Add(1)
	conn, _ := net.Pipe()
	return conn, fx.dialErr
}

func (fx *fixture) expectDial(want error) {
	fx.t.Helper()
	if _, err := fx.Wrap(fx.dial)(fx.t.Context(), "tcp", address); !errors.Is(err, want) {
		fx.t.Errorf("error of the dial = %v, want %v", err, want)
	}
}

func (fx *fixture) expectLookups(want int32) {
	fx.t.Helper()
	if got := fx.lookups.Load(); got != want {
		fx.t.Errorf("lookups = %d, want %d", got, want)
	}
}

// The engines' answers in these tests have the form that Docker 20.10 and Podman 4.3 gave.
func TestOwnOrUnknownAddressIsDialed(t *testing.T) {
	for name, z := range map[string]zone{
		"running or paused":        running,
		"renamed":                  {id: host, host: "new.net.", "new": host},
		"two networks":             {id: elsewhere, host: "shop.z.net.", "shop": elsewhere},
		"two networks and renamed": {id: elsewhere, host: "new.z.net.", "new": elsewhere},
		"recreated":                {host: "shop.net.", "shop": host},
		"default bridge":           {},
		"bridge and a network":     {id: elsewhere},
		"a cloud's reverse name":   {host: "ip-3.ec2.internal.", "ip-3.ec2.internal": host},
		"a DNS that answers all":   {id: "192.0.2.1", host: "ads.example.", "ads": "192.0.2.2"},
		"Podman, two networks":     {id: elsewhere + " " + host, host: "shop. alias. " + id + "."},
		"Podman, recreated":        {id: "", host: "shop. be65c6a000f5.", "be65c6a000f5": host},
	} {
		t.Run(name, func(t *testing.T) { withGuard(t, z, func(_ *testing.T, fx *fixture) { fx.expectDial(nil) }) })
	}
}

func TestReassignedAddressIsNotDialed(t *testing.T) {
	for name, z := range map[string]zone{
		"stopped":                 taken,
		"moved":                   {id: neighbor},
		"swapped on two networks": {id: elsewhere, host: "admin.z.net.", "admin": "172.31.0.4"},
		"a longer name":           {id: elsewhere, host: "shop.admin.net.", "shop.admin": host, "shop": elsewhere},
		"Podman, the same alias":  {id: "", host: "ad.min. shop. be65c6a000f5.", "be65c6a000f5": host},
	} {
		t.Run(name, func(t *testing.T) {
			withGuard(t, z, func(t *testing.T, fx *fixture) {
				fx.expectDial(staleaddr.ErrReassigned)
				if got := fx.dials.Load(); got != 0 {
					t.Errorf("dials = %d, want 0", got)
				}
			})
		})
	}
}

func TestOnlyContainersInAStaleTableAreLookedUp(t *testing.T) {
	withGuard(t, taken, func(_ *testing.T, fx *fixture) {
		fx.isCurrent.Store(true)
		fx.expectDial(nil)
		fx.isCurrent.Store(false)
		for _, r := range []*wire.Replica{
			{Host: host, Instance: "0b9c6f0e-52d1-4c0a-9d57-93fef8c9540d"},
			{Host: host, Instance: "3-4711"},
			{Host: host, Instance: id + "-1", SharedAddress: true},
			{Host: host, Instance: id + "-1", State: wire.ReplicaState_REPLICA_STATE_GONE},
		} {
			fx.apply("shop", r)
			fx.expectDial(nil)
		}
		fx.expectLookups(0)
	})
}

func TestDialsShareAnAnswerForASecond(t *testing.T) {
	withGuard(t, running, func(_ *testing.T, fx *fixture) {
		var dials sync.WaitGroup
		for range 50 {
			dials.Go(func() { fx.expectDial(nil) })
		}
		dials.Wait()
		time.Sleep(time.Second - 1)
		fx.expectDial(nil)
		fx.expectLookups(1)
		fx.zone.Store(&taken)
		time.Sleep(time.Nanosecond)
		fx.expectDial(staleaddr.ErrReassigned)
	})
}

func TestSilentDNSDelaysOneDialBriefly(t *testing.T) {
	withGuard(t, zone{}, func(t *testing.T, fx *fixture) {
		startedAt := time.Now()
		for range 10 {
			fx.expectDial(nil)
		}
		if got, want := time.Since(startedAt), 2*200*time.Millisecond; got != want {
			t.Errorf("ten dials took %v, want %v: one lookup before the first, and one after it", got, want)
		}
	})
}

func TestTakeoverWithinTheLifeOfAnAnswerIsNoticed(t *testing.T) {
	withGuard(t, zone{}, func(_ *testing.T, fx *fixture) {
		time.AfterFunc(100*time.Millisecond, func() { fx.zone.Store(&taken) })
		fx.expectDial(staleaddr.ErrReassigned)
	})
	withGuard(t, running, func(_ *testing.T, fx *fixture) {
		fx.dialErr = syscall.EHOSTUNREACH
		fx.expectDial(syscall.EHOSTUNREACH)
		fx.dialErr = nil
		fx.zone.Store(&taken)
		fx.expectDial(staleaddr.ErrReassigned)
	})
}

func TestReuseEndsWithoutWaitingForTheAnswer(t *testing.T) {
	withGuard(t, taken, func(t *testing.T, fx *fixture) {
		if !fx.AdmitReuse(address) {
			t.Error("AdmitReuse before the answer = false, want true")
		}
		time.Sleep(201 * time.Millisecond)
		if fx.AdmitReuse(address) {
			t.Error("AdmitReuse after the answer = true, want false")
		}
	})
}

func TestRefusalLastsUntilTheTableIsCorrected(t *testing.T) {
	withGuard(t, taken, func(t *testing.T, fx *fixture) {
		fx.expectDial(staleaddr.ErrReassigned)
		fx.isCurrent.Store(true)
		fx.apply("shop", shop())
		fx.expectDial(staleaddr.ErrReassigned)
		fx.apply("admin", &wire.Replica{Name: "admin", Instance: "ef137f3c4f04-1", Host: host})
		fx.expectDial(staleaddr.ErrReassigned)
		fx.apply("shop")
		if fx.NeedsCheck(address) {
			t.Error("NeedsCheck with a corrected table = true, want false")
		}
	})
}
