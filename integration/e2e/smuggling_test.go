package e2e

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// parserFunctions are three functions with different HTTP parsers: Go's, Python's, and a strict one that
// rejects anything ambiguous.
type parserFunctions struct {
	names []string
	urls  map[string]string

	mu            sync.Mutex
	requestCounts map[string]int // request count by "parser target"; guarded by mu
	violations    []string       // requests that the strict parser rejected; guarded by mu
}

func (p *parserFunctions) recordRequest(parser, target string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.requestCounts[parser+" "+target]++
}

func startParserFunctions(t *testing.T) *parserFunctions {
	t.Helper()
	p := &parserFunctions{urls: map[string]string{}, requestCounts: map[string]int{}}
	goServer := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		if r.URL.Path != "/health" {
			p.recordRequest("golang", r.RequestURI)
		}
	}))
	t.Cleanup(goServer.Close)
	p.add("golang", goServer.URL)
	strict, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var conns sync.WaitGroup
	conns.Go(func() {
		for {
			conn, err := strict.Accept()
			if err != nil {
				return
			}
			conns.Go(func() { p.serveStrict(conn) })
		}
	})
	t.Cleanup(func() {
		_ = strict.Close()
		conns.Wait()
	})
	p.add("strict", "http://"+strict.Addr().String())
	if python, err := exec.LookPath("python3"); err == nil {
		p.add("python", p.startPython(t, python))
	} else {
		t.Log("there is no python3: its parser is left out")
	}
	return p
}

func (p *parserFunctions) add(name, url string) {
	p.names = append(p.names, name)
	p.urls[name] = url
}

// serveStrict reads requests and closes the connection at the first that violates RFC 9112.
func (p *parserFunctions) serveStrict(conn net.Conn) {
	defer conn.Close()
	r := bufio.NewReader(conn)
	for {
		_ = conn.SetReadDeadline(time.Now().Add(15 * time.Second))
		target, err := readStrictRequest(r)
		if err != nil {
			// A truncated request is no violation: the edge aborts a request whose body turns out to be
			// invalid. A client that closes without reading its response causes a reset.
			if !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) && !os.IsTimeout(err) &&
				!errors.Is(err, syscall.ECONNRESET) {
				p.mu.Lock()
				p.violations = append(p.violations, err.Error())
				p.mu.Unlock()
			}
			return
		}
		if target != "/health" {
			p.recordRequest("strict", target)
		}
		_, _ = io.WriteString(conn, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
	}
}

// readStrictRequest reads one whole request. It returns io.EOF if no request follows.
func readStrictRequest(r *bufio.Reader) (target string, err error) {
	if _, err := r.Peek(1); err != nil {
		return "", err
	}
	readLine := func() (string, error) {
		s, err := r.ReadString('\n')
		if err != nil {
			return "", fmt.Errorf("in a line: %w", io.ErrUnexpectedEOF)
		}
		body, ok := strings.CutSuffix(s, "\r\n")
		if !ok || strings.ContainsAny(body, "\r\n\x00") {
			return "", fmt.Errorf("the line %q", s)
		}
		return body, nil
	}
	requestLine, err := readLine()
	if err != nil {
		return "", err
	}
	parts := strings.Split(requestLine, " ")
	if len(parts) != 3 || parts[2] != "HTTP/1.1" || parts[0] != strings.ToUpper(parts[0]) ||
		!strings.HasPrefix(parts[1], "/") {
		return "", fmt.Errorf("the request line %q", requestLine)
	}
	length, chunked := -1, false
	var declaredTrailers []string // declared trailer fields
	for {
		field, name, value, err := readStrictField(readLine)
		if err != nil {
			return "", err
		}
		if field == "" {
			break
		}
		switch name {
		case "trailer":
			declaredTrailers = append(declaredTrailers, strings.ToLower(value))
		case "content-length":
			n, err := strconv.Atoi(value)
			if err != nil || length >= 0 || chunked || strconv.Itoa(n) != value {
				return "", fmt.Errorf("the field %q", field)
			}
			length = n
		case "transfer-encoding":
			if value != "chunked" || chunked || length >= 0 {
				return "", fmt.Errorf("the field %q", field)
			}
			chunked = true
		}
	}
	if !chunked {
		if _, err := io.CopyN(io.Discard, r, int64(max(length, 0))); err != nil {
			return "", fmt.Errorf("in a body: %w", io.ErrUnexpectedEOF)
		}
		return parts[1], nil
	}
	for {
		size, err := readLine()
		if err != nil {
			return "", err
		}
		n, err := strconv.ParseUint(size, 16, 31)
		if err != nil || strconv.FormatUint(n, 16) != size {
			return "", fmt.Errorf("the chunk size %q", size)
		}
		if _, err := io.CopyN(io.Discard, r, int64(n)); err != nil {
			return "", fmt.Errorf("in a chunk: %w", io.ErrUnexpectedEOF)
		}
		if n == 0 {
			break
		}
		if end, err := readLine(); err != nil || end != "" {
			return "", fmt.Errorf("after a chunk: %q, %w", end, err)
		}
	}
	for {
		switch field, name, _, err := readStrictField(readLine); {
		case err != nil:
			return "", err
		case field == "":
			return parts[1], nil
		case !slices.Contains(declaredTrailers, name) || name == "content-length" || name == "transfer-encoding" ||
			name == "host":
			return "", fmt.Errorf("after the last chunk: %q", field)
		}
	}
}

