package e2e

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"net"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/gorilla/websocket"

	"github.com/slimfaas/slimfaas/integration/internal/dialin"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

func testRejectedRegistrations(w harness.WorkerCluster) {
	status, _, body := harness.GetRoot(w.T, "http"+w.WorkerURL(0)[len("ws"):], nil)
	if status != 400 || !strings.Contains(body, "Expected a WebSocket request.") {
		w.T.Errorf("without an upgrade: %d %s", status, body)
	}
	if _, status := w.DialWebSocket(w.WorkerURL(0)+"?maxMessage=big", nil, nil); status != 400 {
		w.T.Errorf("a limit that is no number: %d", status)
	}
	const firstConfig = `{"dependsOn":["a","b"],"subscribeEvents":[{"name":"x"},{"name":"y"}],"numberParallelRequest":4}`
	w.StartWorker(dialin.Config{URL: w.RoundRobinURLs(0), Name: "twins", Configuration: firstConfig})
	w.StartWorker(dialin.Config{
		URL:           w.RoundRobinURLs(1),
		Name:          "TWINS",
		Configuration: `{"dependsOn":["b","a"],"subscribeEvents":["y","x"],"numberParallelRequest":4}`,
	})
	w.ExpectRejection(dialin.Config{
		URL:           w.RoundRobinURLs(2),
		Name:          "Twins",
		Configuration: strings.Replace(firstConfig, "4", "5", 1),
	},
		"Function 'Twins' already has registered clients with a different configuration. All WebSocket clients")
	for name, want := range map[string]string{
		" ":                    "Invalid register payload: functionName is required.",
		"Deployed":             "Function 'Deployed' is already declared as a Kubernetes deployment. WebSocket",
		"deployed.integration": "is already declared as a Kubernetes deployment",
		"my job":               "at most 253 letters, digits",
	} {
		w.ExpectRejection(dialin.Config{URL: w.RoundRobinURLs(1), Name: name}, want)
	}
	ws := w.RegisterRaw("once")
	got := harness.SendAndReceive(ws, harness.RegisterMessage("twice"))
	if !strings.Contains(got, `"success":false,"error":"This connection is already registered."`) {
		w.T.Errorf("a second registration: %s", got)
	}
	w.ExpectStatus(0, http.MethodGet, "/status-function/twice", nil, 404)
}

func testInvalidWorkerMessages(w harness.WorkerCluster) {
	w.StartWorker(dialin.Config{URL: w.RoundRobinURLs(0), Name: "bystander", Sync: harness.EchoHandler})
	// In the frames below, 0x21 is a response chunk and 0x77 is no valid type.
	ws := w.RegisterRaw("sloppy")
	for _, frame := range [][]byte{
		{}, {0x21, 'a'}, dialin.Frame(0x21, "nobody", []byte("a")), dialin.Frame(0x77, "", nil),
	} {
		harness.Must(w.T, ws.WriteMessage(websocket.BinaryMessage, frame))
	}
	for _, text := range []string{`{"type":99}`, `{}`, `[1]`, `{"type":3,"payload":{"elementId":"nobody"}}`} {
		harness.Must(w.T, ws.WriteMessage(websocket.TextMessage, []byte(text)))
	}
	got := harness.SendAndReceive(ws, `{"type":5,"correlationId":"p","new":true}`)
	if got != `{"type":6,"correlationId":"p","payload":null}` {
		w.T.Errorf("after the ignored messages, a ping got %s", got)
	}
	sendText := func(s string) func(*websocket.Conn) {
		return func(ws *websocket.Conn) { _ = ws.WriteMessage(websocket.TextMessage, []byte(s)) }
	}
	for what, c := range map[string]struct {
		send func(*websocket.Conn)
		want string
	}{
		"frame shorter than its length": {func(ws *websocket.Conn) {
			_ = ws.WriteMessage(websocket.BinaryMessage, dialin.Frame(0x21, "a", make([]byte, 100))[:50])
		}, "closed 1007"},
		"deep JSON":   {sendText(strings.Repeat(`{"a":`, 100) + "1" + strings.Repeat("}", 100)), "closed 1007"},
		"a long text": {sendText(`"` + strings.Repeat("a", 1<<20) + `"`), "closed 1009"},
		"a message of 1 GB": {func(ws *websocket.Conn) {
			head := binary.BigEndian.AppendUint64([]byte{0x82, 0x80 | 127}, 1e9)
			_, _ = ws.NetConn().Write(append(head, make([]byte, 1<<20)...))
		}, "closed 1009"},
	} {
		ws := w.RegisterRaw("sloppy")
		c.send(ws)
		if harness.SendAndReceive(ws, "") != c.want {
			w.T.Errorf("%s: %s, want %s", what, harness.SendAndReceive(ws, ""), c.want)
		}
		w.ExpectStatus(0, http.MethodGet, "/function/bystander/", nil, 200)
	}
}

func testRegistrationTimeout(w harness.WorkerCluster) {
	start := time.Now()
	ws, _ := w.DialWebSocket(w.WorkerURL(0), nil, nil)
	if got := harness.SendAndReceive(ws, `{"type":5}`); got != "closed 1008" || time.Since(start) < 10*time.Second {
		w.T.Errorf("without a registration: %s after %v", got, time.Since(start))
	}
}

