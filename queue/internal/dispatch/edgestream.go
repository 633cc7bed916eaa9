package dispatch

import (
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// outboundItem is an item to send to an edge: either a message, or a grant whose payload is read just before
// it is sent.
type outboundItem struct {
	message *wire.DeliverDown
	grant   *attempt
}

// maxOutboundItems is the maximum length of an edge's send queue, which holds both acknowledgements and
// grants.
const maxOutboundItems = 16 << 10

// edgeStream is the assigner's side of the stream to an edge: a bounded send queue and a signal for its
// writer.
type edgeStream struct {
	outbox []outboundItem
	closed bool
	wake   notify.Signal // signalled when an item is queued or the stream is closed
	done   chan struct{} // closed when closed is set
}

func newEdgeStream() *edgeStream { return &edgeStream{wake: notify.New(), done: make(chan struct{})} }

func (s *edgeStream) enqueue(item outboundItem) {
	if s.closed {
		return
	}
	s.outbox = append(s.outbox, item)
	if len(s.outbox) > maxOutboundItems {
		s.close() // The edge is not reading. When it reconnects, it lists the grants that it holds.
	}
	s.wake.Send()
}

func (s *edgeStream) close() {
	if !s.closed {
		s.closed = true
		close(s.done)
	}
	s.wake.Send()
}

func newResultAck(id raftcmd.ID, fence uint64, code wire.Code) outboundItem {
	return outboundItem{message: &wire.DeliverDown{Down: &wire.DeliverDown_ResultAck{
		ResultAck: &wire.ResultAck{Id: id[:], Fence: fence, Code: code},
	}}}
}

func newWithdrawal(id raftcmd.ID, fence uint64, reason string) outboundItem {
	return outboundItem{message: &wire.DeliverDown{Down: &wire.DeliverDown_Withdraw{
		Withdraw: &wire.Withdraw{Id: id[:], Fence: fence, Reason: reason},
	}}}
}
