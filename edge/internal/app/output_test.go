package app

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/program/settings"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/socket"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	marker      = "postgres://app:marker@db" // what the function shop prints
	callerKey   = "caller-0123456789abcdef"
	operatorKey = "operator-0123456789abcdef"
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
)

// A reader is a kind of caller in the decision table of package access.
type reader struct {
	name    string
	host    byte
	headers []string
	// statusOn and errorsOn name the listeners whose status routes and errors may show the marker, or are "all".
	statusOn, errorsOn string
}

var fromPage = []string{"User-Agent: Mozilla/5.0", "Sec-Fetch-Site: same-origin", "Origin: https://page.example"}

var readers = []reader{
	{"anon", externalHost, nil, "", ""},
	{"key", externalHost, []string{"SlimFaas-Api-Key: " + callerKey}, "", ""},
	{"proxy", proxyHost, []string{"X-Forwarded-For: 203.0.113.1"}, "", ""},
	{"page", internalHost, fromPage, "", ""},
	{"untr", untrustedHost, nil, "", ""},
	{"away", awayHost, nil, "", ""},
	{"relay", replicaHost, fromPage, "", ""},
	{"fwd", replicaHost, []string{"X-Forwarded-For: 203.0.113.1"}, "all", ""},
	{"stop", stoppingHost, nil, "all", ""},
	{"repl", replicaHost, nil, "all", ""},
	{"job", jobHost, nil, "all", ""},
	{"net", internalHost, nil, "all", "all"},
	{"local", loopbackHost, nil, "internal", "internal"},
	{"opnet", operatorHost, nil, "internal", ""},
	{"opkey", externalHost, []string{"SlimFaas-Api-Key: " + operatorKey}, "all", "all"},
}

// addressOf returns a caller's address. Only a simulation can use other addresses than those of loopback.
func addressOf(host byte) netip.Addr {
	if host == loopbackHost || !socket.IsSimulated() {
		return netip.AddrFrom4([4]byte{127, 0, 0, host})
	}
	return netip.AddrFrom4([4]byte{192, 0, 2, host})
}

func TestReadersAreThoseOfDecisionTable(t *testing.T) {
	t.Parallel()
	table, err := os.ReadFile("../access/testdata/decisions.txt")
	if err != nil {
		t.Fatal(err)
	}
	names := strings.Fields(string(regexp.MustCompile(`(?m)^ +anon +key .*`).Find(table)))
	if !slices.EqualFunc(readers, names, func(r reader, name string) bool { return r.name == name }) {
		t.Errorf("readers must be %v", names)
	}
}

