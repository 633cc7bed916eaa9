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
	"testing/synctest"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/shared/api/callid"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// fakeUploadQueue stores the parts of one upload, by the same rules as the queue's state machine.
type fakeUploadQueue struct {
	mu              sync.Mutex
	stored          []byte
	nextPart        uint32
	outOfOrderParts int // parts rejected because their predecessor was missing
	accept          *wire.Accept
	dropCount       int
	// intercept, if set, sees each operation first. If it returns nil, nil, the operation is handled
	// normally.
	intercept func(*wire.Op) (*wire.OpResult, error)
}

func (q *fakeUploadQueue) Do(_ context.Context, op *wire.Op) (*wire.OpResult, error) {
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
			q.outOfOrderParts++
			return &wire.OpResult{Code: wire.Code_CODE_CONFLICT}, nil
		}
		if part.GetNumber() == q.nextPart {
			q.stored = append(q.stored, part.GetData()...)
			q.nextPart++
		}
	case op.GetAccept() != nil:
		q.accept = op.GetAccept()
	case op.GetDropUpload() != nil:
		q.dropCount++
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
		queue := &fakeUploadQueue{}
		sent := patternBytes(size)
		request := &wire.StoredRequest{Method: "POST", Path: "/x"}
		receipt, err := NewUploader(queue, sessionFunc(fixedSession)).Enqueue(t.Context(), "f", request,
			testBody{iotest.HalfReader(bytes.NewReader(sent))}, storedrequest.CallOptions{IdempotencyKey: "k", ResultTTL: time.Hour})
		if err != nil {
			t.Fatal(err)
		}
		id, _ := callid.Parse(receipt.ID)
		wantFingerprint := storedrequest.FingerprintStreamed(request, uint64(size), sha256.Sum256(sent))
		a := queue.accept
		if !bytes.Equal(queue.stored, sent) || a.GetParts() != queue.nextPart || a.GetBodySize() != uint64(size) ||
			a.GetBodySum() != crc32.Checksum(sent, crc32cTable) ||
			!bytes.Equal(a.GetId(), id[:]) || a.GetKeepResultMs() == 0 || a.GetIdempotencyKey() != "k" ||
			!bytes.Equal(a.GetRequestHash(), wantFingerprint[:]) {
			t.Errorf("%d bytes: %d in %d parts, accept %v", size, len(queue.stored), queue.nextPart, a)
		}
		if queue.dropCount != 0 {
			t.Error("an accepted upload was dropped")
		}
	}
}

// Two parts are in flight at once, on connections that do not preserve their order.
func TestOutOfOrderPartIsResent(t *testing.T) {
	t.Parallel()
	// The client reports ErrOutcomeUnknown if a retried part is rejected.
	for _, rejectErr := range []error{nil, queueclient.ErrOutcomeUnknown} {
		queue := &fakeUploadQueue{}
		secondPartArrived := make(chan struct{})
		var once sync.Once
		queue.intercept = func(op *wire.Op) (*wire.OpResult, error) {
			switch part := op.GetPutPart(); {
			case part == nil:
			case part.GetNumber() == 0:
				<-secondPartArrived
			case part.GetNumber() == 1:
				isFirstSubmission := false
				once.Do(func() { isFirstSubmission = true })
				if isFirstSubmission {
					defer close(secondPartArrived)
					return &wire.OpResult{Code: wire.Code_CODE_CONFLICT}, rejectErr
				}
			}
			return nil, nil
		}
		sent := patternBytes(4 * wire.PartSize)
		if _, err := NewUploader(queue, sessionFunc(fixedSession)).Enqueue(t.Context(), "f", postRequest("/"),
			testBody{bytes.NewReader(sent)}, storedrequest.CallOptions{}); err != nil || !bytes.Equal(queue.stored, sent) {
			t.Errorf("%d bytes of %d: %v", len(queue.stored), len(sent), err)
		}
	}
}

