package async

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/edge/internal/message"
	"github.com/slimfaas/slimfaas/shared/callid"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestAcceptStoresCompleteRequest(t *testing.T) {
	t.Parallel()
	q := newFakeQueue(t)
	var got *wire.Accept
	var frames int
	q.submit = func(op *wire.Op) (*wire.OpResult, error) {
		if a := op.GetAccept(); a != nil {
			got = a
		} else {
			got.Payload = append(got.Payload, op.GetAcceptFrame().GetData()...)
			frames++
		}
		return &wire.OpResult{Code: wire.Code_CODE_OK, Index: 7}, nil
	}
	for _, size := range []int{0, 10, wire.MaxFrame, 1 << 20} {
		frames = 0
		request := &wire.StoredRequest{
			Method: "POST", Path: "/a%20b", Query: "x", Body: make([]byte, size),
			Headers: []*wire.Header{{Name: "A", Values: []string{"b"}}},
		}
		text, err := Accepter{Submit: q.newClient().Do}.Accept(t.Context(), "f", request, message.CallOptions{})
		if err != nil {
			t.Fatal(err)
		}
		id, err := callid.Parse(text)
		if err != nil || string(got.GetId()) != string(id[:]) || got.GetFunction() != "f" ||
			got.GetSize() != uint64(len(got.GetPayload())) {
			t.Errorf("id %q (%v), accept of %q, %d of %d bytes", text, err, got.GetFunction(), len(got.GetPayload()),
				got.GetSize())
		}
		var back wire.StoredRequest
		if err := proto.Unmarshal(got.GetPayload(), &back); err != nil || !proto.Equal(&back, request) {
			t.Errorf("%d bytes came back as %v: %v", size, back.GetPath(), err)
		}
		if large := size >= wire.MaxFrame; large != (frames > 0) {
			t.Errorf("%d bytes travelled in %d further frames", size, frames)
		}
	}
}

func TestAcceptForwardsCallOptions(t *testing.T) {
	t.Parallel()
	var got *wire.Accept
	first, _ := callid.New()
	a := Accepter{Submit: func(_ context.Context, op *wire.Op) (*wire.OpResult, error) {
		got = op.GetAccept()
		return &wire.OpResult{Code: wire.Code_CODE_OK, Repeated: true, Id: first[:]}, nil
	}}
	id, err := a.Accept(t.Context(), "f", postRequest("/"), message.CallOptions{
		Delay: time.Nanosecond, MaxAge: time.Hour, KeepResult: 90 * time.Second, IdempotencyKey: "k",
	})
	if err != nil || id != first.String() {
		t.Errorf("id %s (%v), want that of the first call, %s", id, err, first)
	}
	if got.GetDelayMs() != 1 || got.GetMaxAgeMs() != 3_600_000 || got.GetKeepResultMs() != 90_000 ||
		got.GetIdempotencyKey() != "k" {
		t.Errorf("accept %v", got)
	}
	hash := message.Fingerprint(postRequest("/"))
	if !bytes.Equal(got.GetRequestHash(), hash[:]) {
		t.Errorf("hash %x, want %x", got.GetRequestHash(), hash)
	}
}

func TestAcceptMapsFailuresToRefusedError(t *testing.T) {
	t.Parallel()
	respondWith := func(code wire.Code) SubmitFunc {
		return func(context.Context, *wire.Op) (*wire.OpResult, error) { return &wire.OpResult{Code: code}, nil }
	}
	fail := func(err error) SubmitFunc {
		return func(context.Context, *wire.Op) (*wire.OpResult, error) { return nil, err }
	}
	for name, c := range map[string]struct {
		do      SubmitFunc
		code    wire.Code
		unknown bool
	}{
		"full":                {respondWith(wire.Code_CODE_FULL), wire.Code_CODE_FULL, false},
		"too large":           {respondWith(wire.Code_CODE_TOO_LARGE), wire.Code_CODE_TOO_LARGE, false},
		"unavailable":         {respondWith(wire.Code_CODE_UNAVAILABLE), wire.Code_CODE_UNAVAILABLE, false},
		"a key reused":        {respondWith(wire.Code_CODE_CONFLICT), wire.Code_CODE_CONFLICT, false},
		"invalid":             {respondWith(wire.Code_CODE_INVALID), wire.Code_CODE_INVALID, false},
		"unknown":             {respondWith(wire.Code_CODE_UNKNOWN), wire.Code_CODE_UNKNOWN, true},
		"internal error":      {respondWith(wire.Code_CODE_INTERNAL), wire.Code_CODE_INTERNAL, true},
		"future code":         {respondWith(wire.Code(99)), wire.Code(99), true},
		"client: not sent":    {fail(fmt.Errorf("x: %w", queueclient.ErrNotHandedOver)), wire.Code_CODE_UNAVAILABLE, false},
		"client: no leader":   {fail(queueclient.ErrNoLeader), wire.Code_CODE_UNAVAILABLE, false},
		"client: full":        {fail(queueclient.ErrFull), wire.Code_CODE_FULL, false},
		"client: unknown":     {fail(fmt.Errorf("x: %w", queueclient.ErrUnknown)), wire.Code_CODE_UNKNOWN, true},
		"client: other error": {fail(errFake), wire.Code_CODE_UNKNOWN, true},
	} {
		_, err := Accepter{Submit: c.do}.Accept(t.Context(), "f", postRequest("/"), message.CallOptions{})
		var refused *RefusedError
		if !errors.As(err, &refused) {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if _, bad := callid.Parse(refused.ID()); refused.Code() != c.code ||
			refused.OutcomeUnknown() != c.unknown || bad != nil {
			t.Errorf("%s: code %v, unknown %v, id %q", name, refused.Code(), refused.OutcomeUnknown(), refused.ID())
		}
	}
	_, err := Accepter{Submit: respondWith(wire.Code_CODE_OK)}.Accept(t.Context(), "f",
		&wire.StoredRequest{Body: make([]byte, wire.MaxPayload+1)}, message.CallOptions{})
	var refused *RefusedError
	if !errors.As(err, &refused) || refused.Code() != wire.Code_CODE_TOO_LARGE || refused.OutcomeUnknown() {
		t.Errorf("over the limit: %v", err)
	}
}
