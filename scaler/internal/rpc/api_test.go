package rpc_test

import (
	"errors"
	"iter"
	"net/http/httptest"
	"slices"
	"testing"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/scaler/internal/rpc"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/wireconnect"
)

type fakeTable struct {
	err            error
	requestedSince *wire.Version
}

func (f *fakeTable) Pages(since *wire.Version) (iter.Seq[*wire.PullResponse], error) {
	f.requestedSince = since
	return slices.Values([]*wire.PullResponse{
		{Digest: &wire.TableDigest{Leader: "scaler-0"}, Full: true}, {Records: []*wire.FunctionRecord{{Name: "a"}}},
	}), f.err
}

func pullTable(t *testing.T, table rpc.FunctionTable, token string) (recordCount int, err error) {
	t.Helper()
	server := httptest.NewServer(rpc.Handler(table, rpc.NewLogService(nil), "queue-token"))
	defer server.Close()
	request := connect.NewRequest(&wire.PullRequest{Since: &wire.Version{Epoch: 3}})
	request.Header().Set("Authorization", "Bearer "+token)
	stream, err := wireconnect.NewTableServiceClient(testkit.Client, server.URL).Pull(t.Context(), request)
	if err != nil {
		return 0, err
	}
	defer stream.Close()
	for stream.Receive() {
		recordCount += len(stream.Msg().GetRecords())
	}
	return recordCount, stream.Err()
}

func TestPull(t *testing.T) {
	t.Parallel()
	table := &fakeTable{}
	if recordCount, err := pullTable(t, table, "queue-token"); err != nil || recordCount != 1 ||
		table.requestedSince.GetEpoch() != 3 {
		t.Errorf("%d records, since %v, %v", recordCount, table.requestedSince, err)
	}
	if _, err := pullTable(t, &fakeTable{err: errors.New("this scaler is not the leader")},
		"queue-token"); connect.CodeOf(err) != connect.CodeUnavailable {
		t.Errorf("not leading: %v", err)
	}
	for _, token := range []string{"", "edge-token"} {
		if _, err := pullTable(t, table, token); connect.CodeOf(err) != connect.CodeUnauthenticated {
			t.Errorf("token %q: %v", token, err)
		}
	}
}