// startCrashingEdge runs an edge without a queue, whose function shop crashes and fails its health check. With isOpen,
// all that can be is public.
func startCrashingEdge(t *testing.T, isOpen bool, ports ...*wire.PortGrant) *App {
	t.Helper()
	keysFile := func(key string) string {
		path := filepath.Join(t.TempDir(), "keys")
		if err := os.WriteFile(path, []byte("ci "+key+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	queue := testkit.FreeAddresses(t, 1)[0]
	env := []string{
		"EDGE_QUEUE_API=http://" + queue, "EDGE_BUS_URLS=nats://" + queue, "EDGE_OPERATOR_KEYS_FILE=" + keysFile(operatorKey),
		"EDGE_LISTEN_PORTS=1-65535", "EDGE_DRAIN=1s", "EDGE_DRAIN_DELAY=0s",
	}
	for _, listener := range []string{"PUBLIC", "INTERNAL", "ADMIN", "WEBSOCKET", "PEER"} {
		env = append(env, "EDGE_"+listener+"_ADDRESS=127.0.0.1:0")
	}
	if isOpen {
		env = append(env, "EDGE_API_KEYS_FILE="+keysFile(callerKey), "EDGE_INTERNAL_ON_PUBLIC=true",
			"EDGE_DATA_VISIBILITY=Public", "EDGE_STREAMS_VISIBILITY=Public", "EDGE_SHOW_OUTPUT=true")
	}
	var groups struct {
		Listen  Listen
		Links   QueueLinks
		Access  Access
		Sync    Sync
		Async   Async
		Data    Data
		Workers WorkerSettings
		Drain   Drain
	}
	if warnings, err := settings.Load("EDGE_", &groups, env); err != nil || len(warnings) > 0 {
		t.Fatal(warnings, err)
	}
	network := func(host byte) netip.Prefix { return netip.PrefixFrom(addressOf(host), 32) }
	a, err := New(t.Context(), Options{
		Name:    "edge-0",
		Listen:  groups.Listen,
		Links:   groups.Links,
		Access:  groups.Access,
		Sync:    groups.Sync,
		Async:   groups.Async,
		Data:    groups.Data,
		Workers: groups.Workers,
		Drain:   groups.Drain,
		AccessRules: access.Rules{
			TrustedProxies:    []netip.Prefix{network(proxyHost)},
			InternalNetworks:  []netip.Prefix{network(proxyHost), network(internalHost)},
			OperatorNetworks:  []netip.Prefix{network(operatorHost)},
			OperatorsOnPublic: isOpen,
		},
	}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(a.Close)
	if err := a.Listen(t.Context()); err != nil {
		t.Fatal(err)
	}
	publishFunctions(t, a, ports)
	var running sync.WaitGroup
	running.Go(func() { _ = a.Run(t.Context()) })
	t.Cleanup(running.Wait)
	return a
}

func publishFunctions(t *testing.T, a *App, ports []*wire.PortGrant) {
	var seq uint64
	publish := func(record *wire.FunctionRecord, annotations map[string]string) {
		spec, problems := function.Parse("f", annotations)
		if len(problems) > 0 {
			t.Fatal(problems)
		}
		seq++
		record.Specification, _ = json.Marshal(spec)
		record.Version = &wire.Version{Epoch: 1, Seq: seq}
		record.Namespace = cmp.Or(record.GetNamespace(), "home")
		record.OwnNamespace = "system"
		a.functionTable.Apply(record)
	}
	at := func(host byte, state wire.ReplicaState) []*wire.Replica {
		ip := addressOf(host).String()
		return []*wire.Replica{
			{Name: ip, Host: ip, State: state, Identity: &wire.Identity{Addresses: []*wire.OwnAddress{{Ip: ip}}}},
		}
	}
	const ready, pending = wire.ReplicaState_REPLICA_STATE_READY, wire.ReplicaState_REPLICA_STATE_PENDING
	publish(&wire.FunctionRecord{Name: "trusted", Replicas: at(replicaHost, ready)}, nil)
	publish(&wire.FunctionRecord{Name: "untrusted", Replicas: at(untrustedHost, ready)},
		map[string]string{"SlimFaas/DefaultTrust": "Untrusted"})
	publish(&wire.FunctionRecord{Name: "neighbor", Namespace: "away", Replicas: at(awayHost, ready)}, nil)
	publish(&wire.FunctionRecord{Name: "job/report", Kind: "Job", Replicas: at(jobHost, ready)}, nil)
	publish(&wire.FunctionRecord{Name: "stopping", Replicas: at(stoppingHost, wire.ReplicaState_REPLICA_STATE_GONE)}, nil)
	publish(&wire.FunctionRecord{
		Name:            "shop",
		DesiredReplicas: 3,
		AssignsPorts:    true,
		Ports:           ports,
		LastFailedStart: &wire.FailedStart{Cause: "Crashed", Detail: "exit status 1: " + marker, AtUnixMs: 1},
		Replicas: []*wire.Replica{
			{Name: "crashed", State: pending, Cause: "Crashed", CrashCount: 1, Detail: "exit status 1: " + marker},
			{Name: "unhealthy", State: pending, Cause: "Unhealthy", Detail: "its health check failed: " + marker},
			{Name: "without-cause", State: pending, Detail: marker + "; crash 2"},
		},
	}, map[string]string{
		"SlimFaas/Host": "shop.localhost", "SlimFaas/WaitingPage": "true", "SlimFaas/SubscribeEvents": "Public:shop",
	})
	a.functionTable.MarkSynced()
}

// documentedRequests returns a method and a target for every operation of the OpenAPI document, and for the
// variants that report more.
func documentedRequests(t *testing.T) []string {
	t.Helper()
	var document struct{ Paths map[string]map[string]any }
	text, err := os.ReadFile("../../../docs/reference/openapi.json")
	if err != nil || json.Unmarshal(text, &document) != nil || len(document.Paths) == 0 {
		t.Fatalf("reading the OpenAPI document: %v", err)
	}
	requests := []string{"GET /?troubles", "GET /?troubles&checks", "GET /live?once", "GET /wake-function/shop?wait=1s"}
	for path, operations := range document.Paths {
		path = regexp.MustCompile(`\{\w+Id}`).ReplaceAllString(path, "0199a0c4-0000-7000-8000-000000000000")
		path = regexp.MustCompile(`\{\w+}`).ReplaceAllString(path, "shop")
		for method := range operations {
			requests = append(requests, strings.ToUpper(method)+" "+path)
		}
	}
	slices.Sort(requests)
	return requests
}

// An entrance is a listener, or a host name on one.
type entrance struct{ name, address, host string }

// read returns the response to a request, or as much of a stream as has arrived in some seconds. It returns "" if the
// edge is still waiting for its queue by then.
func (r reader) read(ctx context.Context, client *http.Client, via entrance, target string, isNavigation bool) string {
	timeout := testkit.Deadline
	if socket.IsSimulated() {
		timeout = 5 * time.Second
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	method, path, _ := strings.Cut(target, " ")
	request, _ := http.NewRequestWithContext(ctx, method, "http://"+via.address+path, nil)
	request.Host = via.host
	headers := append([]string{"Prefer: wait=0"}, r.headers...)
	if isNavigation {
		headers = append(headers, "Accept: text/html", "Sec-Fetch-Mode: navigate", "Sec-Fetch-Dest: document")
	}
	for _, header := range headers {
		name, value, _ := strings.Cut(header, ": ")
		request.Header.Set(name, value)
	}
	response, err := client.Do(request)
	if err != nil {
		return ""
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body)
	return fmt.Sprint(response.Status, response.Header, string(body))
}

// rule says whether a response may have the marker, and whether it must.
func (r reader) rule(via entrance, request string) (may, must bool) {
	isOn := func(listeners string) bool { return listeners == "all" || listeners == via.name }
	isOperator := r.name == "opkey" || r.statusOn == "internal"
	_, path, _ := strings.Cut(request, " ")
	switch {
	case via.name == "host" || via.name == "port":
		return isOn(r.errorsOn), isOn(r.errorsOn) && request == "GET /"
	case via.name != "public" && via.name != "internal", path == "/metrics":
		return false, false
	case strings.HasPrefix(path, "/function/"), strings.HasPrefix(path, "/wake-function/"):
		return isOn(r.errorsOn), isOn(r.errorsOn) && request == "GET /function/shop/shop"
	}
	diagnostics := []string{"GET /explain/shop", "GET /activity/shop", "GET /live?once", "GET /?troubles&checks"}
	isDiagnosis := isOperator && via.name == "internal" && slices.Contains(diagnostics, request)
	return isOn(r.statusOn), isOn(r.statusOn) && (request == "GET /" || isDiagnosis)
}

// checkMarker sends every documented request to an entrance, as every kind of caller.
func checkMarker(t *testing.T, via entrance) {
	requests := documentedRequests(t)
	var callers sync.WaitGroup
	for _, r := range readers {
		callers.Go(func() {
			dialer := socket.Dialer{Dialer: net.Dialer{LocalAddr: &net.TCPAddr{IP: addressOf(r.host).AsSlice()}}}
			client := &http.Client{Transport: &http.Transport{DialContext: dialer.DialContext}}
			defer client.CloseIdleConnections()
			for _, request := range requests {
				may, must := r.rule(via, request)
				response := r.read(t.Context(), client, via, request, false)
				if strings.HasPrefix(request, "GET ") && !may {
					response += r.read(t.Context(), client, via, request, true)
				}
				hasMarker := strings.Contains(response, marker)
				if (hasMarker && !may) || (!hasMarker && must) || (request == "GET /" && response == "") {
					t.Errorf("%s, %s, %s: the marker is shown: %t\n%.2000s", via.name, r.name, request, hasMarker, response)
				}
			}
		})
	}
	callers.Wait()
}

func TestOnlyPermittedCallersSeeOutputOfReplicas(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	for name, isOpen := range map[string]bool{"default": false, "open": true} {
		t.Run(name, func(t *testing.T) {
			testkit.Simulate(t, func(t *testing.T) {
				a := startCrashingEdge(t, isOpen)
				for _, via := range []entrance{
					{"public", a.PublicAddr().String(), "slimfaas"}, {"host", a.PublicAddr().String(), "shop.localhost"},
					{"internal", a.InternalAddr().String(), "slimfaas"}, {"admin", a.AdminAddr().String(), "slimfaas"},
					{"workers", a.servers.worker.Addr().String(), "slimfaas"}, {"peer", a.servers.peer.Addr().String(), "slimfaas"},
				} {
					checkMarker(t, via)
				}
			})
		})
	}
	t.Run("port", func(t *testing.T) { // ports need real sockets
		t.Parallel()
		address := testkit.FreeAddresses(t, 1)[0]
		a := startCrashingEdge(t, false, &wire.PortGrant{Port: uint32(netip.MustParseAddrPort(address).Port())})
		testkit.Eventually(t, testkit.Deadline, "the port is open", func() bool { return len(a.functionPorts.Stats().Open) == 1 })
		checkMarker(t, entrance{"port", address, "slimfaas"})
	})
}
