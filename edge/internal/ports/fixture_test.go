package ports_test

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/ports"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	testTimeout = testkit.Deadline
	// The callers' addresses. Replicas listen on 127.0.0.1.
	external, trustedProxy, internal = "127.0.0.2", "127.0.0.3", "127.0.0.4"
	greeting                         = "hello\n"
)

// fixture is a test edge with a port manager.
type fixture struct {
	*edgetest.Edge
	t       *testing.T
	manager *ports.Manager
	// closePorts ends Manager.Run and waits for it.
	closePorts func()
	seq        uint64
}

// start runs an edge that allows every port above 1.
func start(t *testing.T, config edgetest.Config) *fixture {
	t.Helper()
	rules := access.Rules{
		TrustedProxies: []netip.Prefix{netip.MustParsePrefix(trustedProxy + "/32")},
		InternalNetworks: []netip.Prefix{
			netip.MustParsePrefix(trustedProxy + "/32"), netip.MustParsePrefix(internal + "/32"),
		},
	}
	configureAPI := config.ConfigureAPI
	config.ConfigureAPI = func(o *httpapi.Options) {
		o.AccessRules = rules
		if configureAPI != nil {
			configureAPI(o)
		}
	}
	configureServer := config.ConfigureServer
	config.ConfigureServer = func(o *httpserver.Options) {
		o.AdoptsConns = true
		if configureServer != nil {
			configureServer(o)
		}
	}
	f := &fixture{Edge: edgetest.Start(t, config), t: t, seq: 1}
	f.manager = ports.New(ports.Options{
		Functions:   f.Functions,
		AccessRules: rules,
		Allowed:     function.PortRanges{{First: 2, Last: 65535}},
		Calls:       f.Calls,
		HTTPServer:  f.Server,
		OnChange:    func() {},
		Log:         slog.New(slog.DiscardHandler),
	})
	f.Functions.IsOwnAddress = f.manager.IsOwnAddress
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { f.manager.Run(ctx, ports.Addresses{Host: "127.0.0.1", OwnPorts: []int{int(portOf(f.Addr))}}) })
	f.closePorts = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(func() {
		f.closePorts()
		f.manager.Drain(0)
	})
	return f
}

func portOf(address string) uint32 { return uint32(netip.MustParseAddrPort(address).Port()) }

func freePort(t *testing.T) uint32 { return portOf(testkit.FreeAddresses(t, 1)[0]) }

func addressOf(port uint32) string { return "127.0.0.1:" + strconv.Itoa(int(port)) }

// record returns a function's record with a ready replica on replicaPort, or without a replica if that is 0.
func record(name string, replicaPort uint32, grants ...*wire.PortGrant) *wire.FunctionRecord {
	rec := &wire.FunctionRecord{Name: name, AssignsPorts: true, Ports: grants}
	if replicaPort != 0 {
		rec.Replicas = []*wire.Replica{{
			Name: name + "-0", Host: "127.0.0.1", Ports: []uint32{replicaPort}, State: wire.ReplicaState_REPLICA_STATE_READY,
		}}
	}
	return rec
}

// apply publishes a record. annotations are pairs of a name without its prefix and a value.
func (f *fixture) apply(rec *wire.FunctionRecord, annotations ...string) *replica.Function {
	f.t.Helper()
	values := map[string]string{}
	for pair := range slices.Chunk(annotations, 2) {
		values["SlimFaas/"+pair[0]] = pair[1]
	}
	spec, problems := function.Parse(rec.GetName(), values)
	if len(problems) > 0 {
		f.t.Fatalf("parsing the annotations %q: %v", annotations, problems)
	}
	f.seq++
	rec.Version = &wire.Version{Epoch: 1, Seq: f.seq}
	f.Functions.Apply(rec, &spec)
	f.manager.OnFunctionChanged(rec.GetName())
	fn, _ := f.Functions.Get(rec.GetName())
	return fn
}

// open is like apply, and waits until the edge serves the record's ports for that function.
func (f *fixture) open(rec *wire.FunctionRecord, annotations ...string) *replica.Function {
	f.t.Helper()
	fn := f.apply(rec, annotations...)
	for _, grant := range rec.GetPorts() {
		want := ports.OpenPort{Function: fn, Number: int(grant.GetPort()), TCP: grant.GetTcp()}
		f.eventually("the port is open", func() bool { return slices.Contains(f.manager.Stats().Open, want) })
	}
	return fn
}

func (f *fixture) eventually(description string, condition func() bool) {
	f.t.Helper()
	testkit.Eventually(f.t, testTimeout, description, condition)
}

func (f *fixture) isOpen(port uint32) bool {
	return slices.Contains(f.manager.Report().GetOpen(), port)
}

func hasReason(list []*wire.PortError, port uint32, fragment string) bool {
	return slices.ContainsFunc(list, func(e *wire.PortError) bool {
		return e.GetPort() == port && strings.Contains(e.GetReason(), fragment)
	})
}

func dialerFrom(source string) *net.Dialer {
	return &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(source)}}
}

func (f *fixture) dial(source string, port uint32) *net.TCPConn {
	f.t.Helper()
	c, err := dialerFrom(source).DialContext(f.t.Context(), "tcp", addressOf(port))
	if err != nil {
		f.t.Fatal(err)
	}
	f.t.Cleanup(func() { _ = c.Close() })
	_ = c.SetDeadline(time.Now().Add(testTimeout))
	return c.(*net.TCPConn)
}

func (f *fixture) expect(c net.Conn, want string) {
	f.t.Helper()
	got := make([]byte, len(want))
	if _, err := io.ReadFull(c, got); err != nil || string(got) != want {
		f.t.Fatalf("received %q and error %v, want %q", got, err, want)
	}
}

// expectDropped checks that the edge closes c without a byte, and reports a reason with the given fragment.
func (f *fixture) expectDropped(c net.Conn, fragment string) {
	f.t.Helper()
	if got, err := io.ReadAll(c); len(got) > 0 || err != nil {
		f.t.Fatalf("received %q and error %v, want the connection to be closed", got, err)
	}
	if dropped := f.manager.Report().GetDropped(); !hasReason(dropped, portOf(c.RemoteAddr().String()), fragment) {
		f.t.Fatalf("dropped = %v, want a reason with %q", dropped, fragment)
	}
}

// echoServer speaks first, and then echoes until the client has finished.
type echoServer struct {
	port     uint32
	accepted atomic.Int32
}

func startEcho(t *testing.T) *echoServer {
	t.Helper()
	return startEchoOn(t, "127.0.0.1:0")
}

func startEchoOn(t *testing.T, address string) *echoServer {
	t.Helper()
	l, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	s := &echoServer{port: portOf(l.Addr().String())}
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			s.accepted.Add(1)
			go func() {
				defer c.Close()
				_, _ = io.Copy(c, io.MultiReader(strings.NewReader(greeting), c))
			}()
		}
	}()
	return s
}
