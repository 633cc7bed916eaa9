package async

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/shared/api/callid"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestAcceptStoresCompleteRequest(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		q := newFakeQueue(t)
		var got *wire.Accept
		var frameCount int
		q.submit = func(op *wire.Op) (*wire.OpResult, error) {
			if a := op.GetAccept(); a != nil {
				got = a
			} else {
				got.Payload = append(got.Payload, op.GetAcceptFrame().GetData()...)
				frameCount++
			}
			return &wire.OpResult{Code: wire.Code_CODE_OK, Index: 7}, nil
		}
		for _, size := range []int{0, 10, wire.MaxFrame, 1 << 20} {
			frameCount = 0
			request := &wire.StoredRequest{
				Method:  "POST",
				Path:    "/a%20b",
				Query:   "x",
				Body:    make([]byte, size),
				Headers: []*wire.Header{{Name: "A", Values: []string{"b"}}},
			}
			receipt, err := Enqueuer{Queue: q.newClient()}.Enqueue(t.Context(), "f", request, storedrequest.CallOptions{})
			if err != nil {
				t.Fatal(err)
			}
			id, err := callid.Parse(receipt.ID)
			if err != nil || string(got.GetId()) != string(id[:]) || got.GetFunction() != "f" ||
				got.GetSize() != uint64(len(got.GetPayload())) {
				t.Errorf("id %q (%v), accept of %q, %d of %d bytes", receipt.ID, err, got.GetFunction(), len(got.GetPayload()),
					got.GetSize())
			}
			var decoded wire.StoredRequest
			if err := proto.Unmarshal(got.GetPayload(), &decoded); err != nil || !proto.Equal(&decoded, request) {
				t.Errorf("%d bytes came back as %v: %v", size, decoded.GetPath(), err)
			}
			if needsFrames := size >= wire.MaxFrame; needsFrames != (frameCount > 0) {
				t.Errorf("%d bytes travelled in %d further frames", size, frameCount)
			}
		}
	})
}

func TestAcceptForwardsCallOptions(t *testing.T) {
	t.Parallel()
	var got *wire.Accept
	originalID := callid.New()
	a := Enqueuer{Queue: queueFunc(func(_ context.Context, op *wire.Op) (*wire.OpResult, error) {
		got = op.GetAccept()
		return &wire.OpResult{Code: wire.Code_CODE_OK, Repeated: true, Id: originalID[:]}, nil
	})}
	receipt, err := a.Enqueue(t.Context(), "f", postRequest("/"), storedrequest.CallOptions{
		Delay:          time.Nanosecond,
		MaxAge:         time.Hour,
		ResultTTL:      90 * time.Second,
		IdempotencyKey: "k",
	})
	if err != nil || receipt.ID != originalID.String() || !receipt.IsDuplicate {
		t.Errorf("got %+v (%v), want a duplicate of %s", receipt, err, originalID)
	}
	if got.GetDelayMs() != 1 {
		t.Errorf("DelayMs = %d, want 1", got.GetDelayMs())
	}
	if got.GetMaxAgeMs() != 3_600_000 {
		t.Errorf("MaxAgeMs = %d, want 3600000", got.GetMaxAgeMs())
	}
	if got.GetKeepResultMs() != 90_000 {
		t.Errorf("KeepResultMs = %d, want 90000", got.GetKeepResultMs())
	}
	if want := "k"; got.GetIdempotencyKey() != want {
		t.Errorf("IdempotencyKey = %q, want %q", got.GetIdempotencyKey(), want)
	}
	hash := storedrequest.Fingerprint(postRequest("/"))
	if !bytes.Equal(got.GetRequestHash(), hash[:]) {
		t.Errorf("hash %x, want %x", got.GetRequestHash(), hash)
	}
}

func TestAcceptMapsFailuresToEnqueueError(t *testing.T) {
	t.Parallel()
	respondWith := func(code wire.Code) queueFunc {
		return func(context.Context, *wire.Op) (*wire.OpResult, error) { return &wire.OpResult{Code: code}, nil }
	}
	failWith := func(err error) queueFunc {
		return func(context.Context, *wire.Op) (*wire.OpResult, error) { return nil, err }
	}
	for name, c := range map[string]struct {
		submit             queueFunc
		code               wire.Code
		wantOutcomeUnknown bool
	}{
		"full":                    {respondWith(wire.Code_CODE_FULL), wire.Code_CODE_FULL, false},
		"too large":               {respondWith(wire.Code_CODE_TOO_LARGE), wire.Code_CODE_TOO_LARGE, false},
		"unavailable":             {respondWith(wire.Code_CODE_UNAVAILABLE), wire.Code_CODE_UNAVAILABLE, false},
		"idempotency key reused":  {respondWith(wire.Code_CODE_CONFLICT), wire.Code_CODE_CONFLICT, false},
		"name is held":            {respondWith(wire.Code_CODE_STALE), wire.Code_CODE_STALE, false},
		"invalid":                 {respondWith(wire.Code_CODE_INVALID), wire.Code_CODE_INVALID, false},
		"outcome unknown":         {respondWith(wire.Code_CODE_UNKNOWN), wire.Code_CODE_UNKNOWN, true},
		"internal error":          {respondWith(wire.Code_CODE_INTERNAL), wire.Code_CODE_INTERNAL, true},
		"code of a newer release": {respondWith(wire.Code(99)), wire.Code(99), true},
		"client: not sent": {failWith(fmt.Errorf("x: %w", queueclient.ErrNotApplied)),
			wire.Code_CODE_UNAVAILABLE, false},
		"client: no leader":   {failWith(queueclient.ErrNoLeader), wire.Code_CODE_UNAVAILABLE, false},
		"client: full":        {failWith(queueclient.ErrFull), wire.Code_CODE_FULL, false},
		"client: unknown":     {failWith(fmt.Errorf("x: %w", queueclient.ErrOutcomeUnknown)), wire.Code_CODE_UNKNOWN, true},
		"client: other error": {failWith(errFake), wire.Code_CODE_UNKNOWN, true},
	} {
		_, err := Enqueuer{Queue: c.submit}.Enqueue(t.Context(), "f", postRequest("/"), storedrequest.CallOptions{})
		var refused *EnqueueError
		if !errors.As(err, &refused) {
			t.Errorf("%s: Enqueue() = %v, want an *EnqueueError", name, err)
			continue
		}
		if _, idErr := callid.Parse(refused.ID()); refused.Code() != c.code ||
			refused.OutcomeUnknown() != c.wantOutcomeUnknown || idErr != nil {
			t.Errorf("%s: code %v, unknown %v, id %q", name, refused.Code(), refused.OutcomeUnknown(), refused.ID())
		}
	}
	_, err := Enqueuer{Queue: respondWith(wire.Code_CODE_OK)}.Enqueue(t.Context(), "f",
		&wire.StoredRequest{Body: make([]byte, wire.MaxPayload+1)}, storedrequest.CallOptions{})
	var refused *EnqueueError
	if !errors.As(err, &refused) || refused.Code() != wire.Code_CODE_TOO_LARGE || refused.OutcomeUnknown() {
		t.Errorf("over the limit: %v", err)
	}
}

type queueFunc func(context.Context, *wire.Op) (*wire.OpResult, error)

func (f queueFunc) Do(ctx context.Context, op *wire.Op) (*wire.OpResult, error) { return f(ctx, op) }
