package async

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"hash/crc32"
	"io"
	"net/http"
	"slices"
	"sync"
	"testing"
	"testing/iotest"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/edge/internal/message"
	"github.com/slimfaas/slimfaas/shared/callid"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// fakeUploadQueue stores the parts of one upload, by the same rules as the queue's state machine.
type fakeUploadQueue struct {
	mu         sync.Mutex
	stored     []byte
	nextPart   uint32
	outOfOrder int // parts rejected because their predecessor was missing
	accept     *wire.Accept
	dropped    int
	// intercept, if set, sees each operation first. If it returns nil, nil, the operation is handled
	// normally.
	intercept func(*wire.Op) (*wire.OpResult, error)
}

func (q *fakeUploadQueue) submit(_ context.Context, op *wire.Op) (*wire.OpResult, error) {
	if q.intercept != nil {
		if r, err := q.intercept(op); r != nil || err != nil {
			return r, err
		}
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case op.GetPutPart() != nil:
		part := op.GetPutPart()
		if part.GetNumber() > q.nextPart {
			q.outOfOrder++
			return &wire.OpResult{Code: wire.Code_CODE_CONFLICT}, nil
		}
		if part.GetNumber() == q.nextPart {
			q.stored = append(q.stored, part.GetData()...)
			q.nextPart++
		}
	case op.GetAccept() != nil:
		q.accept = op.GetAccept()
	case op.GetDropUpload() != nil:
		q.dropped++
	}
	return &wire.OpResult{Code: wire.Code_CODE_OK}, nil
}

// testBody is a Body without timeouts.
type testBody struct{ io.Reader }

func (testBody) SetReadTimeout(time.Duration) {}

func fixedSession(context.Context) (uint64, error) { return 1, nil }

// noSession blocks until ctx is canceled, like Session on an edge that has none.
func noSession(ctx context.Context) (uint64, error) {
	<-ctx.Done()
	return 0, ctx.Err()
}

func patternBytes(n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(i>>8 ^ i)
	}
	return b
}

func TestUploadStoresCompleteBody(t *testing.T) {
	t.Parallel()
	for _, size := range []int{1, wire.PartSize, wire.PartSize + 1, 5 * wire.PartSize, 7*wire.PartSize - 1} {
		p := &fakeUploadQueue{}
		sent := patternBytes(size)
		request := &wire.StoredRequest{Method: "POST", Path: "/x"}
		text, err := NewUploader(p.submit, fixedSession).Accept(t.Context(), "f", request,
			testBody{iotest.HalfReader(bytes.NewReader(sent))}, message.CallOptions{IdempotencyKey: "k", KeepResult: time.Hour})
		if err != nil {
			t.Fatal(err)
		}
		id, _ := callid.Parse(text)
		want := message.FingerprintStreamed(request, uint64(size), sha256.Sum256(sent))
		a := p.accept
		if !bytes.Equal(p.stored, sent) || a.GetParts() != p.nextPart || a.GetBodySize() != uint64(size) ||
			a.GetBodySum() != crc32.Checksum(sent, castagnoli) ||
			!bytes.Equal(a.GetId(), id[:]) || a.GetKeepResultMs() == 0 || a.GetIdempotencyKey() != "k" ||
			!bytes.Equal(a.GetRequestHash(), want[:]) {
			t.Errorf("%d bytes: %d in %d parts, accept %v", size, len(p.stored), p.nextPart, a)
		}
		if p.dropped != 0 {
			t.Error("an accepted upload was dropped")
		}
	}
}

// Two parts are in flight at once, on connections that do not preserve their order.
func TestOutOfOrderPartIsResent(t *testing.T) {
	t.Parallel()
	// The client reports ErrUnknown if a retried part is rejected.
	for _, rejectErr := range []error{nil, queueclient.ErrUnknown} {
		p := &fakeUploadQueue{}
		overtaken := make(chan struct{})
		var once sync.Once
		p.intercept = func(op *wire.Op) (*wire.OpResult, error) {
			switch part := op.GetPutPart(); {
			case part == nil:
			case part.GetNumber() == 0:
				<-overtaken
			case part.GetNumber() == 1:
				first := false
				once.Do(func() { first = true })
				if first {
					defer close(overtaken)
					return &wire.OpResult{Code: wire.Code_CODE_CONFLICT}, rejectErr
				}
			}
			return nil, nil
		}
		sent := patternBytes(4 * wire.PartSize)
		if _, err := NewUploader(p.submit, fixedSession).Accept(t.Context(), "f", postRequest("/"),
			testBody{bytes.NewReader(sent)}, message.CallOptions{}); err != nil || !bytes.Equal(p.stored, sent) {
			t.Errorf("%d bytes of %d: %v", len(p.stored), len(sent), err)
		}
	}
}

