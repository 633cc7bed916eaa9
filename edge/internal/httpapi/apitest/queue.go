package apitest

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/edge/internal/async"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/asyncapi"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/dataapi"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// MaxAsyncBody is the body limit of these tests, in bytes.
const MaxAsyncBody = 3 << 20

// CallID is the ID that the fake queue gives to every call.
const CallID = "01990000-0000-7000-8000-00000000abcd"

// AsyncFixture is an API with a fake queue.
type AsyncFixture struct {
	*Fixture
	EnqueuedRequests  []*wire.StoredRequest
	LastOptions       storedrequest.CallOptions
	EnqueuedFunctions []string
	EnqueueErr        error
	IsDuplicate       bool   // every small call repeats an idempotency key
	OnEnqueue         func() // if set, runs while a call is being enqueued
	SubmittedOps      []*wire.Op
	SubmitOpResult    *wire.OpResult
	SubmitOpErr       error
	LastGetCall       *wire.GetCallRequest
	StoredCall        *wire.Call // returned by GetCall and GetResult
	GetCallErr        error
	StoredResponse    *wire.StoredAnswer // the function's response, returned by GetResult
	StreamedBytes     int64              // bytes of the last large body
}

// NewAsyncFixture returns a Fixture with the async routes.
func NewAsyncFixture(t *testing.T) *AsyncFixture {
	t.Helper()
	fx := &AsyncFixture{Fixture: NewFixture(t), SubmitOpResult: &wire.OpResult{Code: wire.Code_CODE_OK}}
	fx.API.MaxBodyBytes = 10 << 20
	asyncapi.Register(fx.API, asyncapi.Routes{
		Enqueuer:         fx,
		Uploader:         fakeUploader{fx},
		Queue:            fx,
		MaxKeylessDelay:  time.Hour,
		SubmissionBudget: storedrequest.NewBudget(4, 8<<20, quota.Rule{Percent: 100}),
		LongPollSlots:    quota.NewPool("polls", 100, quota.Rule{Percent: 100}),
		UploadBudget:     storedrequest.NewBudget(2, 0, quota.Rule{Percent: 100}),
		MaxBodyBytes:     MaxAsyncBody,
		Log:              slog.New(slog.DiscardHandler),
	})
	return fx
}

// Enqueue implements asyncapi.Enqueuer.
func (f *AsyncFixture) Enqueue(
	_ context.Context, function string, request *wire.StoredRequest, o storedrequest.CallOptions,
) (storedrequest.Receipt, error) {
	f.LastOptions = o
	if f.OnEnqueue != nil {
		f.OnEnqueue()
		return storedrequest.Receipt{ID: CallID}, nil
	}
	if f.EnqueueErr != nil {
		return storedrequest.Receipt{}, f.EnqueueErr
	}
	f.EnqueuedFunctions = append(f.EnqueuedFunctions, function)
	f.EnqueuedRequests = append(f.EnqueuedRequests, request)
	return storedrequest.Receipt{ID: CallID, IsDuplicate: f.IsDuplicate}, nil
}

// Do implements asyncapi.Queue.
func (f *AsyncFixture) Do(_ context.Context, op *wire.Op) (*wire.OpResult, error) {
	f.SubmittedOps = append(f.SubmittedOps, op)
	return f.SubmitOpResult, f.SubmitOpErr
}

// GetCall implements asyncapi.Queue.
func (f *AsyncFixture) GetCall(_ context.Context, r *wire.GetCallRequest) (*wire.GetCallResponse, error) {
	f.LastGetCall = r
	return &wire.GetCallResponse{Call: f.StoredCall}, f.GetCallErr
}

// GetResult implements asyncapi.Queue.
func (f *AsyncFixture) GetResult(context.Context, *wire.GetResultRequest) (*wire.GetResultResponse, error) {
	r := &wire.GetResultResponse{Call: f.StoredCall}
	if f.StoredResponse != nil {
		r.Answer, _ = proto.Marshal(f.StoredResponse)
	}
	return r, f.GetCallErr
}

// fakeUploader enqueues the calls with a large body.
type fakeUploader struct{ *AsyncFixture }

func (f fakeUploader) Enqueue(
	_ context.Context, _ string, request *wire.StoredRequest, body async.Body, _ storedrequest.CallOptions,
) (storedrequest.Receipt, error) {
	if f.OnEnqueue != nil {
		f.OnEnqueue()
		return storedrequest.Receipt{ID: CallID}, nil
	}
	n, err := io.Copy(io.Discard, body)
	if err != nil {
		return storedrequest.Receipt{}, fmt.Errorf("reading it: %w", err)
	}
	if f.EnqueueErr != nil {
		return storedrequest.Receipt{}, f.EnqueueErr
	}
	f.EnqueuedRequests = append(f.EnqueuedRequests, request)
	f.StreamedBytes = n
	return storedrequest.Receipt{ID: CallID}, nil
}

// RegisterDataRoutes registers the /data routes with a fake queue. If queueErr is nil, the queue responds with "of:"
// and the namespace of the request.
func (f *Fixture) RegisterDataRoutes(public bool, queueErr error) {
	rule := quota.Rule{Percent: 100}
	dataapi.Register(f.API, dataapi.Routes{
		Queue:       fakeDataQueue{err: queueErr},
		IsPublic:    public,
		Log:         slog.New(slog.DiscardHandler),
		ValueBudget: storedrequest.NewBudget(10, 1<<20, rule),
		FileBudget:  storedrequest.NewBudget(10, 1<<20, rule),
	})
}

// fakeDataQueue stores no files.
type fakeDataQueue struct {
	dataapi.Queue
	err error
}

func (q fakeDataQueue) ForwardDataRequest(_ context.Context, r *wire.DataRequest) (*wire.DataResponse, error) {
	return &wire.DataResponse{Answer: &wire.AskResponse{Status: 200, Body: []byte("of:" + r.GetNamespace())}}, q.err
}
