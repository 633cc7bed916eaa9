package access_test

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/access/apikey"
	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/ports"
	"github.com/slimfaas/slimfaas/edge/internal/route/reservedhosts"
	"github.com/slimfaas/slimfaas/edge/internal/synccall"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	callerKey   = "caller-0123456789abcdef"
	operatorKey = "operator-0123456789abcdef"
	testTimeout = testkit.Deadline
)

// The last byte of each caller's address.
const (
	loopbackHost = iota + 1
	externalHost
	proxyHost
	internalHost
	operatorHost
	replicaHost
	stoppingHost
	untrustedHost
	awayHost
	jobHost
	applicationHost // not a caller: the replicas of the called functions
)

// A caller is a column of the decision table.
type caller struct {
	name, description string
	host              byte
	headers           []string
}

var fromPage = []string{"User-Agent: Mozilla/5.0", "Sec-Fetch-Site: same-origin", "Origin: https://page.example"}

var callers = []caller{
	{"anon", "an external caller", externalHost, nil},
	{"key", "an external caller with an API key", externalHost, []string{"SlimFaas-Api-Key: " + callerKey}},
	{"proxy", "an external caller behind a trusted proxy that is in EDGE_INTERNAL_CIDRS", proxyHost,
		[]string{"X-Forwarded-For: 203.0.113.1"}},
	{"page", "a web page whose browser is in EDGE_INTERNAL_CIDRS", internalHost, fromPage},
	{"untr", "a replica of an untrusted function", untrustedHost, nil},
	{"away", "a replica in the namespace away", awayHost, nil},
	{"relay", "a replica that passes on a browser's headers", replicaHost, fromPage},
	{"fwd", "a replica that passes on X-Forwarded-For", replicaHost, []string{"X-Forwarded-For: 203.0.113.1"}},
	{"stop", "a replica that is stopping", stoppingHost, nil},
	{"repl", "a replica", replicaHost, nil},
	{"job", "a job run", jobHost, nil},
	{"net", "an address in EDGE_INTERNAL_CIDRS", internalHost, nil},
	{"local", "a loopback address", loopbackHost, nil},
	{"opnet", "an address in EDGE_OPERATOR_CIDRS", operatorHost, nil},
	{"opkey", "the holder of an operator key", externalHost, []string{"SlimFaas-Api-Key: " + operatorKey}},
}

// addressesOf returns the two addresses of a caller. HTTP requests get the first as their RemoteAddr, because loopback
// has permissions of its own. TCP connections are made from the second.
func addressesOf(host byte) [2]netip.Addr {
	source := netip.AddrFrom4([4]byte{127, 0, 0, host})
	if host == loopbackHost {
		return [2]netip.Addr{source, source}
	}
	return [2]netip.Addr{netip.AddrFrom4([4]byte{192, 0, 2, host}), source}
}

func networksOf(hosts ...byte) (networks []netip.Prefix) {
	for _, host := range hosts {
		for _, addr := range addressesOf(host) {
			networks = append(networks, netip.PrefixFrom(addr, 32))
		}
	}
	return networks
}

// An entrance is one of the edge's listeners, or a function's host name or port.
type entrance struct{ kind, function string }

// edge is a test edge with all routes. It serves one request at a time.
type edge struct {
	*edgetest.Edge
	t        *testing.T
	settings string
	workers  http.Handler
	ports    map[entrance]string
	seq      uint64
	// admittedAs is how the current request's caller was described to the queue or the workers' hub.
	admittedAs string
}

var discardLog = slog.New(slog.DiscardHandler)

func startEdge(t *testing.T, settings string) *edge {
	t.Helper()
	isOpen := strings.Contains(settings, "open")
	e := &edge{t: t, settings: settings, ports: map[entrance]string{}, seq: 1}
	e.Edge = edgetest.Start(t, edgetest.Config{
		ConfigureAPI: func(o *httpapi.Options) {
			o.AccessRules = access.Rules{
				TrustedProxies:    networksOf(proxyHost),
				InternalNetworks:  networksOf(proxyHost, internalHost),
				OperatorNetworks:  networksOf(operatorHost),
				OperatorsOnPublic: isOpen,
			}
			o.OperatorRoutesOnPublic = isOpen
			o.CorsIsDefault = true
			o.ReservedHosts = reservedhosts.New()
			o.ReservedHosts.Replace([]string{"vanished.example.com"})
			o.OperatorKeys = openKeys(t, operatorKey)
			if strings.Contains(settings, "keys") {
				o.CallerKeys = openKeys(t, callerKey)
			}
		},
		ConfigureCalls: func(h *synccall.Handler) { h.UpgradeSlots = newSlots() },
		ConfigureServer: func(o *httpserver.Options) {
			o.AdoptsConns = true
			next := o.Handler
			o.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				r.RemoteAddr = remoteAddrOf(access.ParsePeer(r.RemoteAddr).As4()[3])
				next.ServeHTTP(w, r)
			})
		},
	})
	e.registerRoutes(isOpen)
	e.addCallers()
	e.addFunctions()
	e.openPorts()
	return e
}

