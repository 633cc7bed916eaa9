package integration

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/gorilla/websocket"

	"github.com/slimfaas/slimfaas/integration/cluster"
	"github.com/slimfaas/slimfaas/integration/dialin"
)

// partnerKey is the API key of the key holder "partner".
const partnerKey = "partner-0123456789abcdef"

// externalIP is a loopback address that counts as external when EDGE_INTERNAL_CIDRS is 127.0.0.1.
var externalIP = net.IPv4(127, 0, 0, 2)

// dialRaw opens a TCP connection and sends request on it. The connection is closed when the test ends.
func dialRaw(t *testing.T, address, request string) net.Conn {
	t.Helper()
	conn, err := (&net.Dialer{}).DialContext(t.Context(), "tcp", address)
	must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	_, err = conn.Write([]byte(request))
	must(t, err)
	return conn
}

// dialWebSocket attempts a WebSocket upgrade and returns the response status. The connection is nil unless
// the status is 101.
func (w WorkerCluster) dialWebSocket(url string, from net.IP, header http.Header) (*websocket.Conn, int) {
	w.t.Helper()
	dialer := websocket.Dialer{NetDialContext: (&net.Dialer{LocalAddr: &net.TCPAddr{IP: from}}).DialContext}
	//nolint:bodyclose // the WebSocket library closes the body
	ws, resp, err := dialer.DialContext(w.t.Context(), url, header)
	if resp == nil {
		w.t.Fatal(err)
	}
	if ws != nil {
		w.t.Cleanup(func() { _ = ws.Close() })
		must(w.t, ws.SetReadDeadline(time.Now().Add(workerTimeout)))
	}
	return ws, resp.StatusCode
}

// sendAndReceive sends text, unless it is empty, and returns the next message. If the edge closes the
// connection, it returns "closed" and the close code.
func sendAndReceive(ws *websocket.Conn, text string) string {
	if text != "" {
		_ = ws.WriteMessage(websocket.TextMessage, []byte(text)) // a failure shows up in the read
	}
	_, respBody, err := ws.ReadMessage()
	if closed, ok := errors.AsType[*websocket.CloseError](err); ok {
		return fmt.Sprint("closed ", closed.Code)
	} else if err != nil {
		return err.Error()
	}
	return string(respBody)
}

func registerMessage(name string) string {
	return fmt.Sprintf(`{"type":0,"correlationId":"c1","payload":{"functionName":%q,"more":{"a":1}}}`, name)
}

// registerRaw registers a worker on a plain WebSocket connection, which it returns.
func (w WorkerCluster) registerRaw(name string) (ws *websocket.Conn) {
	w.t.Helper()
	w.c.Eventually(workerTimeout, name+" is registered", func() error {
		ws, _ = w.dialWebSocket(w.workerURL(0), nil, nil)
		got := sendAndReceive(ws, registerMessage(name))
		if !strings.HasPrefix(got, `{"type":1,"correlationId":"c1","payload":{"success":true,"error":null,`) {
			return errors.New(got)
		}
		return nil
	})
	return ws
}

func testRejectedRegistrations(w WorkerCluster) {
	status, _, body := getRoot(w.t, "http"+w.workerURL(0)[len("ws"):], nil)
	if status != 400 || !strings.Contains(body, "Expected a WebSocket request.") {
		w.t.Errorf("without an upgrade: %d %s", status, body)
	}
	if _, status := w.dialWebSocket(w.workerURL(0)+"?maxMessage=big", nil, nil); status != 400 {
		w.t.Errorf("a limit that is no number: %d", status)
	}
	const first = `{"dependsOn":["a","b"],"subscribeEvents":[{"name":"x"},{"name":"y"}],"numberParallelRequest":4}`
	w.startWorker(dialin.Config{URL: w.edgeURLs(0), Name: "twins", Configuration: first})
	w.startWorker(dialin.Config{
		URL: w.edgeURLs(1), Name: "TWINS",
		Configuration: `{"dependsOn":["b","a"],"subscribeEvents":["y","x"],"numberParallelRequest":4}`,
	})
	w.wantRejected(dialin.Config{URL: w.edgeURLs(2), Name: "Twins", Configuration: strings.Replace(first, "4", "5", 1)},
		"Function 'Twins' already has registered clients with a different configuration. All WebSocket clients")
	for name, want := range map[string]string{
		" ":                    "Invalid register payload: functionName is required.",
		"Deployed":             "Function 'Deployed' is already declared as a Kubernetes deployment. WebSocket",
		"deployed.integration": "is already declared as a Kubernetes deployment",
		"my job":               "may have letters, digits",
	} {
		w.wantRejected(dialin.Config{URL: w.edgeURLs(1), Name: name}, want)
	}
	ws := w.registerRaw("once")
	got := sendAndReceive(ws, registerMessage("twice"))
	if !strings.Contains(got, `"success":false,"error":"This connection is already registered."`) {
		w.t.Errorf("a second registration: %s", got)
	}
	w.wantStatus(0, http.MethodGet, "/status-function/twice", nil, 404)
}

