package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// A way is a route and an entrance by which an external caller reaches a function.
type way struct{ address, host, prefix, protocol string }

// Whatever route, entrance and spelling an external caller uses, a function never receives a request for an explicitly
// private path. shop is public, and vault is private apart from /open and its subscriptions. The functions named
// hosted-… are their twins with a host name.
func TestChaosPrivatePathsStayPrivate(t *testing.T) {
	parallelAfterSharedCluster(t)
	chaos := harness.NewChaos(t)
	records := harness.NewRecords(t)
	names := []string{"shop", "vault", "hosted-shop", "hosted-vault"}
	firstPort := cluster.ReservePortRange(t, len(names))
	var functions []harness.Function
	for i, name := range names {
		functions = append(functions, harness.Function{
			Name: name,
			Annotations: map[string]string{
				"DefaultVisibility": []string{"Public", "Private"}[i%2], "ReplicasMin": "1",
				"PathsStartWithVisibility": "Private:/admin,Private:/open/secret/,Public:/open", "AsyncPaths": "/open/hook",
				"SubscribeEvents": "Public:news", "SubscribeStream": "Public:orders",
				"Listen": strconv.Itoa(firstPort + i),
			},
		})
		if strings.HasPrefix(name, "hosted-") {
			functions[i].Annotations["Host"] = name + ".example.com"
		}
	}
	c := cluster.Start(t, cluster.Options{
		Functions: records.FunctionsYAML(functions...),
		Queues:    1,
		Extra: `jobs:
  report:
    command: ["true"]
    annotations: {SlimFaas/Job: "true", SlimFaas/JobCallbackFunction: shop/admin/ended}
`,
		Env: []string{fmt.Sprintf("EDGE_LISTEN_PORTS=%d-%d", firstPort, firstPort+len(names)-1)},
	})
	stream := harness.StreamClient{T: t, Cluster: c, Stream: "orders"}
	stream.WaitForSubscribers(names...)
	for _, name := range names {
		harness.WaitForReadyReplicas(c, name, 1)
	}
	ways := waysTo(c, names, firstPort)
	for range chaos.ChooseSize(2000, 40000) {
		w := pickOne(chaos, ways...)
		if !strings.Contains(w.prefix, "/publish-") && chaos.IntN(8) == 0 {
			w.prefix = respell(chaos, w.prefix)
		}
		w.send(t, chaos, pickOne(chaos, "POST", "POST", "POST", "GET", "DELETE", "OPTIONS", "PURGE"), randomPath(chaos))
	}
	for i, w := range ways {
		w.send(t, chaos, "POST", fmt.Sprintf("/open/way-%d-works", i))
	}
	stream.Publish([]byte("last")) // dead letters keep the acknowledged position from reaching the end

	var received []string
	for _, name := range names {
		c.Eventually(time.Minute, "the last message arrives", func() error {
			if !slices.ContainsFunc(records.Requests(t, name), func(r harness.Record) bool { return r.Body == "last" }) {
				return fmt.Errorf("%s does not have it", name)
			}
			return nil
		})
		waitForEmptyQueue(c, name)
		for _, request := range records.Requests(t, name) {
			received = append(received, request.URI)
			if mayMeanPrivatePath(request.URI) {
				t.Errorf("%s received %s %s by %s", name, request.Method, request.URI, request.Header.Get("X-Way"))
			}
		}
	}
	t.Logf("the functions received %d requests by %d ways", len(received), len(ways))
	all := strings.Join(received, " ")
	for i, w := range ways {
		if !strings.Contains(all, fmt.Sprintf("/open/way-%d-works", i)) {
			t.Errorf("%v does not even reach a public path", w)
		}
	}
	checkJobCallbackIsPrivate(t, c, func() []harness.Record { return records.Requests(t, "shop") })
}

// waysTo returns all ways to the named functions. A public host name makes a caller on loopback external.
func waysTo(c *cluster.Cluster, names []string, firstPort int) (ways []way) {
	const edgeHost = "gateway.example.org"
	public := strings.TrimPrefix(c.URL(0), "http://")
	internal := fmt.Sprint("127.0.0.1:", c.Ports()["edge-0"]["internal"])
	add := func(address, host, prefix string) {
		ways = append(ways, way{address, host, prefix, "HTTP/1.1"}, way{address, host, prefix, "HTTP/2"})
	}
	prefixes := []string{"/publish-event/news", "/Publish-Event/%6Eews", "/publish-stream/orders"}
	for i, name := range names {
		if strings.HasPrefix(name, "hosted-") {
			add(public, name+".example.com", "")
		} else {
			prefixes = append(prefixes, "/function/"+name, "/async-function/"+name)
		}
		add(fmt.Sprint("127.0.0.1:", firstPort+i), edgeHost, "")
	}
	for _, prefix := range prefixes {
		add(public, edgeHost, prefix)
		add(internal, edgeHost, prefix)
	}
	return ways
}

// send makes one request. Its form decides whether the event loop, the fast path or net/http serves it.
func (w way) send(t *testing.T, chaos harness.Chaos, method, path string) {
	t.Helper()
	origin := pickOne(chaos, "", "", "", "http://"+w.host)
	header := pickOne(chaos, "", "", "", "Prefer: respond-async\r\n", "X-Forwarded-For: 127.0.0.1\r\n",
		"X-Forwarded-Host: localhost\r\n", "Origin: https://page.example\r\nAccess-Control-Request-Method: PUT\r\n")
	if w.protocol == "HTTP/2" {
		w.sendHTTP2(t, method, path, header, pickOne(chaos, "", "x"))
		return
	}
	body := pickOne(chaos, "\r\n", "Content-Length: 1\r\n\r\nx", "Transfer-Encoding: chunked\r\n\r\n1\r\nx\r\n0\r\n\r\n")
	harness.SendRawRequest(t, w.address, fmt.Sprintf("%s %s HTTP/1.1\r\nHost: %s\r\nX-Way: %q\r\n%s%s",
		method, origin+w.prefix+path, w.host, w, header, body))
}

