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

const keyOfThePartner = "partner-0123456789abcdef"

// outsider is an address that the stack of TestWorkers does not count as internal.
var outsider = net.IPv4(127, 0, 0, 2)

func dialRaw(t *testing.T, address, request string) net.Conn {
	t.Helper()
	conn, err := (&net.Dialer{}).DialContext(t.Context(), "tcp", address)
	must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	_, err = conn.Write([]byte(request))
	must(t, err)
	return conn
}

// upgrade asks for a WebSocket. Without the status 101 there is none.
func (w crew) upgrade(url string, from net.IP, header http.Header) (*websocket.Conn, int) {
	w.t.Helper()
	dialer := websocket.Dialer{NetDialContext: (&net.Dialer{LocalAddr: &net.TCPAddr{IP: from}}).DialContext}
	//nolint:bodyclose // the WebSocket library closes the body
	ws, answer, err := dialer.DialContext(w.t.Context(), url, header)
	if answer == nil {
		w.t.Fatal(err)
	}
	if ws != nil {
		w.t.Cleanup(func() { _ = ws.Close() })
		must(w.t, ws.SetReadDeadline(time.Now().Add(workerPatience)))
	}
	return ws, answer.StatusCode
}

// say sends a text message, and returns the next message, or the code with which the edge has closed.
func say(ws *websocket.Conn, text string) string {
	if text != "" {
		_ = ws.WriteMessage(websocket.TextMessage, []byte(text)) // the read tells why
	}
	_, answer, err := ws.ReadMessage()
	if closed, ok := errors.AsType[*websocket.CloseError](err); ok {
		return fmt.Sprint("closed ", closed.Code)
	} else if err != nil {
		return err.Error()
	}
	return string(answer)
}

func registerAs(name string) string {
	return fmt.Sprintf(`{"type":0,"correlationId":"c1","payload":{"functionName":%q,"more":{"a":1}}}`, name)
}

// registered is a bare connection of a registered worker.
func (w crew) registered(name string) (ws *websocket.Conn) {
	w.t.Helper()
	w.c.Eventually(workerPatience, name+" is registered", func() error {
		ws, _ = w.upgrade(w.url(0), nil, nil)
		got := say(ws, registerAs(name))
		if !strings.HasPrefix(got, `{"type":1,"correlationId":"c1","payload":{"success":true,"error":null,`) {
			return errors.New(got)
		}
		return nil
	})
	return ws
}

func workerRefusals(w crew) {
	status, _, body := page(w.t, "http"+w.url(0)[len("ws"):], nil)
	if status != 400 || !strings.Contains(body, "Expected a WebSocket request.") {
		w.t.Errorf("without an upgrade: %d %s", status, body)
	}
	if _, status := w.upgrade(w.url(0)+"?maxMessage=big", nil, nil); status != 400 {
		w.t.Errorf("a limit that is no number: %d", status)
	}
	const first = `{"dependsOn":["a","b"],"subscribeEvents":[{"name":"x"},{"name":"y"}],"numberParallelRequest":4}`
	w.start(dialin.Config{URL: w.at(0), Name: "twins", Configuration: first})
	w.start(dialin.Config{
		URL: w.at(1), Name: "TWINS",
		Configuration: `{"dependsOn":["b","a"],"subscribeEvents":["y","x"],"numberParallelRequest":4}`,
	})
	w.refused(dialin.Config{URL: w.at(2), Name: "Twins", Configuration: strings.Replace(first, "4", "5", 1)},
		"Function 'Twins' already has registered clients with a different configuration. All WebSocket clients")
	for name, want := range map[string]string{
		" ":                    "Invalid register payload: functionName is required.",
		"Deployed":             "Function 'Deployed' is already declared as a Kubernetes deployment. WebSocket",
		"deployed.integration": "is already declared as a Kubernetes deployment",
		"my job":               "may have letters, digits",
	} {
		w.refused(dialin.Config{URL: w.at(1), Name: name}, want)
	}
	ws := w.registered("once")
	got := say(ws, registerAs("twice"))
	if !strings.Contains(got, `"success":false,"error":"This connection is already registered."`) {
		w.t.Errorf("a second registration: %s", got)
	}
	w.want(0, http.MethodGet, "/status-function/twice", nil, 404)
}

