package job

import (
	"fmt"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
)

// VisitPayloads implements fsm.PayloadOwner.
func (s *State) VisitPayloads(visit fsm.PayloadVisitor) {
	for id, run := range s.runs {
		if seq := run.GetRequestSeq(); seq != 0 {
			visit(seq, 0, func() string { return fmt.Sprintf("the request of run %s of job %s", id, run.GetJob()) })
		}
		if seq := run.GetOutputSeq(); seq != 0 {
			visit(seq, 0, func() string { return fmt.Sprintf("the output of run %s of job %s", id, run.GetJob()) })
		}
	}
}