func TestPartsInFlightAreLimitedPerEdge(t *testing.T) {
	t.Parallel()
	queue := &fakeUploadQueue{}
	var inFlight, peak int
	var mu sync.Mutex
	queue.intercept = func(op *wire.Op) (*wire.OpResult, error) {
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
	u := NewUploader(queue, sessionFunc(fixedSession))
	var uploads sync.WaitGroup
	for range 5 {
		uploads.Go(func() {
			if _, err := u.Enqueue(t.Context(), "f", postRequest("/"),
				testBody{bytes.NewReader(patternBytes(6 * wire.PartSize))}, storedrequest.CallOptions{}); err != nil {
				t.Error(err)
			}
		})
	}
	uploads.Wait()
	if peak > maxPartsInFlightPerEdge {
		t.Errorf("%d parts were in flight, want at most %d", peak, maxPartsInFlightPerEdge)
	}
}

// When a part fails, no call is created and the queue is told to drop the upload.
func TestFailedUploadIsAborted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		errRead := errors.New("read failed")
		failPart := func(number uint32, r *wire.OpResult, err error) func(*wire.Op) (*wire.OpResult, error) {
			return func(op *wire.Op) (*wire.OpResult, error) {
				if op.GetPutPart() != nil && op.GetPutPart().GetNumber() == number {
					return r, err
				}
				return nil, nil
			}
		}
		newBody := func() io.Reader { return bytes.NewReader(patternBytes(3 * wire.PartSize)) }
		for name, c := range map[string]struct {
			body      io.Reader
			intercept func(*wire.Op) (*wire.OpResult, error)
			session   func(context.Context) (uint64, error)
			code      wire.Code // 0 means that the read error is expected
			wantDrops int
		}{
			"read fails midway": {io.MultiReader(bytes.NewReader(patternBytes(wire.PartSize+5)), iotest.ErrReader(errRead)),
				nil, fixedSession, 0, 1},
			"first read fails": {iotest.ErrReader(errRead), nil, fixedSession, 0, 0},
			"queue full": {newBody(), failPart(2, &wire.OpResult{Code: wire.Code_CODE_FULL}, nil), fixedSession,
				wire.Code_CODE_FULL, 1},
			"client buffer full": {newBody(), failPart(1, nil, queueclient.ErrFull), fixedSession, wire.Code_CODE_FULL, 1},
			"session expired": {newBody(), failPart(0, &wire.OpResult{Code: wire.Code_CODE_STALE}, nil), fixedSession,
				wire.Code_CODE_UNAVAILABLE, 1},
			"queue has dropped the upload": {newBody(), failPart(2, &wire.OpResult{Code: wire.Code_CODE_CONFLICT}, nil),
				fixedSession,
				wire.Code_CODE_UNAVAILABLE, 1},
			"outcome of a part unknown": {newBody(), failPart(0, nil, queueclient.ErrOutcomeUnknown), fixedSession,
				wire.Code_CODE_UNAVAILABLE, 1},
			"no session": {newBody(), nil, noSession, wire.Code_CODE_UNAVAILABLE, 0},
		} {
			queue := &fakeUploadQueue{intercept: c.intercept}
			_, err := NewUploader(queue, sessionFunc(c.session)).Enqueue(t.Context(), "f", postRequest("/"), testBody{c.body},
				storedrequest.CallOptions{})
			var refused *EnqueueError
			switch isRefused := errors.As(err, &refused); {
			case c.code == 0:
				if isRefused || !errors.Is(err, errRead) {
					t.Errorf("%s: Enqueue() = %v, want the body's read error and no *EnqueueError", name, err)
				}
			case !isRefused:
				t.Errorf("%s: Enqueue() = %v, want an *EnqueueError", name, err)
			case refused.Code() != c.code:
				t.Errorf("%s: Code() of %v = %v, want %v", name, err, refused.Code(), c.code)
			case refused.OutcomeUnknown():
				t.Errorf("%s: OutcomeUnknown() of %v = true, want false", name, err)
			}
			if queue.dropCount != c.wantDrops || queue.accept != nil {
				t.Errorf("%s: %d drops, accept %v", name, queue.dropCount, queue.accept)
			}
		}
	})
}

