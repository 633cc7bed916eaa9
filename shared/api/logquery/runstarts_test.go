package logquery_test

import (
	"net/http"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/shared/api/logquery"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestRunStartsHeader(t *testing.T) {
	t.Parallel()
	header := http.Header{}
	if got := logquery.RunStartsFromHeader(header); got != nil {
		t.Errorf("RunStartsFromHeader() without the header = %v, want nil", got)
	}
	for _, want := range []*wire.RunStarts{{}, {Latest: 7, LastEnded: proto.Int64(0), WasStopped: true}} {
		logquery.SetRunStartsHeader(header, want)
		if got := logquery.RunStartsFromHeader(header); !proto.Equal(got, want) {
			t.Errorf("RunStartsFromHeader() = %v, want %v", got, want)
		}
	}
}