func testInvalidWorkerMessages(w WorkerCluster) {
	w.startWorker(dialin.Config{URL: w.edgeURLs(0), Name: "bystander", Sync: echoHandler})
	ws := w.registerRaw("sloppy")
	for _, frame := range [][]byte{
		{}, {0x21, 'a'}, dialin.Frame(0x21, "nobody", []byte("a")), dialin.Frame(0x77, "", nil),
	} {
		must(w.t, ws.WriteMessage(websocket.BinaryMessage, frame))
	}
	for _, text := range []string{`{"type":99}`, `{}`, `[1]`, `{"type":3,"payload":{"elementId":"nobody"}}`} {
		must(w.t, ws.WriteMessage(websocket.TextMessage, []byte(text)))
	}
	got := sendAndReceive(ws, `{"type":5,"correlationId":"p","new":true}`)
	if got != `{"type":6,"correlationId":"p","payload":null}` {
		w.t.Errorf("after what is ignored, a ping gets %s", got)
	}
	text := func(s string) func(*websocket.Conn) {
		return func(ws *websocket.Conn) { _ = ws.WriteMessage(websocket.TextMessage, []byte(s)) }
	}
	for what, c := range map[string]struct {
		send func(*websocket.Conn)
		want string
	}{
		"a length beyond the message": {func(ws *websocket.Conn) {
			_ = ws.WriteMessage(websocket.BinaryMessage, dialin.Frame(0x21, "a", make([]byte, 100))[:50])
		}, "closed 1007"},
		"deep JSON":   {text(strings.Repeat(`{"a":`, 100) + "1" + strings.Repeat("}", 100)), "closed 1007"},
		"a long text": {text(`"` + strings.Repeat("a", 1<<20) + `"`), "closed 1009"},
		"a message of 1 GB": {func(ws *websocket.Conn) {
			head := binary.BigEndian.AppendUint64([]byte{0x82, 0x80 | 127}, 1e9)
			_, _ = ws.NetConn().Write(append(head, make([]byte, 1<<20)...))
		}, "closed 1009"},
	} {
		ws := w.registerRaw("sloppy")
		c.send(ws)
		if sendAndReceive(ws, "") != c.want {
			w.t.Errorf("%s: %s, want %s", what, sendAndReceive(ws, ""), c.want)
		}
		w.wantStatus(0, http.MethodGet, "/function/bystander/", nil, 200)
	}
}

func testRegistrationTimeout(w WorkerCluster) {
	start := time.Now()
	ws, _ := w.dialWebSocket(w.workerURL(0), nil, nil)
	if got := sendAndReceive(ws, `{"type":5}`); got != "closed 1008" || time.Since(start) < 10*time.Second {
		w.t.Errorf("without a registration: %s after %v", got, time.Since(start))
	}
}

func testWorkerMessageSizeLimit(w WorkerCluster) {
	sizes := make(chan int, 10)
	config := dialin.Config{
		URL: w.edgeURLs(0), Name: "narrow", Configuration: `{"subscribeEvents":["heavy"]}`,
		Async: func(c dialin.Call) int { sizes <- len(c.Body); return 200 },
		Event: func(c dialin.Call) { sizes <- len(c.Body) },
	}
	older := w.startWorker(config)
	for path, status := range map[string]int{"/async-function/narrow/": 202, "/publish-event/heavy/": 204} {
		_, got := w.wantStatus(1, http.MethodPost, path, make([]byte, 900_000), 413)
		if !strings.Contains(got, "1048576") || !strings.Contains(got, "?maxMessage=") {
			w.t.Errorf("%s: %s", path, got)
		}
		w.wantStatus(1, http.MethodPost, path, make([]byte, 780_000), status)
		if receive(w.t, sizes) != 780_000 {
			w.t.Errorf("%s: the body is not whole", path)
		}
	}
	if h := older.History(); len(h.Closes) != 0 && h.Closes[len(h.Closes)-1] != websocket.CloseTryAgainLater {
		w.t.Errorf("the connection broke: %+v", h)
	}
	url := w.workerURL(0) + "?maxMessage=33554432"
	config.URL, config.Name, config.Configuration, config.MaxMessage = func() string { return url }, "wide", "", 32<<20
	w.startWorker(config)
	id := w.enqueue(1, "wide/", bytes.Repeat([]byte("x"), 5_000_000))
	if size := receive(w.t, sizes); size != 5_000_000 {
		w.t.Errorf("a newer client got %d bytes", size)
	}
	w.waitForCallState(id, "Succeeded")
}