func remoteAddrOf(host byte) string { return addressesOf(host)[0].String() + ":1" }

func openKeys(t *testing.T, key string) *apikey.Keys {
	t.Helper()
	path := filepath.Join(t.TempDir(), "keys")
	if err := os.WriteFile(path, []byte("ci "+key+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	keys, err := apikey.Open(path, discardLog)
	if err != nil {
		t.Fatal(err)
	}
	return keys
}

// apply publishes a record. Each annotation has the form "Name: value", without the prefix.
func (e *edge) apply(record *wire.FunctionRecord, annotations ...string) {
	values := map[string]string{}
	for _, annotation := range annotations {
		name, value, _ := strings.Cut(annotation, ": ")
		values["SlimFaas/"+name] = value
	}
	spec, problems := function.Parse(strings.TrimPrefix(record.GetName(), "job/"), values)
	if len(problems) > 0 {
		e.t.Fatalf("parsing the annotations %q: %v", annotations, problems)
	}
	e.seq++
	record.Version = &wire.Version{Epoch: 1, Seq: e.seq}
	record.Namespace = cmp.Or(record.GetNamespace(), "home")
	record.OwnNamespace = "system"
	e.Functions.Apply(record, &spec)
}

func replicasAt(host byte, state wire.ReplicaState) (replicas []*wire.Replica) {
	for _, addr := range addressesOf(host) {
		replicas = append(replicas, &wire.Replica{
			Name:     addr.String(),
			Host:     addr.String(),
			State:    state,
			Identity: &wire.Identity{Addresses: []*wire.OwnAddress{{Ip: addr.String()}}},
		})
	}
	return replicas
}

func (e *edge) addCallers() {
	const ready = wire.ReplicaState_REPLICA_STATE_READY
	e.apply(&wire.FunctionRecord{Name: "trusted", Replicas: replicasAt(replicaHost, ready)})
	e.apply(&wire.FunctionRecord{Name: "untrusted", Replicas: replicasAt(untrustedHost, ready)}, "DefaultTrust: Untrusted")
	e.apply(&wire.FunctionRecord{Name: "neighbor", Namespace: "away", Replicas: replicasAt(awayHost, ready)})
	e.apply(&wire.FunctionRecord{Name: "job/report", Kind: "Job", Replicas: replicasAt(jobHost, ready)})
	stopping := replicasAt(stoppingHost, wire.ReplicaState_REPLICA_STATE_GONE)
	e.apply(&wire.FunctionRecord{Name: "stopping", Replicas: stopping})
}

func portOf(address string) uint32 { return uint32(netip.MustParseAddrPort(address).Port()) }

func (e *edge) addFunctions() {
	host := addressesOf(applicationHost)[1].String()
	listener, err := (&net.ListenConfig{}).Listen(e.t.Context(), "tcp", host+":0")
	if err != nil {
		e.t.Fatal(err)
	}
	application := &httptest.Server{
		Listener: listener,
		Config: &http.Server{
			Handler:           http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}),
			ReadHeaderTimeout: testTimeout,
		},
	}
	application.Start()
	newReplica := func(name string) *wire.Replica {
		return &wire.Replica{
			Name:  name,
			Host:  host,
			Ports: []uint32{portOf(listener.Addr().String())},
			State: wire.ReplicaState_REPLICA_STATE_READY,
		}
	}
	e.t.Cleanup(application.Close)
	add := func(name string, allowFrom []string, annotations ...string) {
		free := testkit.FreeAddresses(e.t, 3)
		for i, kind := range []string{"port", "service", "tcp"} {
			e.ports[entrance{kind, name}] = free[i]
		}
		e.apply(&wire.FunctionRecord{
			Name:            name,
			DesiredReplicas: 2,
			Reason:          "reason of " + name,
			AssignsPorts:    true,
			ListsStreams:    true,
			Ports: []*wire.PortGrant{
				{Port: portOf(free[0])}, {Port: portOf(free[1]), Service: name + ":80"},
				{Port: portOf(free[2]), Tcp: true, AllowFrom: allowFrom},
			},
			Replicas: []*wire.Replica{newReplica("a"), newReplica("b")},
		}, append(annotations, "Host: "+name+".example.com")...)
	}
	add("shop", nil, "PathsStartWithVisibility: Private:/admin", "SubscribeEvents: Public:shop,Private:private",
		"SubscribeStream: Public:public,Private:private")
	add("vault", []string{"127.0.0.0/8"}, "DefaultVisibility: Private",
		"PathsStartWithVisibility: Public:/hook,Private:/admin", "SubscribeEvents: Public:vault")
	add("keyed", nil, "RequireKey: true")
	for name, annotation := range map[string]string{ // these have no Service
		"api":  "PathsStartWithVisibility: Private:/admin",
		"wiki": "Host: wiki.example.com/docs",
	} {
		e.apply(&wire.FunctionRecord{Name: name, Replicas: []*wire.Replica{newReplica("a")}}, annotation)
	}
	e.apply(&wire.FunctionRecord{
		Name:     "backend",
		Replicas: []*wire.Replica{newReplica("a")},
		Ports:    []*wire.PortGrant{{Port: 1, Service: "backend:80"}},
	})
	e.apply(&wire.FunctionRecord{Name: "inner", Replicas: []*wire.Replica{newReplica("a")}},
		"DefaultVisibility: Private", "PathsStartWithVisibility: Public:/hook")
	e.apply(&wire.FunctionRecord{Name: "partner"}, "RequireKey: partner")
	e.apply(&wire.FunctionRecord{Name: "typo"}, "DefaultVisibilty: Private")
	e.apply(&wire.FunctionRecord{Name: "vanished"}, "Host: vanished.example.com")
	e.apply(&wire.FunctionRecord{Name: "vanished", Deleted: true})
}

