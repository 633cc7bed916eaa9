package e2e

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/integration/internal/proxies"
	"github.com/slimfaas/slimfaas/integration/internal/testnet"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

const (
	oldProxyIP = "192.0.2.1"
	newProxyIP = "198.51.100.1"
	visitorIP  = "203.0.113.1"
	// dnsChangeLimit is how soon a change in DNS must take effect.
	dnsChangeLimit = 5 * time.Second

	seenAsVisitor = "200 " + visitorIP
	redirected    = "308 "
)

// TestProxyTrustedByName replaces Traefik under load, before an application that redirects to HTTPS. Within five
// seconds, the new address must be trusted and the old one must not.
func TestProxyTrustedByName(t *testing.T) {
	if proxies.Find("traefik") == "" {
		t.Skip("traefik is not installed (conda-forge has it)")
	}
	if !testnet.Isolate(t, oldProxyIP, newProxyIP, visitorIP) {
		return
	}
	const proxyName = "traefik.test."
	dns := testnet.StartDNS(t)
	c := startHTTPSOnlyApplication(t)
	_, edgePort, _ := net.SplitHostPort(strings.TrimPrefix(c.URL(0), "http://"))
	oldURL, oldPID := startTraefikAt(t, oldProxyIP, edgePort)
	newURL, _ := startTraefikAt(t, newProxyIP, edgePort)
	visitor := newVisitor(visitorIP)
	await := func(limit time.Duration, client *http.Client, url, want string) {
		t.Helper()
		c.Eventually(limit, url+" responds with "+want, func() error { return visit(t.Context(), client, url, want) })
	}

	// The name does not exist yet. Although Traefik is in EDGE_INTERNAL_CIDRS, its visitors are external.
	await(time.Minute, visitor, oldURL+"open/", redirected)
	await(time.Minute, visitor, newURL+"open/", redirected)
	await(dnsChangeLimit, visitor, newURL+"closed/", "404 ")

	dns.SetAddress(proxyName, oldProxyIP)
	await(dnsChangeLimit, visitor, oldURL+"open/", seenAsVisitor)
	// This client on the old proxy's address keeps its connection, on which the edge has cached its identity.
	successor := newVisitor(oldProxyIP)
	directURL := c.URL(0) + "/function/open/"
	await(dnsChangeLimit, successor, directURL, "200 "+oldProxyIP)

	load := startVisitorLoad(t, oldURL+"open/")
	load.awaitRequests(t)
	load.mayRedirect.Store(true)
	dns.SetAddress(proxyName, newProxyIP)
	changedAt := time.Now()
	load.url.Store(newURL + "open/")
	await(dnsChangeLimit, visitor, newURL+"open/", seenAsVisitor)
	await(dnsChangeLimit, successor, directURL, redirected)
	elapsed := time.Since(changedAt)
	testkit.CheckDuration(t, "dns_change", elapsed, dnsChangeLimit)
	load.mayRedirect.Store(false)
	load.awaitRequests(t)
	if err := syscall.Kill(oldPID, syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if err := visit(t.Context(), newVisitor(oldProxyIP), directURL, redirected); err != nil {
		t.Errorf("a new client on the old address: %v", err)
	}
	report, _ := harness.RunEdgeClient(t, c.URL(0), "", "doctor") // it exits with 1, because there are no API keys
	if !strings.Contains(report, "traefik.test is "+newProxyIP) {
		t.Errorf("doctor does not show the new address:\n%s", report)
	}

	dns.Silence()
	testkit.Eventually(t, time.Minute, "the edge logs a DNS timeout", func() bool {
		return strings.Contains(c.Log("edge-0"), "no response from the DNS server")
	})
	load.awaitRequests(t)
	load.stop()
	t.Logf("the change in DNS took effect after %s; %d requests", elapsed, load.completed.Load())

	dns.SetAddress(proxyName, "")
	await(dnsChangeLimit, visitor, newURL+"open/", redirected)
}

// startHTTPSOnlyApplication runs the functions open and closed, which respond with their client's address.
func startHTTPSOnlyApplication(t *testing.T) *cluster.Cluster {
	t.Helper()
	application := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/health" && r.Header.Get("X-Forwarded-Proto") != "https" {
			http.Redirect(w, r, "https://"+proxyHost, http.StatusPermanentRedirect)
			return
		}
		_, _ = io.WriteString(w, r.Header.Get("X-Forwarded-For"))
	}))
	t.Cleanup(application.Close)
	return cluster.Start(t, cluster.Options{
		Queues: 1,
		Env:    []string{"EDGE_TRUSTED_PROXIES=traefik.test", "EDGE_INTERNAL_CIDRS=127.0.0.1," + newProxyIP},
		Functions: harness.NewRecords(t).FunctionsYAML(
			harness.Function{Name: "open", DebugURL: application.URL},
			harness.Function{
				Name:        "closed",
				DebugURL:    application.URL,
				Annotations: map[string]string{"DefaultVisibility": "Private"},
			}),
	})
}