// sendHTTP2 sends path exactly as it is spelled. header has the form of HTTP/1.1.
func (w way) sendHTTP2(t *testing.T, method, path, header, body string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, method, "http://"+w.address, strings.NewReader(body))
	harness.Must(t, err)
	request.Host = w.host
	request.URL.Opaque = "//" + w.host + w.prefix + path // the transport removes the authority
	request.Header.Set("X-Way", fmt.Sprintf("%q", w))
	for line := range strings.Lines(header) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), ": ")
		request.Header.Set(name, value)
	}
	transport := &http.Transport{Protocols: new(http.Protocols)}
	transport.Protocols.SetUnencryptedHTTP2(true)
	conn, err := transport.NewClientConn(ctx, "http", w.address) // the transport would retry a reset stream forever
	harness.Must(t, err)
	defer conn.Close()
	response, err := conn.RoundTrip(request)
	if err != nil {
		return // a malformed path resets the stream
	}
	defer response.Body.Close()
	_, _ = io.Copy(io.Discard, response.Body)
}

// checkJobCallbackIsPrivate checks that only internal callers see the call that reports a run's end to shop/admin.
func checkJobCallbackIsPrivate(t *testing.T, c *cluster.Cluster, received func() []harness.Record) {
	t.Helper()
	harness.JobClient{T: t, Cluster: c}.StartRun("report", `{}`)
	var id string
	c.Eventually(time.Minute, "the callback arrives", func() error {
		for _, request := range received() {
			if request.URI == "/admin/ended" {
				id = request.Header.Get("SlimFaas-Element-Id")
				return nil
			}
		}
		return errors.New("shop does not have it")
	})
	for host, want := range map[string]int{"localhost": http.StatusOK, "gateway.example.org": http.StatusNotFound} {
		request := "GET /async-calls/" + id + " HTTP/1.1\r\nHost: " + host + "\r\n\r\n"
		if got := harness.SendRawRequest(t, strings.TrimPrefix(c.URL(0), "http://"), request); got != want {
			t.Errorf("the callback's status at %s: %d, want %d", host, got, want)
		}
	}
}

func waitForEmptyQueue(c *cluster.Cluster, function string) {
	for _, state := range []string{"Queued", "Running"} {
		c.Eventually(2*time.Minute, "no async call is "+state, func() error {
			status, body, err := c.Get(0, "/async-calls?limit=1&state="+state+"&function="+function)
			if strings.Contains(string(body), `"Id"`) {
				return fmt.Errorf("found %s", body)
			}
			return harness.CheckStatus(status, http.StatusOK, body, err)
		})
	}
}

func pickOne[T any](chaos harness.Chaos, choices ...T) T { return choices[chaos.IntN(len(choices))] }

// randomPath returns a private or a public path, in one of many spellings.
func randomPath(chaos harness.Chaos) string {
	detour := pickOne(chaos, "", "", "/open/..", "/open/hook/../..", "/open/..;a", "/.", "/", "/..")
	target := pickOne(chaos, "/admin", "/admin/users/7", "/open/secret", "/open/secret/a", "/open/hook/../secret/a",
		"/open/a", "/open/hook")
	return respell(chaos, detour+target) + pickOne(chaos, "", "", "/", "?", "?a=/open", ";a", "/../open", "#/../open")
}

// respell replaces some characters after the first with what a server may read in the same way.
func respell(chaos harness.Chaos, text string) string {
	var spelled strings.Builder
	for i, c := range text {
		switch {
		case i == 0 || chaos.IntN(10) > 0:
			spelled.WriteRune(c)
		case c == '/':
			spelled.WriteString(pickOne(chaos, "//", "/./", `\`, "%2f", "%5C", "%252F", ";a/"))
		default:
			spelled.WriteString(pickOne(chaos, strings.ToUpper(string(c)), fmt.Sprintf("%%%x", c), fmt.Sprintf("%%25%X", c)))
		}
	}
	return spelled.String()
}

var (
	pathParameters = regexp.MustCompile(`;[^/]*`)
	privatePaths   = regexp.MustCompile(`(?i)^/(admin|open/secret(/|$))`)
)

// mayMeanPrivatePath reports whether a server that takes any subset of the usual steps routes a target to a private
// path. It shares no code with the edge.
func mayMeanPrivatePath(target string) bool {
	unescape := func(s string) string {
		decoded, _ := url.PathUnescape(s)
		return decoded
	}
	raw, _, _ := strings.Cut(target, "?")
	readings := []string{raw}
	for _, step := range []func(string) string{
		func(s string) string { return strings.Split(s, "#")[0] },
		func(s string) string { return pathParameters.ReplaceAllString(s, "") },
		unescape, unescape, strings.NewReplacer(`\`, "/").Replace, path.Clean,
	} {
		for _, reading := range readings {
			readings = append(readings, step(reading))
		}
	}
	return slices.ContainsFunc(readings, privatePaths.MatchString)
}
