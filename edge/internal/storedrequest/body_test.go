package storedrequest

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"

	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
)

// infiniteReader never ends, and counts the bytes read from it.
type infiniteReader struct{ bytesRead atomic.Int64 }

func (r *infiniteReader) Read(p []byte) (int, error) {
	r.bytesRead.Add(int64(len(p)))
	return len(p), nil
}

// noCallerLimit lets one caller use the whole budget.
var noCallerLimit = quota.Rule{Percent: 100}

func TestBodyIsReadWithinItsLimit(t *testing.T) {
	t.Parallel()
	const limit = 256 << 10
	for name, c := range map[string]struct {
		size    int64
		chunked bool
		want    error
	}{
		"empty":                   {0, false, nil},
		"empty, chunked":          {0, true, nil},
		"small":                   {10, false, nil},
		"at the limit":            {limit, false, nil},
		"at the limit, chunked":   {limit, true, nil},
		"over the limit":          {limit + 1, false, ErrTooLarge},
		"over the limit, chunked": {limit + 1, true, ErrTooLarge},
	} {
		for _, method := range []string{"POST", "GET", "DELETE"} {
			sent := bytes.Repeat([]byte("x"), int(c.size))
			r := httptest.NewRequest(method, "/", io.MultiReader(bytes.NewReader(sent)))
			r.ContentLength = c.size
			if c.chunked {
				r.ContentLength = -1
			}
			budget := NewBudget(1, limit+2*bufferGrowthBytes, noCallerLimit)
			reservation, err := budget.Reserve(quota.Caller{})
			if err != nil {
				t.Fatal(err)
			}
			body, err := ReadBody(httptest.NewRecorder(), r, limit, reservation)
			if !errors.Is(err, c.want) || err == nil && !bytes.Equal(body, sent) {
				t.Errorf("%s %s: %d bytes, %v; want %v", method, name, len(body), err, c.want)
			}
			reservation.Release()
			if budget.bytes.InUse() != 0 || budget.requests.InUse() != 0 {
				t.Errorf("%s %s: the reservation was not fully released", method, name)
			}
		}
	}
}

// A body up to the inline limit is returned whole. A larger one is streamed, and is read ahead only as far as
// needed to find that out.
func TestReadOrStreamBody(t *testing.T) {
	t.Parallel()
	const maxInline, limit = 100 << 10, 400 << 10
	for name, c := range map[string]struct {
		size       int64
		chunked    bool
		wantStream bool
		err        error // from ReadOrStreamBody, or from reading the stream
	}{
		"empty": {0, false, false, nil}, "empty, chunked": {0, true, false, nil},
		"inline": {maxInline, false, false, nil}, "inline, chunked": {maxInline, true, false, nil},
		"over the inline limit":          {maxInline + 1, false, true, nil},
		"over the inline limit, chunked": {maxInline + 1, true, true, nil},
		"the limit":                      {limit, false, true, nil}, "the limit, chunked": {limit, true, true, nil},
		"over the limit":          {limit + 1, false, false, ErrTooLarge},
		"over the limit, chunked": {limit + 1, true, true, ErrTooLarge},
	} {
		sent := make([]byte, c.size)
		for i := range sent {
			sent[i] = byte(i >> 8)
		}
		source := bytes.NewReader(append(sent, make([]byte, limit)...)) // extra bytes reveal reading past the limit
		r := httptest.NewRequest("POST", "/", io.LimitReader(source, c.size))
		if c.err != nil {
			r = httptest.NewRequest("POST", "/", io.NopCloser(source))
		}
		r.ContentLength = c.size
		if c.chunked {
			r.ContentLength = -1
		}
		budget := NewBudget(1, maxInline+2*bufferGrowthBytes, noCallerLimit)
		reservation, _ := budget.Reserve(quota.Caller{})
		w := httptest.NewRecorder()
		body, stream, err := ReadOrStreamBody(w, r, maxInline, limit, reservation)
		if (stream != nil) != c.wantStream {
			t.Errorf("%s: streamed %v, %v", name, stream != nil, err)
			continue
		}
		if stream != nil {
			if !c.chunked && source.Len() != int(c.size)+limit {
				t.Errorf("%s: %d bytes were read although the length was known", name, int(c.size)+limit-source.Len())
			}
			stream.SetReadTimeout(time.Minute)
			body, err = io.ReadAll(stream)
			stream.ClearReadDeadline()
		}
		if !errors.Is(err, c.err) || err == nil && !bytes.Equal(body, sent) {
			t.Errorf("%s: %d bytes, %v; want %v", name, len(body), err, c.err)
		}
		if bytesRead := int(c.size) + limit - source.Len(); bytesRead > limit+64<<10 {
			t.Errorf("%s: %d bytes were read of at most %d", name, bytesRead, limit)
		}
		if closesConnection := w.Header().Get("Connection") == "close"; closesConnection != (c.err != nil) {
			t.Errorf("%s: connection closes: %v", name, closesConnection)
		}
	}
}