// readStrictField reads and splits one header line. name is in lower case. field is empty at the end of the
// header.
func readStrictField(readLine func() (string, error)) (field, name, value string, err error) {
	field, err = readLine()
	if err != nil || field == "" {
		return "", "", "", err
	}
	name, value, ok := strings.Cut(field, ": ")
	if !ok || name == "" || strings.ContainsAny(name, " \t\"(),/:;<=>?@[\\]{}") || value != strings.TrimSpace(value) {
		return "", "", "", fmt.Errorf("the field %q", field)
	}
	return field, strings.ToLower(name), value, nil
}

const pythonFunction = `
import http.server, sys, threading
said = threading.Lock()
def say(text): # in one piece, whatever other threads say
    with said:
        sys.stdout.write(text + "\n")
        sys.stdout.flush()
class F(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    def answer(self):
        if "chunked" in self.headers.get("Transfer-Encoding", "").lower():
            while True:
                n = int(self.rfile.readline().split(b";")[0], 16)
                if n == 0:
                    while self.rfile.readline().strip(): # trailers
                        pass
                    break
                self.rfile.read(n)
                self.rfile.readline()
        else:
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if self.path != "/health":
            say(self.path)
        self.send_response(200)
        self.send_header("Content-Length", "0")
        self.end_headers()
    do_GET = do_POST = do_PUT = do_DELETE = do_HEAD = do_OPTIONS = do_PATCH = answer
    def log_message(self, *_): pass
class Server(http.server.ThreadingHTTPServer):
    request_queue_size = 1024 # connections that wait to be accepted; with Python's 5, the kernel drops some on a fast machine
server = Server(("127.0.0.1", 0), F)
say("port %d" % server.server_port)
server.serve_forever()
`

// startPython starts the Python function and returns its URL.
func (p *parserFunctions) startPython(t *testing.T, interpreter string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), interpreter, "-c", pythonFunction)
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewScanner(out)
	lines.Scan()
	url := "http://127.0.0.1:" + strings.TrimPrefix(lines.Text(), "port ")
	done := make(chan struct{})
	go func() {
		defer close(done)
		for lines.Scan() {
			p.recordRequest("python", lines.Text())
		}
	}()
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		<-done
		_ = cmd.Wait()
	})
	return url
}

// smuggledRequest is hidden in or after the body of another request. {F} stands for the function and {I} for
// an id. All function names have the same length, and so do all ids, so the content lengths are constant.
const smuggledRequest = "GET /function/{F}/smuggled-{I} HTTP/1.1\r\nHost: e\r\n\r\n"

