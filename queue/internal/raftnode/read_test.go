package raftnode

import (
	"context"
	"errors"
	"math"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// Before a read, ReadBarrier waits for a majority of voters to confirm that this node still leads.
// awaitConfirmation counts only responses to requests sent after the given time, so a time in the future is
// never confirmed.
func TestReadIsNotConfirmedByEarlierResponses(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		leader := c.nodes[c.waitForLeader()]
		if err := leader.awaitConfirmation(t.Context(), leader.Term(), time.Now()); err != nil {
			t.Fatal(err) // regular heartbeats provide the confirmation
		}
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		defer cancel()
		if err := leader.awaitConfirmation(ctx, leader.Term(), time.Now().Add(time.Hour)); !errors.Is(err,
			context.DeadlineExceeded) {
			t.Errorf("awaitConfirmation() with only earlier responses = %v, want %v", err, context.DeadlineExceeded)
		}
		if err := leader.ReadBarrier(t.Context()); err != nil {
			t.Errorf("ReadBarrier() after an unconfirmed read = %v, want nil", err)
		}
	})
}

// The Raft library's VerifyLeader also counts responses to old requests, such as those that a paused and
// since replaced leader finds in its sockets. ReadBarrier therefore needs its own confirmations too. This
// test lets VerifyLeader succeed but suppresses those confirmations, so the read must time out.
func TestVerifyLeaderAloneAllowsNoRead(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.mustPropose(acceptCallCommands(1, []byte("x")))
		// Once a response in this term is recorded, those in real terms are ignored as older.
		const futureTerm = math.MaxUint64
		for _, n := range c.nodes {
			for _, config := range c.configs {
				// The arguments are the responding node, the send time, and the terms of the request and the
				// response.
				n.transport.Confirmations.Record(config.Name, time.Now(), futureTerm, futureTerm)
			}
		}
		eventually(t, "a read that times out waiting for confirmation", func() bool {
			err := c.nodes[c.waitForLeader()].ReadBarrier(t.Context())
			if err == nil {
				t.Fatal("a read was allowed without a confirmation")
			}
			return errors.Is(err, context.DeadlineExceeded)
		})
	})
}
