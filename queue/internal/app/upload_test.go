package app

import (
	"bytes"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// putPartOp returns the operation that stores one part of a call's body. id is the ID of the call, and parts are
// numbered from 0. session is the ID under which the uploading edge is registered with the queue.
func putPartOp(id []byte, session uint64, number uint32, data []byte) *wire.Op {
	return &wire.Op{Op: &wire.Op_PutPart{PutPart: &wire.PutPart{Id: id, Session: session, Number: number, Data: data}}}
}

func dropUploadOp(id []byte) *wire.Op {
	return &wire.Op{Op: &wire.Op_DropUpload{DropUpload: &wire.DropUpload{Id: id}}}
}

// acceptUploadOp returns the operation that enqueues a call to function "f" whose body was uploaded in parts.
// Its payload, "head", stands for the rest of the HTTP request.
func acceptUploadOp(id []byte, parts uint32, size int, checksum uint32) *wire.Op {
	op := acceptOp(id, "f", "head")
	op.GetAccept().Parts, op.GetAccept().BodySize, op.GetAccept().BodySum = parts, uint64(size), checksum
	return op
}

// The grant, which assigns an attempt of the call to an edge, omits an uploaded body. The edge reads the body
// with the grant's fencing token.
func TestUploadedBodyIsReadSeparatelyFromGrant(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		leader := c.waitForLeader()
		client := c.clientAs("edge", leader)
		// Function "f" has the default settings and one ready replica, "f-0".
		c.putFunction("f", nil, "f-0")
		// "a" identifies this start of the edge process, which accepts 10 attempts at once. edge.welcome is the
		// queue's first message to it, which carries the session ID.
		edge := c.attachEdge(leader, "edge-0", "a", 10)
		body := bytes.Repeat([]byte("0123456789abcdef"), (2*wire.PartSize+wire.PartSize/2)/16)
		id := newID()
		var ops []*wire.Op
		for offset := 0; offset < len(body); offset += wire.PartSize {
			ops = append(ops,
				putPartOp(id, edge.welcome.GetSession(), uint32(offset/wire.PartSize),
					body[offset:min(offset+wire.PartSize, len(body))]))
		}
		// Operation 3 repeats a part, and must be reported as a duplicate. The checksum 77 is arbitrary.
		ops = append(ops, ops[1], acceptUploadOp(id, 3, len(body), 77))
		for i, r := range c.submit(client, ops...) {
			if r.GetCode() != wire.Code_CODE_OK || r.GetRepeated() != (i == 3) {
				t.Fatalf("operation %d: %v", i, r)
			}
		}
		grant := edge.nextGrant()
		// Size counts the 4 bytes of the payload as well as the body.
		if string(grant.GetId()) != string(id) || string(grant.GetPayload()) != "head" ||
			grant.GetBodySize() != uint64(len(body)) ||
			grant.GetBodySum() != 77 || grant.GetSize() != uint64(4+len(body)) {
			t.Fatalf("grant %v", grant)
		}
		read := func(fence, offset uint64) ([]byte, error) {
			stream, err := client.ReadPayload(t.Context(),
				connect.NewRequest(&wire.ReadPayloadRequest{Id: id, Fence: fence, Offset: offset}))
			if err != nil {
				return nil, err
			}
			defer func() { _ = stream.Close() }()
			var got []byte
			for stream.Receive() {
				if len(stream.Msg().GetData()) > wire.MaxFrame {
					t.Errorf("a piece of %d bytes", len(stream.Msg().GetData()))
				}
				got = append(got, stream.Msg().GetData()...)
			}
			return got, stream.Err()
		}
		for _, offset := range []int{0, 1, wire.PartSize - 1, wire.PartSize, len(body) - 1} {
			if got, err := read(grant.GetFence(), uint64(offset)); err != nil || !bytes.Equal(got, body[offset:]) {
				t.Errorf("from %d: %d bytes, %v", offset, len(got), err)
			}
		}
		if _, err := read(grant.GetFence(), uint64(len(body))); connect.CodeOf(err) != connect.CodeInvalidArgument {
			t.Errorf("reading past the end of the body: %v", err)
		}
		if _, err := read(grant.GetFence()+1, 0); connect.CodeOf(err) != connect.CodeNotFound {
			t.Errorf("another fence: %v", err)
		}
		edge.respond(grant, 200)
		edge.expectAck(grant, wire.Code_CODE_OK)
		// The call succeeds after 1 attempt.
		c.waitForFinalState(client, id, stateSucceeded, 1)
		if _, err := read(grant.GetFence(), 0); connect.CodeOf(err) != connect.CodeNotFound {
			t.Errorf("reading after the call finished: %v", err)
		}
	})
}