// smugglingCases returns requests for which different parsers might disagree on where the body ends. Those
// marked valid are acceptable and must arrive exactly once.
func smugglingCases() (cases []struct {
	request string
	valid   bool
}) {
	add := func(valid bool, request string, args ...any) {
		cases = append(cases, struct {
			request string
			valid   bool
		}{fmt.Sprintf(request, args...), valid})
	}
	const head = "POST /function/{F}/{I} HTTP/1.1\r\nHost: e\r\n"
	length := len(expandTemplate(smuggledRequest, "strict", strings.Repeat("0", 18)))
	lastChunkThenSmuggled := "0\r\n\r\n" + smuggledRequest
	add(true, head+"Content-Length: %d\r\nTransfer-Encoding: chunked\r\n\r\n%s", length+5, lastChunkThenSmuggled)
	add(true, head+"Transfer-Encoding: chunked\r\nContent-Length: %d\r\n\r\n%s", length+5, lastChunkThenSmuggled)
	add(true, head+"Content-Length: 4\r\nTransfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n0\r\n\r\n", length, smuggledRequest)
	add(true, head+"Transfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n0\r\n\r\n", length, smuggledRequest)
	for _, variant := range []string{
		"Transfer-Encoding : chunked", " Transfer-Encoding: chunked", "Transfer-Encoding: xchunked",
		"Transfer-Encoding:\tchunked",
		"Transfer-Encoding: chunked, identity", "Transfer-Encoding: identity, chunked",
		"Transfer-Encoding: identity\r\nTransfer-Encoding: chunked",
		"Transfer-Encoding: chunked\r\nTransfer-Encoding: chunked", "Transfer-Encoding\r\n : chunked",
		"Transfer-Encoding:\r\n chunked",
		"X: y\nTransfer-Encoding: chunked", "X: y\rTransfer-Encoding: chunked", "X: y\x00\r\nTransfer-Encoding: chunked",
		"Transfer-Encoding: \"chunked\"", "TRANSFER-ENCODING: CHUNKED", "Transfer-Encoding: chunked;q=1",
		"Transfer_Encoding: chunked",
		"Transfer-Encoding: chunked\x00", "Transfer-Encoding: chunked\x0b", "Transfer-Encoding: ,chunked",
		"Transfer-Encoding:",
		"Connection: Transfer-Encoding\r\nTransfer-Encoding: chunked", "Connection: close, Content-Length",
		"Content-Encoding: chunked",
		"Content-Length: 0", "Content-Length: 5", "content-length: +5", "Content-Length: 0x5", "Content-Length : 5",
		"Content-Length: 5, 5", "Content-Length: ",
		"Content-Length:\x0b5", "Content_Length: 5", "Expect: 100-continue", "Upgrade: websocket\r\nConnection: Upgrade",
	} {
		add(false, head+"%s\r\nContent-Length: %d\r\n\r\n%s", variant, length+5, lastChunkThenSmuggled)
		add(false, head+"Content-Length: %d\r\n%s\r\n\r\n%s", length+5, variant, lastChunkThenSmuggled)
	}
	for _, size := range []string{
		"1;a=\nX", "0x1", " 1", "1 ", "+1", "-1", "1\r", "1;a=\"\r\n\"", "01", "00000000000000000001", "1\n", "1\x00",
		"ffffffffffffffff", "10000000000000000", "1_0", "",
	} {
		add(false, head+"Transfer-Encoding: chunked\r\n\r\n%s\r\nZ\r\n0\r\n\r\n%s", size, smuggledRequest)
	}
	for _, trailer := range []string{
		"Content-Length: 99", "Transfer-Encoding: chunked", "Host: other", "X: y\nZ: z", "no field", " folded",
	} {
		add(false, head+"Transfer-Encoding: chunked\r\nTrailer: X\r\n\r\n1\r\nZ\r\n0\r\n%s\r\n\r\n%s", trailer,
			smuggledRequest)
	}
	for _, method := range []string{"GET", "HEAD", "DELETE", "OPTIONS", "PUT", "PATCH"} {
		add(true, "%s /function/{F}/{I} HTTP/1.1\r\nHost: e\r\nContent-Length: %d\r\n\r\n%s", method, length, smuggledRequest)
		add(true, "%s /function/{F}/{I} HTTP/1.1\r\nHost: e\r\nTransfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n0\r\n\r\n",
			method, length, smuggledRequest)
	}
	add(false, "POST /function/{F}/{I} HTTP/1.0\r\nHost: e\r\nConnection: keep-alive\r\nTransfer-Encoding: chunked\r\n"+
		"Content-Length: %d\r\n\r\n%s", length+5, lastChunkThenSmuggled)
	add(true, "POST /function/{F}/{I}%%0d%%0aContent-Length:%%200%%0d%%0a%%0d%%0aGET%%20/a HTTP/1.1\r\nHost: e\r\n"+
		"Content-Length: %d\r\n\r\n%s", length, smuggledRequest)
	// HTTP/2 requests, where the frames determine the end of the body.
	const post, scheme = 0x83, 0x86
	for _, field := range [][2]string{
		{"content-length", "4"}, {"transfer-encoding", "chunked"}, {"x", "y\r\ntransfer-encoding: chunked"},
		{"x\r\ntransfer-encoding", "chunked"},
		{"connection", "transfer-encoding"}, {"host", "e\r\ncontent-length: 0"}, {"x: y\r\ncontent-length", "0"},
		{"te", "chunked"},
	} {
		header := []byte{post, scheme}
		for _, f := range [][2]string{{":path", "/function/{F}/{I}"}, {":authority", "e"}, field} {
			header = append(append(append(append(header, 0, byte(len(f[0]))), f[0]...), byte(len(f[1]))), f[1]...)
		}
		cases = append(cases, struct {
			request string
			valid   bool
		}{
			"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + string(http2Frame(4, 0, 0, nil)) + "HEADERS" + string(header) + "DATA" +
				lastChunkThenSmuggled, false,
		})
	}
	return cases
}

