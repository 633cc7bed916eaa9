package replicas

import (
	"fmt"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/sockowner"
)

// checkTargetPorts returns an error unless every replica port that SlimFaas/Listen or SlimFaas/IdleCheck names leads
// to the function's own processes when it is dialed at host. All programs on a laptop share one address, so
// "2222:22/tcp" would otherwise forward to whichever program has port 22, or to a port of SlimFaas itself.
func (m *monitor) checkTargetPorts(now time.Time, host string, own, others []sockowner.Socket) error {
	checkPort := func(port int, annotation string, entry any) error {
		if port == 0 {
			return nil
		}
		candidates := own
		forwarder, hasForwarder := m.listeners.selectForwarderSocket(port, others, now)
		if hasForwarder {
			candidates = []sockowner.Socket{forwarder}
		}
		isReachable := func(s sockowner.Socket) bool {
			return s.Port == port && (s.IP.IsUnspecified() || s.DialHost() == host)
		}
		switch {
		case !hasForwarder && slices.ContainsFunc(others, isReachable):
			return fmt.Errorf("port %d belongs to another program, and %s (%v) can only lead to the function's own "+
				"processes: make the function listen on a free port, and name that one", port, annotation, entry)
		case !slices.ContainsFunc(candidates, isReachable):
			return fmt.Errorf("it is not listening on port %d of %s, which %s names (%v)", port, host, annotation, entry)
		}
		return nil
	}
	spec := &m.workload.fn.Spec
	for _, p := range spec.Listen {
		if err := checkPort(p.ReplicaPort, function.AnnotationListen, p); err != nil {
			return err
		}
	}
	if spec.IdleCheck != nil {
		return checkPort(spec.IdleCheck.Port, function.AnnotationIdleCheck, "port")
	}
	return nil
}
