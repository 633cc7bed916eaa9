package dispatch

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestFailedResponsesAreBounded(t *testing.T) {
	encoded, err := proto.Marshal(&wire.StoredAnswer{Body: make([]byte, 2*wire.MaxResponseExcerpt)})
	if err != nil {
		t.Fatal(err)
	}
	idOf := func(n int) raftcmd.ID { return raftcmd.ID{byte(n), byte(n >> 8)} }
	var responses failedResponses
	for n := range maxFailedResponses + 1 {
		responses.record(&raftcmd.Finish{ID: idOf(n), Outcome: raftcmd.OutcomeRetry}, encoded)
	}
	if responses.get(idOf(0)) != nil {
		t.Error("the oldest response was kept, want it evicted")
	}
	if n := responses.oldestFirst.Len(); n != maxFailedResponses {
		t.Errorf("%d responses are kept, want %d", n, maxFailedResponses)
	}
	if n := len(responses.get(idOf(1)).GetBody()); n != wire.MaxResponseExcerpt {
		t.Errorf("an excerpt has %d bytes, want %d", n, wire.MaxResponseExcerpt)
	}
}