func TestPartsInFlightAreLimitedPerEdge(t *testing.T) {
	t.Parallel()
	p := &fakeUploadQueue{}
	var inFlight, peak int
	var mu sync.Mutex
	p.intercept = func(op *wire.Op) (*wire.OpResult, error) {
		if op.GetPutPart() == nil {
			return nil, nil
		}
		mu.Lock()
		inFlight++
		peak = max(peak, inFlight)
		mu.Unlock()
		defer func() {
			mu.Lock()
			inFlight--
			mu.Unlock()
		}()
		return &wire.OpResult{Code: wire.Code_CODE_OK}, nil
	}
	u := NewUploader(p.submit, fixedSession)
	var uploads sync.WaitGroup
	for range 5 {
		uploads.Go(func() {
			if _, err := u.Accept(t.Context(), "f", postRequest("/"),
				testBody{bytes.NewReader(patternBytes(6 * wire.PartSize))}, message.CallOptions{}); err != nil {
				t.Error(err)
			}
		})
	}
	uploads.Wait()
	if peak > partsPerEdge {
		t.Errorf("%d parts were in flight, want at most %d", peak, partsPerEdge)
	}
}

// When a part fails, no call is created and the queue is told to drop the upload.
func TestFailedUploadIsAborted(t *testing.T) {
	t.Parallel()
	broken := errors.New("read failed")
	failPart := func(number uint32, r *wire.OpResult, err error) func(*wire.Op) (*wire.OpResult, error) {
		return func(op *wire.Op) (*wire.OpResult, error) {
			if op.GetPutPart() != nil && op.GetPutPart().GetNumber() == number {
				return r, err
			}
			return nil, nil
		}
	}
	body := func() io.Reader { return bytes.NewReader(patternBytes(3 * wire.PartSize)) }
	for name, c := range map[string]struct {
		body      io.Reader
		intercept func(*wire.Op) (*wire.OpResult, error)
		session   func(context.Context) (uint64, error)
		code      wire.Code // 0 means that the read error is expected
		drops     int
	}{
		"read fails midway": {io.MultiReader(bytes.NewReader(patternBytes(wire.PartSize+5)), iotest.ErrReader(broken)),
			nil, fixedSession, 0, 1},
		"first read fails": {iotest.ErrReader(broken), nil, fixedSession, 0, 0},
		"queue full": {body(), failPart(2, &wire.OpResult{Code: wire.Code_CODE_FULL}, nil), fixedSession,
			wire.Code_CODE_FULL, 1},
		"client buffer full": {body(), failPart(1, nil, queueclient.ErrFull), fixedSession, wire.Code_CODE_FULL, 1},
		"session expired": {body(), failPart(0, &wire.OpResult{Code: wire.Code_CODE_STALE}, nil), fixedSession,
			wire.Code_CODE_UNAVAILABLE, 1},
		"dropped meanwhile": {body(), failPart(2, &wire.OpResult{Code: wire.Code_CODE_CONFLICT}, nil), fixedSession,
			wire.Code_CODE_UNAVAILABLE, 1},
		"unknown":    {body(), failPart(0, nil, queueclient.ErrUnknown), fixedSession, wire.Code_CODE_UNAVAILABLE, 1},
		"no session": {body(), nil, noSession, wire.Code_CODE_UNAVAILABLE, 0},
	} {
		p := &fakeUploadQueue{intercept: c.intercept}
		_, err := NewUploader(p.submit, c.session).Accept(t.Context(), "f", postRequest("/"), testBody{c.body},
			message.CallOptions{})
		var refused *RefusedError
		switch isRefused := errors.As(err, &refused); {
		case c.code == 0 && (isRefused || !errors.Is(err, broken)), c.code != 0 &&
			(!isRefused || refused.Code() != c.code || refused.OutcomeUnknown()):
			t.Errorf("%s: %v", name, err)
		}
		if p.dropped != c.drops || p.accept != nil {
			t.Errorf("%s: %d drops, accept %v", name, p.dropped, p.accept)
		}
	}
}

// The upload is aborted even though the caller's context is already canceled.
func TestUploadIsAbortedWhenCallerDisconnects(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	p := &fakeUploadQueue{}
	from, to := io.Pipe()
	go func() {
		_, _ = to.Write(patternBytes(2 * wire.PartSize))
		cancel()
		_ = to.CloseWithError(context.Canceled)
	}()
	if _, err := NewUploader(p.submit, fixedSession).Accept(ctx, "f", postRequest("/"), testBody{from},
		message.CallOptions{}); err == nil || p.dropped != 1 {
		t.Errorf("%v, %d drops", err, p.dropped)
	}
}