// The upload is aborted even though the caller's context is already canceled.
func TestUploadIsAbortedWhenCallerDisconnects(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	queue := &fakeUploadQueue{}
	bodyReader, bodyWriter := io.Pipe()
	go func() {
		_, _ = bodyWriter.Write(patternBytes(2 * wire.PartSize))
		cancel()
		_ = bodyWriter.CloseWithError(context.Canceled)
	}()
	_, err := NewUploader(queue, sessionFunc(fixedSession)).Enqueue(ctx, "f", postRequest("/"), testBody{bodyReader},
		storedrequest.CallOptions{})
	if err == nil {
		t.Error("Enqueue() succeeded after the caller disconnected, want an error")
	}
	if queue.dropCount != 1 {
		t.Errorf("the upload was dropped %d times, want once", queue.dropCount)
	}
}

// If the final operation, which creates the call, has an unknown outcome, it may still be committed, so the
// uploaded parts must stay.
func TestUploadIsAbortedOnlyIfAcceptDefinitelyFailed(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		result             *wire.OpResult
		err                error
		wantOutcomeUnknown bool
	}{
		{&wire.OpResult{Code: wire.Code_CODE_FULL}, nil, false}, {&wire.OpResult{Code: wire.Code_CODE_CONFLICT}, nil, false},
		{nil, queueclient.ErrNoLeader, false}, {nil, queueclient.ErrOutcomeUnknown, true},
	} {
		queue := &fakeUploadQueue{intercept: func(op *wire.Op) (*wire.OpResult, error) {
			if op.GetAccept() != nil {
				return c.result, c.err
			}
			return nil, nil
		}}
		_, err := NewUploader(queue, sessionFunc(fixedSession)).Enqueue(t.Context(), "f", postRequest("/"),
			testBody{bytes.NewReader(patternBytes(10))}, storedrequest.CallOptions{})
		var refused *EnqueueError
		if !errors.As(err, &refused) || refused.OutcomeUnknown() != c.wantOutcomeUnknown {
			t.Errorf("Enqueue() after %v, %v = %v, want an *EnqueueError with OutcomeUnknown() %t",
				c.result, c.err, err, c.wantOutcomeUnknown)
		}
		if isKept := queue.dropCount == 0; isKept != c.wantOutcomeUnknown {
			t.Errorf("upload kept after %v, %v = %t, want %t", c.result, c.err, isKept, c.wantOutcomeUnknown)
		}
	}
}

// grantWithStoredBody returns the assignment of an attempt whose body must be streamed from the queue.
func grantWithStoredBody(t *testing.T, fence uint64, body []byte) *wire.Grant {
	grant := newGrant(t, fence, &wire.StoredRequest{Method: "POST", Path: "/in"})
	grant.BodySize, grant.BodySum = uint64(len(body)), crc32.Checksum(body, crc32cTable)
	grant.Size += grant.GetBodySize()
	return grant
}

func TestStoredBodyIsStreamedAndResumed(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		q := newFakeQueue(t)
		sent := patternBytes(3*wire.PartSize + 7)
		hasFailedOnce := false
		q.readPayload = func(r *wire.ReadPayloadRequest, send func([]byte) error) error {
			for piece := range slices.Chunk(sent[r.GetOffset():], wire.MaxFrame) {
				if err := send(piece); err != nil {
					return err
				}
				if !hasFailedOnce {
					hasFailedOnce = true
					return errFake // the leader fails; the next read resumes at the offset reached
				}
			}
			return nil
		}
		edge := startEdge(t, q)
		type receivedBody struct {
			length int64
			body   []byte
			err    error
		}
		got := make(chan receivedBody, 1)
		edge.startReplica(func(_ http.ResponseWriter, r *http.Request) {
			body, err := io.ReadAll(r.Body)
			got <- receivedBody{r.ContentLength, body, err}
		})
		stream := q.nextStream().sendWelcome(1)
		grant := grantWithStoredBody(t, 1, sent)
		stream.sendGrant(grant)
		if received := mustReceive(t, "the body", got); received.err != nil || received.length != int64(len(sent)) ||
			!bytes.Equal(received.body, sent) {
			t.Errorf("%d bytes, length %d, %v", len(received.body), received.length, received.err)
		}
		checkResult(t, stream.awaitResult(), grant, outcomeResponded, 200, "")
	})
}

