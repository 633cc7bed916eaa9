package jobapi

import (
	"testing"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// Older releases stored the request that started a job run in the run itself (inline), and not as a separate
// payload under the sequence number RequestSeq. The scaler must still get such a request, and it counts
// toward the size limit of the response.
func TestInlineRunRequestIsSentToScaler(t *testing.T) {
	run := runForScaler(&wire.JobRun{Id: []byte("0123456789abcdef"), Request: []byte(`{"Args":["a"]}`)})
	remainingBytes := maxRunPayloadBytesPerResponse
	// nil means that the scaler has no request cached.
	if _, err := (&Service{}).loadRunPayloads([]*wire.JobRun{run}, nil, &remainingBytes); err != nil {
		t.Fatal(err)
	}
	if string(run.GetRequest()) != `{"Args":["a"]}` || run.GetRequestSeq() != 0 ||
		remainingBytes != maxRunPayloadBytesPerResponse-len(run.GetRequest()) {
		t.Errorf("the scaler gets request %q, and %d bytes remain", run.GetRequest(), remainingBytes)
	}
}