func workerBadMessages(w crew) {
	w.start(dialin.Config{URL: w.at(0), Name: "bystander", Sync: echoing})
	ws := w.registered("sloppy")
	for _, frame := range [][]byte{
		{}, {0x21, 'a'}, dialin.Frame(0x21, "nobody", []byte("a")), dialin.Frame(0x77, "", nil),
	} {
		must(w.t, ws.WriteMessage(websocket.BinaryMessage, frame))
	}
	for _, text := range []string{`{"type":99}`, `{}`, `[1]`, `{"type":3,"payload":{"elementId":"nobody"}}`} {
		must(w.t, ws.WriteMessage(websocket.TextMessage, []byte(text)))
	}
	got := say(ws, `{"type":5,"correlationId":"p","new":true}`)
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
		ws := w.registered("sloppy")
		c.send(ws)
		if say(ws, "") != c.want {
			w.t.Errorf("%s: %s, want %s", what, say(ws, ""), c.want)
		}
		w.want(0, http.MethodGet, "/function/bystander/", nil, 200)
	}
}

func workerSaysNothing(w crew) {
	began := time.Now()
	ws, _ := w.upgrade(w.url(0), nil, nil)
	if got := say(ws, `{"type":5}`); got != "closed 1008" || time.Since(began) < 10*time.Second {
		w.t.Errorf("without a registration: %s after %v", got, time.Since(began))
	}
}

func workerTooLarge(w crew) {
	sizes := make(chan int, 10)
	config := dialin.Config{
		URL: w.at(0), Name: "narrow", Configuration: `{"subscribeEvents":["heavy"]}`,
		Async: func(c dialin.Call) int { sizes <- len(c.Body); return 200 },
		Event: func(c dialin.Call) { sizes <- len(c.Body) },
	}
	older := w.start(config)
	for path, status := range map[string]int{"/async-function/narrow/": 202, "/publish-event/heavy/": 204} {
		_, got := w.want(1, http.MethodPost, path, make([]byte, 900_000), 413)
		if !strings.Contains(got, "1048576") || !strings.Contains(got, "?maxMessage=") {
			w.t.Errorf("%s: %s", path, got)
		}
		w.want(1, http.MethodPost, path, make([]byte, 780_000), status)
		if next(w.t, sizes) != 780_000 {
			w.t.Errorf("%s: the body is not whole", path)
		}
	}
	if h := older.History(); len(h.Closes) != 0 && h.Closes[len(h.Closes)-1] != websocket.CloseTryAgainLater {
		w.t.Errorf("the connection broke: %+v", h)
	}
	url := w.url(0) + "?maxMessage=33554432"
	config.URL, config.Name, config.Configuration, config.MaxMessage = func() string { return url }, "wide", "", 32<<20
	w.start(config)
	id := w.enqueue(1, "wide/", bytes.Repeat([]byte("x"), 5_000_000))
	if size := next(w.t, sizes); size != 5_000_000 {
		w.t.Errorf("a newer client got %d bytes", size)
	}
	w.reaches(id, "Succeeded")
}

