package dispatch

import (
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// outboundItem is an item to send to an edge. Exactly one of its fields is set.
type outboundItem struct {
	// message is sent as it is. DeliverDown is the type of all messages from the queue to an edge.
	message *wire.DeliverDown
	// grant is an attempt that the edge is told to make. Its message is built just before sending, when the
	// call's payload is read.
	grant *attempt
}

// maxOutboundItems is the maximum length of an edge's send queue, which holds both acknowledgements and
// grants.
const maxOutboundItems = 16 << 10

// edgeStream is the leader's side of the stream to an edge: a bounded send queue, which the assigner fills, and a
// signal for the goroutine that writes the items to the network.
type edgeStream struct {
	outbox     []outboundItem
	closed     bool
	wakeWriter notify.Signal // signalled when an item is queued or the stream is closed
	done       chan struct{} // closed together with the stream, for use in a select
}

func newEdgeStream() *edgeStream {
	return &edgeStream{wakeWriter: notify.NewSignal(), done: make(chan struct{})}
}

func (s *edgeStream) enqueue(item outboundItem) {
	if s.closed {
		return
	}
	s.outbox = append(s.outbox, item)
	if len(s.outbox) > maxOutboundItems {
		// The edge is not reading. Nothing is lost: when it reconnects, the attempts that it reports are
		// compared with those that it was granted.
		s.close()
	}
	s.wakeWriter.Send()
}

func (s *edgeStream) close() {
	if !s.closed {
		s.closed = true
		close(s.done)
	}
	s.wakeWriter.Send()
}

// newResultAck returns the acknowledgement of an attempt's result. fence is the attempt's fencing token.
func newResultAck(id raftcmd.ID, fence uint64, code wire.Code) outboundItem {
	return outboundItem{message: &wire.DeliverDown{Down: &wire.DeliverDown_ResultAck{
		ResultAck: &wire.ResultAck{Id: id[:], Fence: fence, Code: code},
	}}}
}

// newWithdrawal returns the message that tells an edge to abandon an attempt.
func newWithdrawal(id raftcmd.ID, fence uint64, reason string) outboundItem {
	return outboundItem{message: &wire.DeliverDown{Down: &wire.DeliverDown_Withdraw{
		Withdraw: &wire.Withdraw{Id: id[:], Fence: fence, Reason: reason},
	}}}
}
