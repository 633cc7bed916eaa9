package transport

import (
	"net"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// After a follower has rejected an AppendEntries request, Raft stops reading responses from the pipeline. The
// library's own pipeline then accepts two more requests and blocks forever. guardedPipeline, which wraps it,
// must fail those requests instead.
func TestPipelineClosesAfterFirstRejection(t *testing.T) {
	t.Parallel()
	newNetwork := func() *raft.NetworkTransport {
		l, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		network := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
			Stream: &StreamLayer{
				Listener:       l,
				advertisedAddr: advertisedAddr(l.Addr().String()),
				lifetime:       t.Context(),
				checkIdentity:  func(NewConn) error { return nil },
			},
			MaxPool: 1,
			Timeout: time.Hour,
			Logger:  hclog.NewNullLogger(),
		})
		t.Cleanup(func() { _ = network.Close() })
		return network
	}
	leader, follower := newNetwork(), newNetwork()
	go func() {
		for {
			select {
			case rpc := <-follower.Consumer():
				rpc.Respond(&raft.AppendEntriesResponse{Success: false}, nil)
			case <-t.Context().Done():
				return
			}
		}
	}()
	libraryPipeline, err := leader.AppendEntriesPipeline("follower", follower.LocalAddr())
	if err != nil {
		t.Fatal(err)
	}
	guardedTransport := newTestTransport(t, leader)
	p := newGuardedPipeline(guardedTransport, "follower", libraryPipeline)
	defer func() { _ = p.Close() }()
	send := func() error {
		_, err := p.AppendEntries(&raft.AppendEntriesRequest{}, &raft.AppendEntriesResponse{})
		return err
	}
	if err := send(); err != nil {
		t.Fatal(err)
	}
	if future := <-p.Consumer(); future.Response().Success {
		t.Fatal("the follower accepted the request, want a rejection")
	}
	sendErr := make(chan error, 1)
	go func() {
		for {
			if err := send(); err != nil {
				sendErr <- err
				return
			}
		}
	}()
	select {
	case <-sendErr:
	case <-time.After(testkit.Deadline):
		t.Fatal("sending blocks after a rejection, want an error")
	}
}