func workerFromOutside(w crew, keys string) {
	basic := http.Header{"Authorization": {"Basic " + base64.StdEncoding.EncodeToString([]byte("x:"+keyOfThePartner))}}
	for _, c := range []struct {
		what, query string
		from        net.IP
		header      http.Header
		want        int
	}{
		{"no key", "", outsider, nil, 401},
		{"a wrong key", "?key=0123456789abcdef0123", outsider, nil, 401},
		{"a page on this machine", "", nil, http.Header{"Origin": {"https://example.org"}}, 401},
		{"a key as password", "", outsider, basic, 101},
		{"a key in our header", "", outsider, http.Header{"SlimFaas-Api-Key": {keyOfThePartner}}, 101},
		{"a bearer", "", outsider, http.Header{"Authorization": {"Bearer " + keyOfThePartner}}, 101},
	} {
		if _, status := w.upgrade(w.url(0)+c.query, c.from, c.header); status != c.want {
			w.t.Errorf("%s: %d, want %d", c.what, status, c.want)
		}
	}
	with := func(key, name string) dialin.Config {
		url := w.url(1) + "?key=" + key
		return dialin.Config{URL: func() string { return url }, From: outsider, Name: name, Sync: echoing}
	}
	w.refused(with(keyOfThePartner, "payroll"), "may register only billing, reports-*")
	w.refused(with(keyOfTheCI, "billing"), "may register no name")
	w.start(with(keyOfThePartner, "Reports-2"))
	config := with(keyOfThePartner, "billing")
	config.Configuration = `{"defaultVisibility":"Privat","pathsStartWithVisibility":{"/open":"Public"}}`
	partner := w.start(config)
	w.want(0, http.MethodGet, "/function/billing/", nil, 200)
	stranger := http.Client{Transport: &http.Transport{
		DialContext: (&net.Dialer{LocalAddr: &net.TCPAddr{IP: outsider}}).DialContext, DisableKeepAlives: true,
	}}
	for path, want := range map[string]int{"/": 404, "/open": 200} {
		answer, err := stranger.Get(w.c.URL(0) + "/function/billing" + path) //nolint:noctx // the edge has a timeout
		must(w.t, err)
		_ = answer.Body.Close()
		if answer.StatusCode != want {
			w.t.Errorf("a stranger gets %d for %s, want %d", answer.StatusCode, path, want)
		}
	}
	must(w.t, os.WriteFile(keys, []byte("ci "+keyOfTheCI+"\n"), 0o600))
	w.until(partner, "a worker whose key was taken away is out", func(h dialin.History) bool { return !h.Connected })
	w.ready("billing", just(0))
	for _, name := range w.c.Names("") {
		if strings.Contains(w.c.Log(name), keyOfThePartner) {
			w.t.Errorf("the log of %s has the key", name)
		}
	}
}

// TestWorkersWaitForTheUpgrade: while an edge or a queue node of a release without workers runs, workers get 1013, and
// calls notice nothing: `make upgrade BASE=REF`.
func TestWorkersWaitForTheUpgrade(t *testing.T) {
	base := os.Getenv("SLIMFAAS_BASE_BIN")
	if base == "" {
		t.Skip("no other commit to begin with: make upgrade BASE=REF")
	}
	for _, last := range []string{"edge-1", "queue-0", "scaler-0"} {
		t.Run(last, func(t *testing.T) {
			u := upgrade{t: t, done: t.TempDir()}
			for _, name := range []string{"edge-0", "edge-1", "queue-0", "queue-1", "queue-2", "scaler-0"} {
				if name != last {
					must(t, os.WriteFile(u.done+"/"+name, nil, 0o600))
				}
			}
			u.c = cluster.Start(t, cluster.Options{
				Edges: 2, Programs: base, Prelude: u.preludes(), Functions: newRecords(t).yaml(fn{name: "work"}),
			})
			w := crew{t, u.c}
			status, _, _ := page(t, "http"+w.url(1)[len("ws"):], nil)
			if last == "edge-1" && status != http.StatusNotImplemented {
				t.Skip("the other commit knows workers")
			}
			u.c.Eventually(workerPatience, "the queue knows edge-1", func() error {
				if !strings.Contains(u.c.Log("edge-1"), "session with the queue") {
					return errNotYet
				}
				return nil
			})
			one := w.dial(dialin.Config{URL: w.at(0), Name: "early", Sync: echoing})
			h := w.until(one, "the worker is told to wait", func(h dialin.History) bool {
				return len(h.Closes) > 2 || h.Connected
			})
			if h.Connected && last != "edge-1" {
				t.Skip("the other commit knows workers")
			}
			if h.Registered > 0 || h.Closes[0] != websocket.CloseTryAgainLater {
				t.Fatalf("beside an older %s: %+v", last, h)
			}
			for edge := range 2 {
				w.want(edge, http.MethodGet, "/function/work/", nil, 200)
				w.reaches(w.enqueue(edge, "work/", nil), "Succeeded")
			}
			kind, _, _ := strings.Cut(last, "-")
			u.replace(kind, last)
			w.ready("early", just(1))
			w.want(1, http.MethodGet, "/function/early/", nil, 200)
		})
	}
}
