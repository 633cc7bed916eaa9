package storedrequest

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strconv"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/shared/httpserver/http1"
)

// Each body must survive the reading and the release of the others, whose buffers it may have had while it grew.
func TestBorrowedBodiesStayIntactUntilTheirRelease(t *testing.T) {
	t.Parallel()
	budget := NewBudget(100, 1<<30, noCallerLimit)
	source := rand.NewChaCha8([32]byte{1})
	type borrowed struct {
		got, want   []byte
		reservation *Reservation
	}
	for range 3 {
		var bodies []borrowed
		for _, size := range []int{
			1, bodyBufferStep - 1, bodyBufferStep, bufferGrowthBytes - 1, bufferGrowthBytes, 100 << 10, 1 << 20,
			maxBodyBufferBytes - 1, maxBodyBufferBytes,
		} {
			for _, contentLength := range []int{size, -1} {
				b := borrowed{want: make([]byte, size)}
				_, _ = source.Read(b.want)
				r := httptest.NewRequest(http.MethodPost, "/", io.MultiReader(bytes.NewReader(b.want)))
				r.ContentLength = int64(contentLength)
				b.reservation, _ = budget.Reserve(quota.Caller{})
				var err error
				if b.got, err = BorrowBody(httptest.NewRecorder(), r, 2<<20, b.reservation); err != nil {
					t.Fatalf("BorrowBody() of %d bytes: %v", size, err)
				}
				if b.reservation.bytes != int64(cap(b.got)) {
					t.Errorf("a body of %d bytes has reserved %d, want its capacity, %d", size, b.reservation.bytes, cap(b.got))
				}
				bodies = append(bodies, b)
			}
		}
		for _, b := range bodies {
			if !bytes.Equal(b.got, b.want) {
				t.Errorf("the body of %d bytes has changed before its release", len(b.want))
			}
			b.reservation.Release()
		}
		if got := budget.bytes.InUse(); got != 0 {
			t.Errorf("%d bytes are reserved after all releases, want 0", got)
		}
	}
}

func TestBodyThatTheServerHasBuffered(t *testing.T) {
	t.Parallel()
	const content = "content"
	for name, c := range map[string]struct {
		read        func(http.ResponseWriter, *http.Request, int64, *Reservation) ([]byte, error)
		budgetBytes int
		wantErr     error
		wantCopy    bool
	}{
		"read":                      {ReadBody, len(content), nil, true},
		"borrowed":                  {BorrowBody, len(content), nil, false},
		"borrowed, over the budget": {BorrowBody, len(content) - 1, ErrBudgetExhausted, false},
	} {
		input := []byte("POST / HTTP/1.1\r\nHost: h\r\nContent-Length: " + strconv.Itoa(len(content)) + "\r\n\r\n" + content)
		r, _ := http1.ReadRequest(t.Context(), input)
		reservation, _ := NewBudget(1, int64(c.budgetBytes), noCallerLimit).Reserve(quota.Caller{})
		body, err := c.read(httptest.NewRecorder(), r, 100, reservation)
		if !errors.Is(err, c.wantErr) || err == nil && string(body) != content {
			t.Errorf("%s: body %q and error %v, want %q or %v", name, body, err, content, c.wantErr)
		}
		clear(input) // as the connection's next request would
		if isCopy := string(body) == content; isCopy != c.wantCopy {
			t.Errorf("%s: the body is a copy: %t, want %t", name, isCopy, c.wantCopy)
		}
	}
}
