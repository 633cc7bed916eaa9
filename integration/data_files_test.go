package integration

import (
	"crypto/sha256"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
)

// put stores a body as a file with the body's key as the id. A length of -1 sends the file chunked.
func (s store) put(b body, length int64, query string) said {
	url := s.c.URL(s.edge) + "/data/files?id=" + b.key + query
	request, err := http.NewRequestWithContext(s.t.Context(), http.MethodPost, url, b.reader())
	if err != nil {
		return said{body: err.Error()}
	}
	request.ContentLength = length
	answer, err := cluster.Client.Do(request)
	if err != nil {
		return said{body: err.Error()}
	}
	defer answer.Body.Close()
	text, _ := io.ReadAll(answer.Body) // the status tells
	return said{answer.StatusCode, answer.Header, string(text)}
}

func (s store) mustPut(b body, length int64, query string) {
	s.t.Helper()
	if got := s.put(b, length, query); got.status != http.StatusOK || got.body != b.key {
		s.t.Errorf("storing %s: %v", b.key, got)
	}
}

// get reads a file, and calls between after the first byte. The body of the result is as that of body.want.
func (s store) get(id string, between func()) said {
	request, err := http.NewRequestWithContext(s.t.Context(), http.MethodGet, s.c.URL(s.edge)+"/data/files/"+id, nil)
	if err != nil {
		return said{body: err.Error()}
	}
	answer, err := cluster.Client.Do(request)
	if err != nil {
		return said{body: err.Error()}
	}
	defer answer.Body.Close()
	sum := sha256.New()
	first, _ := io.CopyN(sum, answer.Body, 1) // the rest tells
	if between != nil {
		between()
	}
	rest, err := io.Copy(sum, answer.Body)
	if err != nil {
		return said{body: err.Error()}
	}
	return said{answer.StatusCode, answer.Header, fmt.Sprintf("%x %d", sum.Sum(nil), first+rest)}
}

func (s store) has(b body, between func()) {
	s.t.Helper()
	if got := s.get(b.key, between); got.status != http.StatusOK || got.body != b.want() {
		s.t.Errorf("reading %s of %d bytes through edge %d: %v", b.key, b.size, s.edge, got)
	}
}

// uses waits until what counts against the room lies within these bounds on every node.
func (s store) uses(within time.Duration, least, most float64) {
	s.t.Helper()
	s.c.Eventually(within, fmt.Sprintf("data takes %.0f to %.0f bytes", least, most), func() error {
		for _, node := range s.c.Queues() {
			if used := gauge(s.t, s.c, node, "slimfaas_data_used_bytes"); used < least || used > most {
				return fmt.Errorf("%s: %.0f", node, used)
			}
		}
		return nil
	})
}

// begin sends the beginning of a file of 2 MiB, and leaves the connection open.
func (s store) begin(id string, sent int) net.Conn {
	s.t.Helper()
	conn, err := (&net.Dialer{}).DialContext(s.t.Context(), "tcp", strings.TrimPrefix(s.c.URL(s.edge), "http://"))
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(30 * time.Second))
	// An edge that refuses the file may close the connection first.
	fmt.Fprintf(conn, "POST /data/files?id=%s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n", id, 2<<20)
	_, _ = conn.Write(make([]byte, sent))
	return conn
}

// others is more than the other parts of TestData leave in the store, in bytes.
const others = 1 << 20

func largeFilesComeAndGo(s store) {
	other := store{s.t, s.c, 1}
	s.uses(20*time.Second, 0, others)
	for i, size := range []int64{256 << 10, 256<<10 + 1, 512 << 10} {
		for _, length := range []int64{size, -1} {
			b := body{"large", size, uint64(i) + uint64(length)}
			s.mustPut(b, length, "")
			other.has(b, nil)
		}
	}
	s.want("DELETE files/large", "", 204, "")

	conn := s.begin("broken", 3<<19)
	s.uses(20*time.Second, 3<<19, storeBytes)
	s.wantList("GET files?prefix=broken", "")
	_ = conn.(*net.TCPConn).CloseWrite()
	s.uses(20*time.Second, 0, others)
	s.want("GET files/broken", "", 404, anything)
}

func roomEnds(s store) {
	const size = 9 << 20
	first, second := body{"first", size, 1}, body{"second", size, 2}
	s.mustPut(first, size, "")
	s.c.Eventually(70*time.Second, "a file for which there will be no room is 413", func() error {
		// The counter of docs/data.md ends soon.
		s.want("DELETE sets/visits", "", 204, "")
		if got := s.head("second", size); got != http.StatusRequestEntityTooLarge {
			return fmt.Errorf("%d", got)
		}
		return nil
	})
	s.want("POST sets/soon?ttl=50000", "x", 200, anything)
	if got := s.head("second", size); got != http.StatusTooManyRequests {
		s.t.Errorf("a file for which there may be room soon: %d", got)
	}
	for i := 0; ; i++ {
		got := s.ask(fmt.Sprint("POST sets/fills-", i), strings.Repeat("x", 1<<20))
		if got.status == http.StatusOK && i < storeBytes>>20 {
			continue
		}
		if got.status != http.StatusTooManyRequests || got.header.Get("Retry-After") == "" ||
			!strings.Contains(got.body, "QUEUE_STORE_BYTES") {
			s.t.Fatalf("value %d: %v", i, got)
		}
		break
	}
	s.waitForFullStoreProblem(true)
	large := make([]byte, 2<<20)
	if status, answer, err := s.c.Do(0, http.MethodPost, "/async-function/fibonacci1/x", nil, large); status != 202 {
		s.t.Errorf("an async call beside a full store: %d %s %v", status, answer, err)
	}
	s.has(first, func() { s.want("DELETE files/first", "", 204, "") })
	s.uses(20*time.Second, 0, storeBytes-size)
	s.waitForFullStoreProblem(false)
	s.mustPut(second, -1, "")
}

// head announces a file, and returns the status of the answer that comes before the file.
func (s store) head(id string, size int) int {
	return statusOf(s.t, strings.TrimPrefix(s.c.URL(s.edge), "http://"),
		fmt.Sprintf("POST /data/files?id=%s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n", id, size))
}