// expandTemplate substitutes the function name and id. It builds HTTP/2 frames afterwards, when their lengths
// are known.
func expandTemplate(request, function, id string) string {
	replace := strings.NewReplacer("{F}", function, "{I}", id).Replace
	head, rest, ok := strings.Cut(request, "HEADERS")
	if !ok {
		return replace(request)
	}
	header, body, _ := strings.Cut(rest, "DATA")
	const pathTemplate = "/function/{F}/{I}"
	path := replace(pathTemplate)
	header = strings.Replace(header, string([]byte{byte(len(pathTemplate))})+pathTemplate,
		string([]byte{byte(len(path))})+path, 1)
	return head + string(http2Frame(1, 4, 1, []byte(header))) + string(http2Frame(0, 1, 1, []byte(replace(body))))
}

// testRequestSmuggling sends each case to each function on a new connection, followed by a normal request. No
// function may see a smuggled request, or any request twice.
func testRequestSmuggling(t *testing.T, c *cluster.Cluster, chaos harness.Chaos, p *parserFunctions) {
	type testRequest struct {
		parser, id, request string
		timeout             time.Duration
	}
	work := make(chan testRequest)
	var senders sync.WaitGroup
	var mu sync.Mutex
	validRequests := map[string]string{}  // "parser target prefix" → the request
	responsesByKey := map[string]string{} // the same key → the response
	for range 32 {
		senders.Go(func() {
			for s := range work {
				conn, err := net.DialTimeout("tcp", strings.TrimPrefix(c.URL(0), "http://"), testkit.Deadline)
				if err != nil {
					t.Errorf("the edge does not accept a connection: %v", err)
					continue
				}
				_ = conn.SetDeadline(time.Now().Add(s.timeout))
				_, _ = io.WriteString(conn, s.request)
				if !strings.HasPrefix(s.request, "PRI ") {
					_, _ = fmt.Fprintf(conn, "GET /function/%s/after-%s HTTP/1.1\r\nHost: e\r\nConnection: close\r\n\r\n",
						s.parser, s.id)
				}
				respBody, err := io.ReadAll(io.LimitReader(conn, 16<<10))
				_ = conn.Close()
				mu.Lock()
				responsesByKey[s.parser+" /"+s.id] = fmt.Sprintf("%.200q %v", respBody, err)
				mu.Unlock()
				if responses := bytes.Count(respBody, []byte("HTTP/1.1 ")) - bytes.Count(respBody,
					[]byte("HTTP/1.1 100 ")); responses > 2 {
					t.Errorf("%q got %d times: %q", s.request, responses, respBody)
				}
			}
		})
	}
	sentCount := 0
	for range chaos.ChooseSize(1, 20) {
		for _, parser := range p.names {
			for _, s := range smugglingCases() {
				id := fmt.Sprintf("i%016xz", chaos.Uint64())
				request := expandTemplate(s.request, parser, id)
				timeout := 3 * time.Second // in some cases the edge waits for more input
				if s.valid {
					timeout = time.Minute // disconnecting early would cancel a request that must arrive
					mu.Lock()
					validRequests[parser+" /"+id] = request
					mu.Unlock()
				}
				sentCount++
				work <- testRequest{parser, id, request, timeout}
			}
		}
	}
	close(work)
	senders.Wait()
	findProblems := func() (problems []string) {
		p.mu.Lock()
		defer p.mu.Unlock()
		hasArrived := map[string]bool{}
		for key, count := range p.requestCounts {
			if strings.Contains(key, "smuggled") || count > 1 {
				problems = append(problems, fmt.Sprintf("%q was seen %d times", key, count))
			}
			if parser, target, ok := strings.Cut(key, " "); ok && len(target) >= 19 {
				hasArrived[parser+" "+target[:19]] = true
			}
		}
		for key, request := range validRequests {
			if !hasArrived[key] {
				problems = append(problems,
					fmt.Sprintf("%s has not arrived: %q was answered %s", key, request, responsesByKey[key]))
			}
		}
		return problems
	}
	c.Eventually(5*time.Second, "functions have seen what was sent to them, and nothing else", func() error {
		if problems := findProblems(); len(problems) > 0 {
			return fmt.Errorf("%d wrong, the first: %s", len(problems), problems[0])
		}
		return nil
	})
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, violation := range p.violations {
		t.Errorf("a function was sent %s", violation)
	}
	t.Logf("%d requests to %v, %d seen", sentCount, p.names, len(p.requestCounts))
}
