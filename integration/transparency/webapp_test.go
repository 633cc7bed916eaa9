package transparency

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"golang.org/x/net/websocket"
	"google.golang.org/grpc"
	testgrpc "google.golang.org/grpc/interop/grpc_testing"
)

// webApp is the function under test. It imitates behaviours of real applications and frameworks, and records
// the requests that it receives.
type webApp struct {
	name    string
	address string // host:port
	gitDir  string // root of its git repositories
	grpc    *grpc.Server

	mu           sync.Mutex
	requestDumps []string // results of dumpRequest; guarded by mu
}

// startWebApp serves a function until the test ends.
func startWebApp(t *testing.T, name string) *webApp {
	t.Helper()
	a := &webApp{name: name, gitDir: t.TempDir(), grpc: grpc.NewServer()}
	testgrpc.RegisterTestServiceServer(a.grpc, testService{})
	server := httptest.NewUnstartedServer(a)
	server.Config.Protocols = new(http.Protocols)
	server.Config.Protocols.SetHTTP1(true)
	server.Config.Protocols.SetUnencryptedHTTP2(true)
	server.Start()
	t.Cleanup(server.Close)
	a.address = server.Listener.Addr().String()
	return a
}

// ServeHTTP selects a behaviour by the first path segment after the optional /function/NAME prefix. For any
// other path it records the request and responds with its dump.
func (a *webApp) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	path := strings.TrimPrefix(r.URL.Path, "/function/"+a.name)
	firstSegment, remainingPath, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	switch firstSegment {
	case "health":
		return
	case "early": // /early/STATUS responds before reading the body, as Node's server does
		status, _ := strconv.Atoi(remainingPath)
		serveEarlyResponse(w, r, status)
		return
	case "count":
		n, err := io.Copy(io.Discard, r.Body)
		if err != nil {
			n = -1
		}
		fmt.Fprint(w, n)
		return
	// The target of the redirects below.
	case "there":
		fmt.Fprint(w, "there")
		return
	case "redirect": // builds an absolute URL from Host, as frameworks do
		w.Header().Set("Location", "http://"+r.Host+"/there")
		w.WriteHeader(http.StatusFound)
		return
	case "login": // like an application that assumes it is mounted at /
		w.Header().Set("Location", "/there")
		w.Header().Set("Set-Cookie", "sid=1; Path=/; HttpOnly")
		w.WriteHeader(http.StatusFound)
		return
	// Redirects to another site.
	case "away":
		w.Header().Set("Location", "https://login.example.net/there")
		w.WriteHeader(http.StatusFound)
		return
	case "cors":
		serveCORS(w, r)
		return
	case "page":
		w.Header().Set("Content-Type", "text/html")
		fmt.Fprint(w, sameOriginPage)
		return
	case "socket":
		echoWebSocket.ServeHTTP(w, r)
		return
	case "git":
		a.serveGit(w, r)
		return
	case "docker":
		serveDockerAPI(w, r)
		return
	case "kubernetes":
		serveKubernetesAPI(w, r)
		return
	case "grpc.testing.TestService":
		a.grpc.ServeHTTP(w, r)
		return
	case "upgrade":
		serveUpgrade(w, r, r.Header.Get("Upgrade"))
		return
	// Switches to a protocol that the client did not offer.
	case "upgrade-to-another":
		serveUpgrade(w, r, "another")
		return
	}
	dump := a.dumpRequest(r)
	a.mu.Lock()
	a.requestDumps = append(a.requestDumps, dump)
	a.mu.Unlock()
	if r.Method != http.MethodHead {
		_, _ = io.WriteString(w, dump)
	}
}

// dumpRequest formats a request as lines that start with ">": the request line, the sorted header fields, and
// the body size.
func (a *webApp) dumpRequest(r *http.Request) string {
	body, err := io.ReadAll(r.Body)
	lines := []string{"> Host: " + r.Host}
	for name, values := range r.Header {
		for _, v := range values {
			lines = append(lines, "> "+name+": "+v)
		}
	}
	slices.Sort(lines)
	requestLine := fmt.Sprintf("> %s %s", r.Method, r.RequestURI)
	if len(body) > 0 || err != nil {
		lines = append(lines, fmt.Sprintf("> body of %d, %v", len(body), err))
	}
	return strings.Join(append([]string{requestLine}, lines...), "\n") + "\n"
}

// hasReceived reports whether the dump of some received request contains all of these lines.
func (a *webApp) hasReceived(lines ...string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.ContainsFunc(a.requestDumps, func(dump string) bool {
		dumpLines := strings.Split(dump, "\n")
		return !slices.ContainsFunc(lines, func(line string) bool { return !slices.Contains(dumpLines, line) })
	})
}

// serveEarlyResponse sends the complete response and only then reads the request body.
func serveEarlyResponse(w http.ResponseWriter, r *http.Request, status int) {
	controller := http.NewResponseController(w)
	_ = controller.EnableFullDuplex() // HTTP/2 is always full duplex
	w.Header().Set("Content-Length", "5")
	w.WriteHeader(status)
	_, _ = io.WriteString(w, "early")
	_ = controller.Flush()
	_, _ = io.Copy(io.Discard, r.Body)
}

// serveCORS handles CORS like an application with sessions: it echoes the origin and allows credentials.
func serveCORS(w http.ResponseWriter, r *http.Request) {
	origin := r.Header.Get("Origin")
	h := w.Header()
	h.Add("Vary", "Origin")
	if origin != "" {
		h.Set("Access-Control-Allow-Origin", origin)
		h.Set("Access-Control-Allow-Credentials", "true")
		h.Set("Access-Control-Expose-Headers", "X-Total")
	}
	if r.Method == http.MethodOptions {
		h.Set("Access-Control-Allow-Methods", "PUT")
		h.Set("Access-Control-Allow-Headers", "x-mine")
		h.Set("Access-Control-Max-Age", "7")
		w.WriteHeader(http.StatusNoContent)
		return
	}
	h.Set("X-Total", "17")
	fmt.Fprint(w, "for ", origin)
}

// echoWebSocket is an echo server that rejects cross-origin pages, as most WebSocket libraries do by default.
var echoWebSocket = websocket.Server{
	Handshake: func(_ *websocket.Config, r *http.Request) error {
		if origin := r.Header.Get("Origin"); origin != "" && origin != "http://"+r.Host {
			return fmt.Errorf("a page of %s on %s", origin, r.Host)
		}
		return nil
	},
	Handler: func(conn *websocket.Conn) { _, _ = io.Copy(conn, conn) },
}

// serveUpgrade switches to the given protocol and echoes what it receives.
func serveUpgrade(w http.ResponseWriter, r *http.Request, protocol string) {
	conn, rw, err := http.NewResponseController(w).Hijack()
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	defer conn.Close()
	_, _ = fmt.Fprintf(conn,
		"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: %s\r\nX-Saw: %s\r\nX-Host: %s\r\n\r\n",
		protocol, r.Header.Get("Upgrade"), r.Host)
	_, _ = io.Copy(conn, rw)
}
