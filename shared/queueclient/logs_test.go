package queueclient

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/shared/logquery"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/wireconnect"
)

// olderLogService sends a line without confirming the time options, and then keeps a followed log open.
type olderLogService struct{}

func (olderLogService) Read(
	ctx context.Context, r *connect.Request[wire.ReadLogRequest], stream *connect.ServerStream[wire.ReadLogResponse],
) error {
	err := stream.Send(&wire.ReadLogResponse{Text: []byte("unfiltered\n")})
	if r.Msg.GetFollow() {
		<-ctx.Done()
	}
	return err
}

func TestReadLogDetectsIgnoredTimeOptions(t *testing.T) {
	t.Parallel()
	_, handler := wireconnect.NewLogServiceHandler(olderLogService{})
	server := httptest.NewUnstartedServer(handler)
	server.Config.Protocols = &http.Protocols{}
	server.Config.Protocols.SetUnencryptedHTTP2(true)
	server.Start()
	defer server.Close()
	client := New(Options{Endpoints: []string{server.URL}})
	defer client.Close()
	var out strings.Builder
	for _, request := range []*wire.ReadLogRequest{{SinceUnixNs: 1}, {Timestamps: true, Follow: true}} {
		if err := client.ReadLog(t.Context(), request, &out); !errors.As(err, new(logquery.UnsupportedError)) {
			t.Errorf("%v: got %v, want an UnsupportedError", request, err)
		}
	}
	if err := client.ReadLog(t.Context(), &wire.ReadLogRequest{}, &out); err != nil || out.String() != "unfiltered\n" {
		t.Errorf("got %q, %v; want only the line that was requested without options", out.String(), err)
	}
}
