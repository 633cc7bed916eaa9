package rpc

import (
	"testing"

	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestARequestThatIsInTheRecordIsTold(t *testing.T) {
	told := work(&wire.JobRun{Id: []byte("0123456789abcdef"), Request: []byte(`{"Args":["a"]}`)})
	room := maxRequestBytes
	if err := (&Server{}).fillRequests([]*wire.JobRun{told}, nil, &room); err != nil {
		t.Fatal(err)
	}
	if string(told.GetRequest()) != `{"Args":["a"]}` || told.GetRequestSeq() != 0 || room != maxRequestBytes-len(told.GetRequest()) {
		t.Errorf("the scaler is told %q, and %d bytes of room are left", told.GetRequest(), room)
	}
}
