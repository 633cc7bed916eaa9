package app

import (
	"strings"
	"testing"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestRPCsAreRestrictedByRole(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		leader := c.waitForLeader()
		heartbeat := connect.NewRequest(&wire.HeartbeatRequest{Session: 1})
		if _, err := c.clientAs("edge", leader).Heartbeat(t.Context(),
			heartbeat); connect.CodeOf(err) != connect.CodePermissionDenied {
			t.Errorf("edge sends a scaler's heartbeat: %v", err)
		}
		stream := c.clientAs("scaler", leader).Deliver(t.Context())
		_ = stream.Send(&wire.DeliverUp{Up: &wire.DeliverUp_Hello{Hello: &wire.Hello{Name: "x", Incarnation: "y"}}})
		if _, err := stream.Receive(); connect.CodeOf(err) != connect.CodePermissionDenied {
			t.Errorf("scaler opens a delivery stream: %v", err)
		}
		_ = stream.CloseResponse()
		c.tokens["nobody"] = "guessed"
		for role, want := range map[string]string{"scaler": "403", "queue": "403", "nobody": "401"} {
			if _, err := c.openDeliveryStream(role, leader); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s upgrades to a delivery stream: error = %v, want status %s", role, err, want)
			}
		}
		if _, err := c.clientAs("nobody", leader).Facts(t.Context(),
			connect.NewRequest(&wire.CoordinationRequest{})); connect.CodeOf(err) != connect.CodeUnauthenticated {
			t.Errorf("an unknown token reads the cluster facts: %v", err)
		}
	})
}

// A compromised program must be confined to the operations of its role. For example, an edge that could close
// the scalers' sessions and take their lock would keep every scaler from leading.
func TestOperationsAreRestrictedByRole(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		leader := c.waitForLeader()
		edge, scaler := c.clientAs("edge", leader), c.clientAs("scaler", leader)
		openSession := func(name string, kind wire.SessionKind) *wire.Op {
			return &wire.Op{
				Op: &wire.Op_OpenSession{OpenSession: &wire.OpenSession{Name: name, Incarnation: "secret", Kind: kind}},
			}
		}
		acquire := func(session uint64) *wire.Op {
			return &wire.Op{Op: &wire.Op_AcquireLock{AcquireLock: &wire.AcquireLock{Lock: wire.ScalerLock, Session: session}}}
		}
		closeSession := func(session uint64, incarnation string) *wire.Op {
			return &wire.Op{
				Op: &wire.Op_CloseSession{CloseSession: &wire.CloseSession{Session: session, Incarnation: incarnation}},
			}
		}
		// The index in the result is the new session's ID.
		session := c.submit(scaler, openSession("scaler-0", wire.SessionKind_SESSION_KIND_SCALER))[0].GetIndex()
		if r := c.submit(scaler, acquire(session))[0]; r.GetCode() != wire.Code_CODE_OK {
			t.Fatalf("the scaler's lock: %v", r)
		}

		for action, op := range map[string]*wire.Op{
			"opens a scaler's session": openSession("scaler-9", wire.SessionKind_SESSION_KIND_SCALER),
			"takes the scalers' lock":  acquire(session),
			"releases the scalers' lock": {
				Op: &wire.Op_ReleaseLock{ReleaseLock: &wire.ReleaseLock{Lock: wire.ScalerLock, Session: session}},
			},
			"records activity": {
				Op: &wire.Op_RecordActivity{RecordActivity: &wire.RecordActivity{Activities: []*wire.Activity{{Function: "f"}}}},
			},
		} {
			if _, err := edge.Submit(t.Context(),
				connect.NewRequest(&wire.SubmitRequest{Ops: []*wire.Op{op}})); connect.CodeOf(err) != connect.CodePermissionDenied {
				t.Errorf("an edge %s: %v", action, err)
			}
		}
		for action, op := range map[string]*wire.Op{
			"accepts a call":   acceptOp(newID(), "f", ""),
			"cancels a call":   {Op: &wire.Op_Cancel{Cancel: &wire.Cancel{Id: newID()}}},
			"completes a call": callbackOp(newID(), "f", true),
			"overrides a replica count": {
				Op: &wire.Op_SetScale{SetScale: &wire.SetScale{Function: "f", Replicas: 9, ForMs: 1000}},
			},
		} {
			if _, err := scaler.Submit(t.Context(),
				connect.NewRequest(&wire.SubmitRequest{Ops: []*wire.Op{op}})); connect.CodeOf(err) != connect.CodePermissionDenied {
				t.Errorf("a scaler %s: %v", action, err)
			}
		}
		if r := c.submit(edge, closeSession(session, "secret"))[0]; r.GetCode() != wire.Code_CODE_NOT_FOUND {
			t.Errorf("an edge closes a scaler's session: %v", r)
		}
		if r := c.submit(edge, openSession("scaler-0", wire.SessionKind_SESSION_KIND_EDGE))[0]; r.GetCode() !=
			wire.Code_CODE_CONFLICT {
			t.Errorf("an edge opens a session under a scaler's name, which ends the scaler's: %v", r)
		}
		// tryAttachEdge returns nil unless the leader accepts the stream. The 1 is the edge's capacity.
		if e := c.tryAttachEdge(leader, "scaler-0", "a", 1); e != nil {
			t.Error("an edge has a stream under a scaler's name")
		}
		if r := c.submit(scaler, closeSession(session, "guessed"))[0]; r.GetCode() != wire.Code_CODE_NOT_FOUND {
			t.Errorf("a scaler closes another's session: %v", r)
		}
		facts, err := edge.Facts(t.Context(), connect.NewRequest(&wire.CoordinationRequest{}))
		if err != nil {
			t.Fatal(err)
		}
		if s := facts.Msg.GetSessions(); len(s) != 1 || s[0].GetId() != session || s[0].GetIncarnation() != "" ||
			facts.Msg.GetLocks()[0].GetSession() != session {
			t.Errorf("after all that: %v", facts.Msg)
		}
		if r := c.submit(scaler, closeSession(session, "secret"))[0]; r.GetCode() != wire.Code_CODE_OK {
			t.Errorf("the scaler closes its own: %v", r)
		}
	})
}
