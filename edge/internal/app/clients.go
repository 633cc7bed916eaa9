package app

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// clientsTimeout is how long the other edges have to name a function's clients.
const clientsTimeout = 500 * time.Millisecond

// statusReply is this edge's reply to a request for its status. If function is not empty, it also lists the clients
// that hold connections to that function.
func (a *App) statusReply(function string) *wire.Attempts {
	reply := &wire.Attempts{Status: a.processStatus()}
	if f, ok := a.functions.Get(function); ok {
		reply.Holders = f.Holders()
	}
	return reply
}

// collectClients returns the wakers of all functions and the holders of connections to one function, as far as the
// edges respond in time.
func (a *App) collectClients(ctx context.Context, function string) (wakers, holders []*wire.Client) {
	own := a.statusReply(function)
	wakers = own.GetStatus().GetWakers()
	holders = own.GetHolders()
	peerCount := len(a.edgeRoster.Peers())
	if peerCount == 0 {
		return wakers, holders
	}
	ctx, cancel := context.WithTimeout(ctx, clientsTimeout)
	defer cancel()
	replies := make(chan *wire.Attempts, peerCount)
	request := &wire.AttemptsAsk{Edge: a.options.Name, Function: function, WithStatus: true}
	stop, err := a.bus.RequestStream(wire.SubjectAttempts, request, func(data []byte, err error) {
		reply := &wire.Attempts{}
		if err != nil || proto.Unmarshal(data, reply) != nil {
			return
		}
		select {
		case replies <- reply:
		default:
		}
	})
	if err != nil {
		return wakers, holders
	}
	defer stop()
	for range peerCount {
		select {
		case reply := <-replies:
			wakers = append(wakers, reply.GetStatus().GetWakers()...)
			holders = append(holders, reply.GetHolders()...)
		case <-ctx.Done():
		}
	}
	return wakers, holders
}
