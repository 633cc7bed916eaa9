package tcprelay

import (
	"io"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// These tests are not parallel, because they use the process's pool of pipes.

func TestIdleConnectionHoldsNoPipe(t *testing.T) {
	client, server, _ := startRelay(t.Context(), t, time.Hour)
	go func() { _, _ = server.Write(make([]byte, 1<<20)) }()
	if _, err := io.ReadFull(client, make([]byte, 1<<20)); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, testTimeout, "a pipe was used, and all are back in the pool", func() bool {
		return len(idlePipes) > 0 && int(pipeCount.Load()) == len(idlePipes)
	})
}

func TestBulkTransferWithoutFreePipe(t *testing.T) {
	for p := takePipe(); p != nil; p = takePipe() {
		t.Cleanup(p.release)
	}
	client, server, _ := startRelay(t.Context(), t, time.Hour)
	data := randomBytes(1, 4<<20)
	go sendInPieces(t, server, data, rand.New(rand.NewPCG(1, 1)))
	expectStream(t, client, data)
}
