// Package rpc serves the scaler's API for queue nodes: the function table, and the logs of functions and
// jobs.
package rpc

import (
	"context"
	"errors"
	"iter"
	"net/http"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/wireconnect"
)

// FunctionTable is the source of the function table.
type FunctionTable interface {
	// Pages returns the records newer than afterVersion, or all records if it is nil.
	Pages(afterVersion *wire.Version) (iter.Seq[*wire.PullResponse], error)
}

// roleQueue is the role of a caller that presents the queue nodes' token.
const roleQueue = "queue"

const maxRequestBytes = 64 << 10

// Handler serves TableService and LogService to callers that present the queue's token.
func Handler(table FunctionTable, logs *LogService, queueToken string) http.Handler {
	mux := http.NewServeMux()
	mux.Handle(wireconnect.NewTableServiceHandler(&tableService{table: table}, connect.WithReadMaxBytes(maxRequestBytes)))
	mux.Handle(wireconnect.NewLogServiceHandler(logs, connect.WithReadMaxBytes(maxRequestBytes)))
	return httpserver.RequireToken(map[string]string{roleQueue: queueToken}, mux)
}

type tableService struct{ table FunctionTable }

var _ wireconnect.TableServiceHandler = (*tableService)(nil)

// Pull implements wireconnect.TableServiceHandler.
func (s *tableService) Pull(
	ctx context.Context, request *connect.Request[wire.PullRequest], stream *connect.ServerStream[wire.PullResponse],
) error {
	if callerRole := httpserver.CallerRole(ctx); callerRole != roleQueue {
		return connect.NewError(connect.CodePermissionDenied, errors.New("only queue nodes pull the table from a scaler"))
	}
	pages, err := s.table.Pages(request.Msg.GetSince())
	if err != nil {
		return connect.NewError(connect.CodeUnavailable, err)
	}
	for page := range pages {
		if err := stream.Send(page); err != nil {
			return err
		}
	}
	return nil
}