func TestStreamedBodyHasDistinctFingerprint(t *testing.T) {
	t.Parallel()
	r := &wire.StoredRequest{Method: "POST", Path: "/", Body: []byte("body")}
	sum := sha256.Sum256([]byte("body"))
	first := FingerprintStreamed(r, 4, sum)
	if again := FingerprintStreamed(r, 4, sum); first != again {
		t.Error("the same request has two fingerprints")
	}
	other := sum
	other[0]++
	for variant, collides := range map[string]bool{
		"inline": first == Fingerprint(r), "another body": first == FingerprintStreamed(r, 4, other),
		"another length": first == FingerprintStreamed(r, 5, sum),
		"another path":   first == FingerprintStreamed(&wire.StoredRequest{Method: "POST", Path: "/x"}, 4, sum),
	} {
		if collides {
			t.Error("one fingerprint for " + variant)
		}
	}
}

func TestBodyStopsReadingAtTheLimit(t *testing.T) {
	t.Parallel()
	const limit = 1 << 20
	source := &infiniteReader{}
	r := httptest.NewRequest("POST", "/", source)
	r.ContentLength = -1
	reservation, _ := NewBudget(1, 1<<30, noCallerLimit).Reserve(quota.Caller{})
	if _, err := ReadBody(httptest.NewRecorder(), r, limit, reservation); !errors.Is(err, ErrTooLarge) {
		t.Fatal(err)
	}
	if n := source.bytesRead.Load(); n > limit+64<<10 {
		t.Errorf("%d bytes were read", n)
	}
}

func TestBudgetIsShared(t *testing.T) {
	t.Parallel()
	budget := NewBudget(2, 100, noCallerLimit)
	firstReservation, err := budget.Reserve(quota.Caller{})
	if err != nil {
		t.Fatal(err)
	}
	secondReservation, err := budget.Reserve(quota.Caller{})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := budget.Reserve(quota.Caller{}); !errors.Is(err, ErrBudgetExhausted) {
		t.Errorf("third reservation with a limit of two: %v", err)
	}
	if err := firstReservation.Grow(60); err != nil {
		t.Error(err)
	}
	r := httptest.NewRequest("POST", "/", bytes.NewReader(make([]byte, 50)))
	if _, err := ReadBody(httptest.NewRecorder(), r, 100, secondReservation); !errors.Is(err, ErrBudgetExhausted) {
		t.Errorf("110 bytes of 100: %v", err)
	}
	firstReservation.Release()
	firstReservation.Release()
	r = httptest.NewRequest("POST", "/", bytes.NewReader(make([]byte, 50)))
	if _, err := ReadBody(httptest.NewRecorder(), r, 100, secondReservation); err != nil {
		t.Error(err)
	}
}

func TestReadBodyWorksWithoutDeadlineSupport(t *testing.T) {
	t.Parallel()
	w := httptest.NewRecorder() // has no SetReadDeadline
	reservation, _ := NewBudget(1, 10, noCallerLimit).Reserve(quota.Caller{})
	body, err := ReadBody(w, httptest.NewRequest(http.MethodPost, "/", bytes.NewReader([]byte("x"))), 10, reservation)
	if err != nil {
		t.Fatalf("ReadBody(): %v", err)
	}
	if want := "x"; string(body) != want {
		t.Errorf("ReadBody() = %q, want %q", body, want)
	}
}
