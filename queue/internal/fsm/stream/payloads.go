package stream

import (
	"fmt"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
)

// VisitPayloads implements fsm.PayloadOwner.
func (s *State) VisitPayloads(visit fsm.PayloadVisitor) {
	for _, stream := range s.all {
		visitMessage := func(number, payloadSeq uint64, body *fsm.Body) {
			name := func() string {
				id := stream.Info().GenerationOf(number).MessageID(number)
				return fmt.Sprintf("message %s of stream %s", id, stream.record.GetName())
			}
			visit(payloadSeq, 0, name)
			if body != nil {
				visit(body.Seq, body.Parts, name)
			}
		}
		for number := stream.first(); number <= stream.record.GetLast(); number++ {
			m, _ := stream.Message(number)
			visitMessage(number, m.PayloadSeq, m.Body)
		}
		for number, use := range stream.uses {
			if use.heldElement != nil {
				visitMessage(number, use.payloadSeq, use.body)
			}
		}
	}
}