// An external caller must not be able to exhaust the upload quota by sending large bodies without their last
// byte. Together, external callers without an API key may use SharePercent of MaxUploadBytes, here 5 bytes.
func TestExternalUploadsLeaveCapacityForOtherCallers(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1, func(config *Config) { config.MaxUploadBytes, config.SharePercent = 10, 50 })
		leader := c.waitForLeader()
		client := c.clientAs("edge", leader)
		edge := c.attachEdge(leader, "edge-0", "a", 10)
		for i, tc := range []struct {
			callerKind wire.CallerKind
			size       int
			want       wire.Code
		}{
			{externalCaller, 6, wire.Code_CODE_FULL}, {externalCaller, 5, wire.Code_CODE_OK},
			{externalCaller, 1, wire.Code_CODE_FULL},
			{apiKeyCaller, 3, wire.Code_CODE_OK}, {internalCaller, 2, wire.Code_CODE_OK},
			{internalCaller, 1, wire.Code_CODE_FULL},
		} {
			op := putPartOp(newID(), edge.welcome.GetSession(), 0, make([]byte, tc.size))
			op.GetPutPart().CallerKind = tc.callerKind
			if r := c.submit(client, op)[0]; r.GetCode() != tc.want {
				t.Errorf("upload %d: %v, want %v", i, r, tc.want)
			}
		}
	})
}

func TestUploadLimits(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1, func(config *Config) { config.MaxUploadBytes, config.MaxUnfinished = 10, 1 })
		leader := c.waitForLeader()
		client := c.clientAs("edge", leader)
		edge := c.attachEdge(leader, "edge-0", "a", 10)
		firstID, secondID, thirdID := newID(), newID(), newID()
		for i, tc := range []struct {
			op   *wire.Op
			want wire.Code
		}{
			// Invalid parts: a malformed call ID, no data, too much data.
			{putPartOp([]byte("short"), edge.welcome.GetSession(), 0, []byte("x")), wire.Code_CODE_INVALID},
			{putPartOp(firstID, edge.welcome.GetSession(), 0, nil), wire.Code_CODE_INVALID},
			{putPartOp(firstID, edge.welcome.GetSession(), 0, make([]byte, wire.PartSize+1)), wire.Code_CODE_INVALID},
			// The session is unknown.
			{putPartOp(firstID, edge.welcome.GetSession()+100, 0, []byte("x")), wire.Code_CODE_STALE},
			// After 8 of the 10 bytes of MaxUploadBytes, 3 more do not fit, but 2 do.
			{putPartOp(firstID, edge.welcome.GetSession(), 0, []byte("12345678")), wire.Code_CODE_OK},
			{putPartOp(secondID, edge.welcome.GetSession(), 0, []byte("123")), wire.Code_CODE_FULL},
			{dropUploadOp(secondID), wire.Code_CODE_NOT_FOUND},
			{putPartOp(secondID, edge.welcome.GetSession(), 0, []byte("12")), wire.Code_CODE_OK},
			{dropUploadOp(secondID), wire.Code_CODE_OK},
			{dropUploadOp([]byte("short")), wire.Code_CODE_INVALID},
			// The part count and the size must both be set, and must match the upload (1 part, 8 bytes).
			{acceptUploadOp(firstID, 1, 0, 0), wire.Code_CODE_INVALID},
			{acceptUploadOp(firstID, 0, 8, 0), wire.Code_CODE_INVALID},
			{acceptUploadOp(firstID, 2, 8, 0), wire.Code_CODE_CONFLICT},
			{putPartOp(secondID, edge.welcome.GetSession(), 0, []byte("12")), wire.Code_CODE_OK},
			{acceptUploadOp(firstID, 1, 8, 0), wire.Code_CODE_OK},
			// The queue is at MaxUnfinished, so it rejects a new upload whose call it could not accept.
			{putPartOp(thirdID, edge.welcome.GetSession(), 0, []byte("x")), wire.Code_CODE_FULL},
			{acceptUploadOp(secondID, 1, 2, 0), wire.Code_CODE_FULL},
			{acceptUploadOp(firstID, 1, 8, 0), wire.Code_CODE_OK}, // duplicate of an accepted call
		} {
			if r := c.submit(client, tc.op)[0]; r.GetCode() != tc.want {
				t.Errorf("operation %d: %v, want %v", i, r, tc.want)
			}
		}
		text := leader.scrapeMetrics(t)
		for _, line := range []string{
			"slimfaas_queue_uploads 1", "slimfaas_queue_upload_bytes 2", "slimfaas_queue_state_hash ",
		} {
			if !strings.Contains(text, line) {
				t.Errorf("metrics lack %q", line)
			}
		}
	})
}