// startTraefikAt runs the manual's example with TLS. Traefik connects to the edge at ip, and therefore from ip.
func startTraefikAt(t *testing.T, ip, edgePort string) (functionsURL string, pid int) {
	t.Helper()
	dir := t.TempDir()
	routes := writeFile(t, dir, "slimfaas.yaml", readExample(t, "traefik.yaml", "127.0.0.1:5000", ip+":"+edgePort))
	file := writeFile(t, dir, "traefik.yaml", "global: {checkNewVersion: false, sendAnonymousUsage: false}\n"+
		readExample(t, "traefik-static.yaml", `":80"`, ip+":443", "/etc/traefik/slimfaas.yaml", routes,
			"    http:\n", "    http:\n      tls: {}\n"))
	return "https://" + ip + "/function/", proxies.Start(t, proxies.Find("traefik"), "--configFile="+file)
}

func newVisitor(ip string) *http.Client {
	return &http.Client{
		Timeout:       testkit.Deadline,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: &http.Transport{
			DialContext:     (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(ip)}}).DialContext,
			TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, // Traefik generates its certificate
		},
	}
}

// visit sends a request that claims to use HTTPS, and checks that its status and body begin as one of the allowed.
func visit(ctx context.Context, client *http.Client, url string, allowed ...string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	request.Header.Set("X-Forwarded-Proto", "https")
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		return err
	}
	got := fmt.Sprintf("%d %s", response.StatusCode, body)
	for _, want := range allowed {
		if strings.HasPrefix(got, want) {
			return nil
		}
	}
	return fmt.Errorf("got %q, want %q", got, allowed)
}

// visitorLoad sends requests without pause, and fails the test if the application does not see their visitor.
type visitorLoad struct {
	url         atomic.Value
	mayRedirect atomic.Bool
	completed   atomic.Int64
	stop        func()
}

func startVisitorLoad(t *testing.T, url string) *visitorLoad {
	ctx, cancel := context.WithCancel(t.Context())
	var visitors sync.WaitGroup
	load := &visitorLoad{stop: func() {
		cancel()
		visitors.Wait()
	}}
	t.Cleanup(load.stop)
	load.url.Store(url)
	for range 8 {
		visitors.Go(func() {
			for client := newVisitor(visitorIP); ctx.Err() == nil; load.completed.Add(1) {
				allowed := []string{seenAsVisitor}
				// A request to the old proxy may still be on its way when DNS changes.
				mayRedirect := load.mayRedirect.Load()
				target := load.url.Load().(string)
				if mayRedirect || load.mayRedirect.Load() || target == url {
					allowed = append(allowed, redirected)
				}
				if err := visit(ctx, client, target, allowed...); err != nil && ctx.Err() == nil {
					t.Error(err)
					return
				}
			}
		})
	}
	return load
}

func (l *visitorLoad) awaitRequests(t *testing.T) {
	t.Helper()
	target := l.completed.Load() + 200
	testkit.Eventually(t, time.Minute, "the load continues", func() bool { return l.completed.Load() >= target })
}