func testWorkerMessageSizeLimit(w harness.WorkerCluster) {
	receivedSizes := make(chan int, 10)
	config := dialin.Config{
		URL:           w.RoundRobinURLs(0),
		Name:          "narrow",
		Configuration: `{"subscribeEvents":["heavy"]}`,
		Async:         func(c dialin.Call) int { receivedSizes <- len(c.Body); return 200 },
		Event:         func(c dialin.Call) { receivedSizes <- len(c.Body) },
	}
	defaultLimitWorker := w.StartWorker(config)
	for path, status := range map[string]int{"/async-function/narrow/": 202, "/publish-event/heavy/": 204} {
		_, got := w.ExpectStatus(1, http.MethodPost, path, make([]byte, 900_000), 413)
		if !strings.Contains(got, "1048576") || !strings.Contains(got, "?maxMessage=") {
			w.T.Errorf("response for %s = %s, want it to name the limit 1048576 and ?maxMessage=", path, got)
		}
		w.ExpectStatus(1, http.MethodPost, path, make([]byte, 780_000), status)
		if harness.Receive(w.T, receivedSizes) != 780_000 {
			w.T.Errorf("%s: the body is not whole", path)
		}
	}
	if h := defaultLimitWorker.History(); len(h.Closes) != 0 && h.Closes[len(h.Closes)-1] != websocket.CloseTryAgainLater {
		w.T.Errorf("the connection broke: %+v", h)
	}
	url := w.WorkerURL(0) + "?maxMessage=33554432"
	config.URL, config.Name, config.Configuration, config.MaxMessage = func() string { return url }, "wide", "", 32<<20
	w.StartWorker(config)
	id := w.Enqueue(1, "wide/", bytes.Repeat([]byte("x"), 5_000_000))
	if size := harness.Receive(w.T, receivedSizes); size != 5_000_000 {
		w.T.Errorf("a newer client got %d bytes", size)
	}
	w.WaitForCallState(id, "Succeeded")
}

func testExternalWorkers(w harness.WorkerCluster, keysFile string) {
	basicAuthHeader := http.Header{
		"Authorization": {"Basic " + base64.StdEncoding.EncodeToString([]byte("x:"+harness.PartnerAPIKey))},
	}
	for _, c := range []struct {
		caseName, query string
		sourceIP        net.IP
		header          http.Header
		want            int
	}{
		{"no key", "", harness.ExternalIP, nil, 401},
		{"a wrong key", "?key=0123456789abcdef0123", harness.ExternalIP, nil, 401},
		{"a cross-origin web page on this machine", "", nil, http.Header{"Origin": {"https://example.org"}}, 401},
		{"a key as password", "", harness.ExternalIP, basicAuthHeader, 101},
		{"a key in SlimFaas-Api-Key", "", harness.ExternalIP, http.Header{"SlimFaas-Api-Key": {harness.PartnerAPIKey}}, 101},
		{"a key as bearer token", "", harness.ExternalIP, http.Header{
			"Authorization": {"Bearer " + harness.PartnerAPIKey},
		}, 101},
	} {
		if _, status := w.DialWebSocket(w.WorkerURL(0)+c.query, c.sourceIP, c.header); status != c.want {
			w.T.Errorf("%s: %d, want %d", c.caseName, status, c.want)
		}
	}
	configWithKey := func(key, name string) dialin.Config {
		url := w.WorkerURL(1) + "?key=" + key
		return dialin.Config{
			URL:  func() string { return url },
			From: harness.ExternalIP,
			Name: name,
			Sync: harness.EchoHandler,
		}
	}
	w.ExpectRejection(configWithKey(harness.PartnerAPIKey, "payroll"), "may register only billing, reports-*")
	w.ExpectRejection(configWithKey(ciAPIKey, "billing"), "may register no name")
	w.StartWorker(configWithKey(harness.PartnerAPIKey, "Reports-2"))
	config := configWithKey(harness.PartnerAPIKey, "billing")
	config.Configuration = `{"defaultVisibility":"Privat","pathsStartWithVisibility":{"/open":"Public"}}`
	partnerWorker := w.StartWorker(config)
	w.ExpectStatus(0, http.MethodGet, "/function/billing/", nil, 200)
	externalClient := http.Client{Transport: &http.Transport{
		DialContext:       (&net.Dialer{LocalAddr: &net.TCPAddr{IP: harness.ExternalIP}}).DialContext,
		DisableKeepAlives: true,
	}}
	for path, want := range map[string]int{"/": 404, "/open": 200} {
		resp, err := externalClient.Get(w.Cluster.URL(0) + "/function/billing" + path)
		harness.Must(w.T, err)
		_ = resp.Body.Close()
		if resp.StatusCode != want {
			w.T.Errorf("an external caller gets %d for %s, want %d", resp.StatusCode, path, want)
		}
	}
	harness.Must(w.T, os.WriteFile(keysFile, []byte("ci "+ciAPIKey+"\n"), 0o600))
	w.WaitForWorker(partnerWorker, "a worker whose key was revoked is disconnected", func(h dialin.History) bool {
		return !h.Connected
	})
	w.WaitForReadyWorkers("billing", harness.Exactly(0))
	for _, name := range w.Cluster.Names("") {
		if strings.Contains(w.Cluster.Log(name), harness.PartnerAPIKey) {
			w.T.Errorf("the log of %s has the key", name)
		}
	}
}