// An accept with an unknown outcome may still be committed, so its parts must stay.
func TestUploadIsAbortedOnlyIfAcceptDefinitelyFailed(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		result  *wire.OpResult
		err     error
		unknown bool
	}{
		{&wire.OpResult{Code: wire.Code_CODE_FULL}, nil, false}, {&wire.OpResult{Code: wire.Code_CODE_CONFLICT}, nil, false},
		{nil, queueclient.ErrNoLeader, false}, {nil, queueclient.ErrUnknown, true},
	} {
		p := &fakeUploadQueue{intercept: func(op *wire.Op) (*wire.OpResult, error) {
			if op.GetAccept() != nil {
				return c.result, c.err
			}
			return nil, nil
		}}
		_, err := NewUploader(p.submit, fixedSession).Accept(t.Context(), "f", postRequest("/"),
			testBody{bytes.NewReader(patternBytes(10))}, message.CallOptions{})
		var refused *RefusedError
		if !errors.As(err, &refused) || refused.OutcomeUnknown() != c.unknown || (p.dropped == 0) != c.unknown {
			t.Errorf("%v %v: %v, %d drops", c.result, c.err, err, p.dropped)
		}
	}
}

// grantWithStoredBody returns a grant whose body must be streamed from the queue.
func grantWithStoredBody(t *testing.T, fence uint64, body []byte) *wire.Grant {
	g := newGrant(t, fence, &wire.StoredRequest{Method: "POST", Path: "/in"})
	g.BodySize, g.BodySum = uint64(len(body)), crc32.Checksum(body, castagnoli)
	g.Size += g.GetBodySize()
	return g
}

func TestStoredBodyIsStreamedAndResumed(t *testing.T) {
	t.Parallel()
	q := newFakeQueue(t)
	sent := patternBytes(3*wire.PartSize + 7)
	broke := false
	q.read = func(r *wire.ReadPayloadRequest, send func([]byte) error) error {
		for piece := range slices.Chunk(sent[r.GetOffset():], wire.MaxFrame) {
			if err := send(piece); err != nil {
				return err
			}
			if !broke {
				broke = true
				return errFake // the leader fails; the next read resumes at the offset reached
			}
		}
		return nil
	}
	e := startEdge(t, q)
	type seen struct {
		length int64
		body   []byte
		err    error
	}
	got := make(chan seen, 1)
	e.startReplica(func(_ http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		got <- seen{r.ContentLength, body, err}
	})
	s := q.nextStream().sendWelcome(1)
	g := grantWithStoredBody(t, 1, sent)
	s.sendGrant(g)
	if x := mustReceive(t, "the body", got); x.err != nil || x.length != int64(len(sent)) || !bytes.Equal(x.body, sent) {
		t.Errorf("%d bytes, length %d, %v", len(x.body), x.length, x.err)
	}
	checkResult(t, s.awaitResult(), g, outcomeResponded, 200, "")
}

// A function must never mistake a corrupt or truncated body for a complete one.
func TestCorruptOrTruncatedBodyAbortsRequest(t *testing.T) {
	t.Parallel()
	sent := patternBytes(2 * wire.PartSize)
	wrong := bytes.Clone(sent)
	wrong[len(wrong)-1]++
	for reason, read := range map[string]func(*wire.ReadPayloadRequest, func([]byte) error) error{
		errChecksum.Error(): func(_ *wire.ReadPayloadRequest, send func([]byte) error) error {
			return errors.Join(send(wrong[:wire.PartSize]), send(wrong[wire.PartSize:]))
		},
		"the stored body could not be read to its end": func(_ *wire.ReadPayloadRequest, send func([]byte) error) error {
			return errors.Join(send(sent[:wire.PartSize]), connect.NewError(connect.CodeNotFound, errFake))
		},
	} {
		q := newFakeQueue(t)
		q.read = read
		e := startEdge(t, q)
		readErrs := make(chan error, 1)
		e.startReplica(func(_ http.ResponseWriter, r *http.Request) {
			_, err := io.Copy(io.Discard, r.Body)
			readErrs <- err
		})
		s := q.nextStream().sendWelcome(1)
		g := grantWithStoredBody(t, 1, sent)
		s.sendGrant(g)
		checkResult(t, s.awaitResult(), g, outcomeNoResponse, 0, reason)
		if err := mustReceive(t, "the end of the request", readErrs); err == nil {
			t.Errorf("%s: the function read the body without an error", reason)
		}
	}
}

// net/http reports a truncated body as io.ErrUnexpectedEOF.
func TestTruncatedBodyCreatesNeitherCallNorFile(t *testing.T) {
	t.Parallel()
	broken := func() Body {
		return testBody{io.MultiReader(bytes.NewReader(patternBytes(wire.PartSize+5)), iotest.ErrReader(io.ErrUnexpectedEOF))}
	}
	p := &fakeUploadQueue{}
	u := NewUploader(p.submit, fixedSession)
	if _, err := u.Accept(t.Context(), "f", &wire.StoredRequest{}, broken(), message.CallOptions{}); err == nil {
		t.Errorf("the call was accepted: %v", p.accept)
	}
	_, err := u.UploadFile(t.Context(), broken(), false, func(uploaded *wire.DataUpload) {
		t.Errorf("a file was created: %v", uploaded)
	})
	if !errors.Is(err, io.ErrUnexpectedEOF) || p.dropped != 2 {
		t.Errorf("%d uploads were dropped: %v", p.dropped, err)
	}
}