// A function must never mistake a corrupt or truncated body for a complete one.
func TestCorruptOrTruncatedBodyAbortsRequest(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		sent := patternBytes(2 * wire.PartSize)
		corrupted := bytes.Clone(sent)
		corrupted[len(corrupted)-1]++
		for reason, read := range map[string]func(*wire.ReadPayloadRequest, func([]byte) error) error{
			errChecksum.Error(): func(_ *wire.ReadPayloadRequest, send func([]byte) error) error {
				return errors.Join(send(corrupted[:wire.PartSize]), send(corrupted[wire.PartSize:]))
			},
			"the stored body could not be read completely": func(_ *wire.ReadPayloadRequest, send func([]byte) error) error {
				return errors.Join(send(sent[:wire.PartSize]), connect.NewError(connect.CodeNotFound, errFake))
			},
		} {
			q := newFakeQueue(t)
			q.readPayload = read
			edge := startEdge(t, q)
			readErrs := make(chan error, 1)
			edge.startReplica(func(_ http.ResponseWriter, r *http.Request) {
				_, err := io.Copy(io.Discard, r.Body)
				readErrs <- err
			})
			stream := q.nextStream().sendWelcome(1)
			grant := grantWithStoredBody(t, 1, sent)
			stream.sendGrant(grant)
			checkResult(t, stream.awaitResult(), grant, outcomeNoResponse, 0, reason)
			if err := mustReceive(t, "the end of the request", readErrs); err == nil {
				t.Errorf("%s: the function read the body without an error", reason)
			}
		}
	})
}

// net/http reports a truncated body as io.ErrUnexpectedEOF.
func TestTruncatedBodyCreatesNeitherCallNorFile(t *testing.T) {
	t.Parallel()
	newTruncatedBody := func() Body {
		return testBody{io.MultiReader(bytes.NewReader(patternBytes(wire.PartSize+5)), iotest.ErrReader(io.ErrUnexpectedEOF))}
	}
	queue := &fakeUploadQueue{}
	u := NewUploader(queue, sessionFunc(fixedSession))
	if _, err := u.Enqueue(t.Context(), "f", &wire.StoredRequest{}, newTruncatedBody(),
		storedrequest.CallOptions{}); err == nil {
		t.Errorf("the call was accepted: %v", queue.accept)
	}
	_, err := u.UploadFile(t.Context(), newTruncatedBody(), false, func(uploaded *wire.DataUpload) {
		t.Errorf("a file was created: %v", uploaded)
	})
	if !errors.Is(err, io.ErrUnexpectedEOF) || queue.dropCount != 2 {
		t.Errorf("%d uploads were dropped: %v", queue.dropCount, err)
	}
}

type sessionFunc func(context.Context) (uint64, error)

func (f sessionFunc) Session(ctx context.Context) (uint64, error) { return f(ctx) }

func TestFormHasOneFormHashWhateverItsBoundary(t *testing.T) {
	t.Parallel()
	newForm := func(boundary string) (request *wire.StoredRequest, body []byte) {
		contentType := &wire.Header{Name: "Content-Type", Values: []string{"multipart/form-data; boundary=" + boundary}}
		return &wire.StoredRequest{Method: "POST", Headers: []*wire.Header{contentType}},
			[]byte("--" + boundary + "\r\n\r\ntea\r\n--" + boundary + "--\r\n")
	}
	options := storedrequest.CallOptions{IdempotencyKey: "k"}
	inline, streamed := &fakeUploadQueue{}, &fakeUploadQueue{}
	request, body := newForm("first")
	request.Body = body
	if _, err := (Enqueuer{Queue: inline}).Enqueue(t.Context(), "f", request, options); err != nil {
		t.Fatal(err)
	}
	request, body = newForm("second")
	uploader := NewUploader(streamed, sessionFunc(fixedSession))
	if _, err := uploader.Enqueue(t.Context(), "f", request, testBody{bytes.NewReader(body)}, options); err != nil {
		t.Fatal(err)
	}
	if got, want := streamed.accept.GetFormHash(), inline.accept.GetFormHash(); len(got) == 0 || !bytes.Equal(got, want) {
		t.Errorf("FormHash of the streamed form = %x, want that of the inline one, %x", got, want)
	}
}
