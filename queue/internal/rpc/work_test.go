package rpc

import (
	"testing"

	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestInlineRunRequestIsSentToScaler(t *testing.T) {
	run := runForScaler(&wire.JobRun{Id: []byte("0123456789abcdef"), Request: []byte(`{"Args":["a"]}`)})
	remainingBytes := maxRunPayloadBytesPerResponse
	if err := (&Server{}).loadRunPayloads([]*wire.JobRun{run}, nil, &remainingBytes); err != nil {
		t.Fatal(err)
	}
	if string(run.GetRequest()) != `{"Args":["a"]}` || run.GetRequestSeq() != 0 ||
		remainingBytes != maxRunPayloadBytesPerResponse-len(run.GetRequest()) {
		t.Errorf("the scaler gets request %q, and %d bytes remain", run.GetRequest(), remainingBytes)
	}
}