func testExternalWorkers(w WorkerCluster, keys string) {
	basic := http.Header{"Authorization": {"Basic " + base64.StdEncoding.EncodeToString([]byte("x:"+partnerKey))}}
	for _, c := range []struct {
		what, query string
		from        net.IP
		header      http.Header
		want        int
	}{
		{"no key", "", externalIP, nil, 401},
		{"a wrong key", "?key=0123456789abcdef0123", externalIP, nil, 401},
		{"a page on this machine", "", nil, http.Header{"Origin": {"https://example.org"}}, 401},
		{"a key as password", "", externalIP, basic, 101},
		{"a key in our header", "", externalIP, http.Header{"SlimFaas-Api-Key": {partnerKey}}, 101},
		{"a bearer", "", externalIP, http.Header{"Authorization": {"Bearer " + partnerKey}}, 101},
	} {
		if _, status := w.dialWebSocket(w.workerURL(0)+c.query, c.from, c.header); status != c.want {
			w.t.Errorf("%s: %d, want %d", c.what, status, c.want)
		}
	}
	configWithKey := func(key, name string) dialin.Config {
		url := w.workerURL(1) + "?key=" + key
		return dialin.Config{URL: func() string { return url }, From: externalIP, Name: name, Sync: echoHandler}
	}
	w.wantRejected(configWithKey(partnerKey, "payroll"), "may register only billing, reports-*")
	w.wantRejected(configWithKey(ciKey, "billing"), "may register no name")
	w.startWorker(configWithKey(partnerKey, "Reports-2"))
	config := configWithKey(partnerKey, "billing")
	config.Configuration = `{"defaultVisibility":"Privat","pathsStartWithVisibility":{"/open":"Public"}}`
	partner := w.startWorker(config)
	w.wantStatus(0, http.MethodGet, "/function/billing/", nil, 200)
	external := http.Client{Transport: &http.Transport{
		DialContext: (&net.Dialer{LocalAddr: &net.TCPAddr{IP: externalIP}}).DialContext, DisableKeepAlives: true,
	}}
	for path, want := range map[string]int{"/": 404, "/open": 200} {
		resp, err := external.Get(w.c.URL(0) + "/function/billing" + path) //nolint:noctx // the edge has a timeout
		must(w.t, err)
		_ = resp.Body.Close()
		if resp.StatusCode != want {
			w.t.Errorf("an external caller gets %d for %s, want %d", resp.StatusCode, path, want)
		}
	}
	must(w.t, os.WriteFile(keys, []byte("ci "+ciKey+"\n"), 0o600))
	w.waitForWorker(partner, "a worker whose key was taken away is out", func(h dialin.History) bool { return !h.Connected })
	w.waitForReadyWorkers("billing", exactly(0))
	for _, name := range w.c.Names("") {
		if strings.Contains(w.c.Log(name), partnerKey) {
			w.t.Errorf("the log of %s has the key", name)
		}
	}
}

// While an edge or a queue node of a release without workers is running, workers are closed with code 1013
// (try again later), and calls are unaffected.
func TestWorkersWaitForUpgrade(t *testing.T) {
	base := os.Getenv("SLIMFAAS_BASE_BIN")
	if base == "" {
		t.Skip("no base commit to upgrade from: make upgrade BASE=REF")
	}
	for _, last := range []string{"edge-1", "queue-0", "scaler-0"} {
		t.Run(last, func(t *testing.T) {
			u := upgrader{t: t, markerDir: t.TempDir()}
			for _, name := range []string{"edge-0", "edge-1", "queue-0", "queue-1", "queue-2", "scaler-0"} {
				if name != last {
					must(t, os.WriteFile(u.markerDir+"/"+name, nil, 0o600))
				}
			}
			u.c = cluster.Start(t, cluster.Options{
				Edges: 2, Programs: base, Prelude: u.preludes(), Functions: NewRecords(t).functionsYAML(Function{name: "work"}),
			})
			w := WorkerCluster{t, u.c}
			status, _, _ := getRoot(t, "http"+w.workerURL(1)[len("ws"):], nil)
			if last == "edge-1" && status != http.StatusNotImplemented {
				t.Skip("the base commit already supports workers")
			}
			u.c.Eventually(workerTimeout, "the queue knows edge-1", func() error {
				if !strings.Contains(u.c.Log("edge-1"), "session with the queue") {
					return errNotYet
				}
				return nil
			})
			worker := w.dialWorker(dialin.Config{URL: w.edgeURLs(0), Name: "early", Sync: echoHandler})
			h := w.waitForWorker(worker, "the worker is asked to wait", func(h dialin.History) bool {
				return len(h.Closes) > 2 || h.Connected
			})
			if h.Connected && last != "edge-1" {
				t.Skip("the base commit already supports workers")
			}
			if h.Registered > 0 || h.Closes[0] != websocket.CloseTryAgainLater {
				t.Fatalf("beside an older %s: %+v", last, h)
			}
			for edge := range 2 {
				w.wantStatus(edge, http.MethodGet, "/function/work/", nil, 200)
				w.waitForCallState(w.enqueue(edge, "work/", nil), "Succeeded")
			}
			kind, _, _ := strings.Cut(last, "-")
			u.replace(kind, last)
			w.waitForReadyWorkers("early", exactly(1))
			w.wantStatus(1, http.MethodGet, "/function/early/", nil, 200)
		})
	}
}
