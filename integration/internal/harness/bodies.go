package harness

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
)

// RandomBody describes a reproducible pseudo-random request body of Size bytes. Key is a label that
// identifies the body in requests and in the request log of the function that receives it.
type RandomBody struct {
	Key  string
	Size int64
	Seed uint64
}

// Reader returns a new reader of the body's bytes.
func (b RandomBody) Reader() io.Reader {
	var seed [32]byte
	binary.BigEndian.PutUint64(seed[:], b.Seed)
	return io.LimitReader(rand.NewChaCha8(seed), b.Size)
}

// Text returns the whole body as a string.
func (b RandomBody) Text() string {
	content, _ := io.ReadAll(b.Reader()) // cannot fail
	return string(content)
}

// Digest returns the SHA-256 and length of the body, in the format in which the test function
// (integration/internal/recorder) logs the bodies that it receives.
func (b RandomBody) Digest() string {
	sum := sha256.New()
	_, _ = io.Copy(sum, b.Reader())
	return fmt.Sprintf("%x %d", sum.Sum(nil), b.Size)
}

// LargeBodyClient submits async calls with large bodies to the function "large".
type LargeBodyClient struct {
	T       *testing.T
	Cluster *cluster.Cluster
	Records Records
}

// Post submits an async call that is labelled with body.Key. The content is read from src rather than from
// body, so that a test can slow down or break the upload. A contentLength of -1 selects chunked encoding.
// headerPairs holds alternating names and values.
func (l LargeBodyClient) Post(
	ctx context.Context, edgeIndex int, body RandomBody, src io.Reader, contentLength int64, extraQuery string,
	headerPairs ...string,
) (status int, id string, respBody string, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost,
		l.Cluster.URL(edgeIndex)+"/async-function/large/in?hash=1&key="+body.Key+extraQuery, src)
	if err != nil {
		return 0, "", "", err
	}
	req.ContentLength = contentLength
	for i := 0; i < len(headerPairs); i += 2 {
		req.Header.Set(headerPairs[i], headerPairs[i+1])
	}
	res, err := cluster.Client.Do(req)
	if err != nil {
		return 0, "", "", err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	return res.StatusCode, res.Header.Get("SlimFaas-Element-Id"), string(text), err
}

// Submit sends body as an async call, checks that the call is accepted, and returns its id.
func (l LargeBodyClient) Submit(
	edgeIndex int, body RandomBody, contentLength int64, extraQuery string, headerPairs ...string,
) (id string) {
	l.T.Helper()
	status, id, respBody, err := l.Post(l.T.Context(), edgeIndex, body, body.Reader(), contentLength, extraQuery,
		headerPairs...)
	if err != nil || status != http.StatusAccepted {
		l.T.Errorf("%s: %d %s %v", body.Key, status, respBody, err)
	}
	return id
}

// WaitForSuccess waits for a call to finish and checks that it succeeded.
func (l LargeBodyClient) WaitForSuccess(id string) (s CallStatus) {
	l.T.Helper()
	return AsyncClient{l.T, l.Cluster, l.Records, "large"}.WaitForFinalState(id, "Succeeded")
}

// TrackPeakMemory records the peak anonymous memory of each queue node and of both edges until stop is closed.
func (l LargeBodyClient) TrackPeakMemory(peakMiBByProcess map[string]int, stop <-chan struct{}) {
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for {
		for _, name := range append(l.Cluster.Queues(), "edge-0", "edge-1") {
			raw, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", l.Cluster.PID(name)))
			_, afterLabel, _ := strings.Cut(string(raw), "RssAnon:")
			if fields := strings.Fields(afterLabel); len(fields) > 0 {
				kib, _ := strconv.Atoi(fields[0])
				peakMiBByProcess[name] = max(peakMiBByProcess[name], kib>>10)
			}
		}
		select {
		case <-tick.C:
		case <-stop:
			return
		}
	}
}

// PatternReader generates a body of any size without holding it in memory, and hashes the bytes that it
// returns.
type PatternReader struct {
	remainingBytes int64
	nextByte       byte
	Hash           hash.Hash
}

// NewPatternReader returns a reader of size bytes.
func NewPatternReader(size int64) *PatternReader {
	return &PatternReader{remainingBytes: size, Hash: sha256.New()}
}

func (p *PatternReader) Read(buf []byte) (int, error) {
	if p.remainingBytes == 0 {
		return 0, io.EOF
	}
	n := min(int64(len(buf)), p.remainingBytes, 64<<10)
	for i := range n {
		buf[i] = p.nextByte
		p.nextByte++
	}
	p.remainingBytes -= n
	p.Hash.Write(buf[:n])
	return int(n), nil
}
