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

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// CheckStatus returns err if it is not nil, or else an error that quotes body if the two statuses differ.
func CheckStatus(gotStatus, wantStatus int, body []byte, err error) error {
	switch {
	case err != nil:
		return err
	case gotStatus != wantStatus:
		return fmt.Errorf("returned %d, want %d: %.300s", gotStatus, wantStatus, body)
	}
	return nil
}

// SendRawRequest sends rawRequest byte for byte and returns the response status, or 0 if the connection was
// closed without a response.
func SendRawRequest(t *testing.T, address, rawRequest string) int {
	t.Helper()
	conn, err := net.DialTimeout("tcp", address, testkit.Deadline)
	if err != nil {
		t.Errorf("dialing %s: %v", address, err)
		return 0
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(testkit.Deadline))
	_, _ = io.WriteString(conn, rawRequest)
	method, _, _ := strings.Cut(rawRequest, " ")
	res, err := http.ReadResponse(bufio.NewReader(conn), &http.Request{Method: method})
	if err != nil {
		return 0
	}
	defer res.Body.Close()
	_, _ = io.Copy(io.Discard, res.Body)
	return res.StatusCode
}

// GetRoot requests the path "/" under baseURL, and returns the response's status, header and body.
func GetRoot(t *testing.T, baseURL string, header http.Header) (int, http.Header, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, baseURL+"/", nil)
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
	Type   string `json:"type"`
	Title  string `json:"title"`
	Status int    `json:"status"`
	Detail string `json:"detail"`
	// Outcome tells whether a failed write took effect: "none" if it certainly did not, "unknown" if it may
	// have.
	Outcome string `json:"outcome"`
}

// ExpectProblem sends a request to the first edge and checks that the response has wantStatus and a Problem body with a
// type, a detail and the same status. It returns that body.
func ExpectProblem(
	t testing.TB, c *cluster.Cluster, method, path string, header http.Header, body []byte, wantStatus int,
) Problem {
	t.Helper()
	gotStatus, respHeader, respBody, err := c.Send(0, method, path, header, body)
	if err != nil {
		t.Errorf("%s %s: %v", method, path, err)
		return Problem{}
	}
	var problem Problem
	if gotStatus != wantStatus {
		t.Errorf("%s %s returned %d, want %d: %s", method, path, gotStatus, wantStatus, respBody)
		return problem
	}
	if ct := respHeader.Get("Content-Type"); !strings.HasPrefix(ct, "application/problem+json") {
		t.Errorf("%s %s: content type %q, want application/problem+json", method, path, ct)
	}
	if err := json.Unmarshal(respBody, &problem); err != nil || problem.Type == "" || problem.Detail == "" ||
		problem.Status != wantStatus {
		t.Errorf("%s %s: not a useful problem: %s (%v)", method, path, respBody, err)
	}
	return problem
}

// OpenConnections opens count connections to the first edge and sends rawRequest on each. It skips the test
// if the limit on open files is too low.
func OpenConnections(t *testing.T, c *cluster.Cluster, count int, rawRequest string) []net.Conn {
	t.Helper()
	var openFileLimit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &openFileLimit); err != nil ||
		openFileLimit.Cur < uint64(count)+1000 {
		t.Skipf("this process may have %d files open, the test needs %d (ulimit -n)", openFileLimit.Cur, count+1000)
	}
	conns := make([]net.Conn, 0, count)
	t.Cleanup(func() {
		for _, conn := range conns {
			_ = conn.Close()
		}
	})
	for range count {
		conn, err := net.DialTimeout("tcp", strings.TrimPrefix(c.URL(0), "http://"), testkit.Deadline)
		if err != nil {
			t.Fatal(err)
		}
		conns = append(conns, conn)
		if _, err := io.WriteString(conn, rawRequest); err != nil {
			t.Fatal(err)
		}
	}
	return conns
}

// DialRaw opens a TCP connection and sends rawRequest on it. The connection is closed when the test ends.
func DialRaw(t *testing.T, address, rawRequest string) net.Conn {
	t.Helper()
	conn, err := (&net.Dialer{}).DialContext(t.Context(), "tcp", address)
	Must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	_, err = conn.Write([]byte(rawRequest))
	Must(t, err)
	return conn
}
