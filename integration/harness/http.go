package harness

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
)

// CheckStatus returns err if it is not nil, or else an error if the response status got differs from want.
func CheckStatus(got, want int, body []byte, err error) error {
	switch {
	case err != nil:
		return err
	case got != want:
		return fmt.Errorf("returned %d, want %d: %.300s", got, want, body)
	}
	return nil
}

// RawStatus sends request byte for byte and returns the response status, or 0 if the connection was closed
// without a response.
func RawStatus(t *testing.T, address, request string) int {
	t.Helper()
	conn, err := net.DialTimeout("tcp", address, 2*time.Second)
	if err != nil {
		t.Errorf("dialing %s: %v", address, err)
		return 0
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(15 * time.Second))
	_, _ = io.WriteString(conn, request)
	method, _, _ := strings.Cut(request, " ")
	res, err := http.ReadResponse(bufio.NewReader(conn), &http.Request{Method: method})
	if err != nil {
		return 0
	}
	defer res.Body.Close()
	_, _ = io.Copy(io.Discard, res.Body)
	return res.StatusCode
}

// GetRoot sends GET for url with a slash appended, and returns the response's status, header and body.
func GetRoot(t *testing.T, url string, header http.Header) (int, http.Header, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url+"/", nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header = header
	if header == nil {
		req.Header = http.Header{}
	}
	res, err := cluster.Client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil {
		t.Fatal(err)
	}
	return res.StatusCode, res.Header, string(body)
}

// JSONHeader is the header of a request with a JSON body. Clone it before changing it.
var JSONHeader = http.Header{"Content-Type": {"application/json"}}

// Problem is the application/problem+json body of an error response.
type Problem struct {
	Type    string `json:"type"`
	Title   string `json:"title"`
	Status  int    `json:"status"`
	Detail  string `json:"detail"`
	Outcome string `json:"outcome"`
}

// WantProblem sends a request to edge 0 and checks that the response has the given status and a complete
// problem body, which it returns.
func WantProblem(
	t testing.TB, c *cluster.Cluster, method, path string, header http.Header, body []byte, status int,
) Problem {
	t.Helper()
	got, respHeader, respBody, err := c.Send(0, method, path, header, body)
	if err != nil {
		t.Errorf("%s %s: %v", method, path, err)
		return Problem{}
	}
	var p Problem
	if got != status {
		t.Errorf("%s %s returned %d, want %d: %s", method, path, got, status, respBody)
		return p
	}
	if ct := respHeader.Get("Content-Type"); !strings.HasPrefix(ct, "application/problem+json") {
		t.Errorf("%s %s: content type %q, want application/problem+json", method, path, ct)
	}
	if err := json.Unmarshal(respBody, &p); err != nil || p.Type == "" || p.Detail == "" || p.Status != status {
		t.Errorf("%s %s: not a useful problem: %s (%v)", method, path, respBody, err)
	}
	return p
}

// OpenConnections opens n connections to edge 0 and sends request on each. It skips the test if the limit on
// open files is too low.
func OpenConnections(t *testing.T, c *cluster.Cluster, n int, request string) []net.Conn {
	t.Helper()
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil || limit.Cur < uint64(n)+1000 {
		t.Skipf("this process may have %d files open, the test needs %d (ulimit -n)", limit.Cur, n+1000)
	}
	all := make([]net.Conn, 0, n)
	t.Cleanup(func() {
		for _, conn := range all {
			_ = conn.Close()
		}
	})
	for range n {
		conn, err := net.DialTimeout("tcp", strings.TrimPrefix(c.URL(0), "http://"), 5*time.Second)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, conn)
		if _, err := io.WriteString(conn, request); err != nil {
			t.Fatal(err)
		}
	}
	return all
}

// DialRaw opens a TCP connection and sends request on it. The connection is closed when the test ends.
func DialRaw(t *testing.T, address, request string) net.Conn {
	t.Helper()
	conn, err := (&net.Dialer{}).DialContext(t.Context(), "tcp", address)
	Must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	_, err = conn.Write([]byte(request))
	Must(t, err)
	return conn
}