func (e *edge) openPorts() {
	manager := ports.New(ports.Options{
		Functions:   e.Functions,
		AccessRules: e.API.AccessRules,
		Allowed:     function.PortRanges{{First: 2, Last: 65535}},
		Calls:       e.Calls,
		HTTPServer:  e.Server,
		OnChange:    func() {},
		Log:         discardLog,
	})
	e.Functions.IsOwnAddress = manager.IsOwnAddress
	for via := range e.ports {
		manager.OnFunctionChanged(via.function)
	}
	var running sync.WaitGroup
	running.Go(func() { manager.Run(e.t.Context(), ports.Addresses{Host: "127.0.0.1"}) })
	e.t.Cleanup(func() {
		running.Wait()
		manager.Drain(0)
	})
	testkit.Eventually(e.t, testTimeout, "the ports are open", func() bool {
		return len(manager.Stats().Open) == len(e.ports)
	})
}

// outcome sends one request, and returns a cell of the table.
func (e *edge) outcome(r row, via entrance, c caller, method, target string) string {
	e.admittedAs = ""
	status, response := e.send(via, c, newRequest(method, target, slices.Concat(c.headers, r.headers)))
	switch {
	case status >= http.StatusMultipleChoices:
		return strconv.Itoa(status)
	case status == 0 || !strings.Contains(response, r.shows):
		return "no"
	}
	return cmp.Or(e.admittedAs, "yes")
}

func newRequest(method, target string, headers []string) *http.Request {
	var body io.Reader
	if method == http.MethodPost {
		body = strings.NewReader(`{"Schedule":"0 8 * * *","Args":[]}`)
	}
	request := httptest.NewRequest(method, target, body)
	request.Header.Set("Content-Type", "application/json")
	for _, header := range headers {
		name, value, _ := strings.Cut(header, ": ")
		request.Header.Set(name, value)
	}
	request.Host = cmp.Or(request.Header.Get("Host"), "slimfaas")
	return request
}

// send returns the status of the response, or 0 if there is none, and its text.
func (e *edge) send(via entrance, c caller, request *http.Request) (status int, text string) {
	handler := e.API.PublicHandler()
	switch via.kind {
	case "port", "service", "tcp":
		return e.sendToPort(e.ports[via], c, request)
	case "host":
		request.Host = via.function + ".example.com"
	case "internal":
		handler = e.API.InternalHandler()
	case "workers":
		handler = e.workers
	}
	request.RemoteAddr = remoteAddrOf(c.host)
	recorder := httptest.NewRecorder()
	handler.ServeHTTP(recorder, request)
	return recorder.Code, fmt.Sprint(recorder.Header(), recorder.Body)
}

func (e *edge) sendToPort(address string, c caller, request *http.Request) (status int, header string) {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: addressesOf(c.host)[1].AsSlice()}}
	conn, err := dialer.DialContext(e.t.Context(), "tcp", address)
	if err != nil {
		e.t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(testTimeout))
	_ = request.Write(conn) // a refused connection shows when it is read
	response, err := http.ReadResponse(bufio.NewReader(conn), request)
	if err != nil {
		return 0, ""
	}
	defer response.Body.Close()
	return response.StatusCode, fmt.Sprint(response.Header)
}
