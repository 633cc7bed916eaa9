package supervisor

import (
	"log/slog"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	process "github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/printable"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// A dead component is started again at once the first time and then after pauses that never reach a second. One
// that lived for a while starts counting anew.
const (
	firstPause = 50 * time.Millisecond
	maxPause   = 800 * time.Millisecond
	calmAfter  = 10 * time.Second
	// longestLine that a process has printed is told in full.
	longestLine = 2_000
)

// keeper keeps one process alive: a component of ours, or a process of the manifest.
type keeper struct {
	name    string
	spec    func() process.Spec // called for each start
	policy  manifest.Restart
	restart notify.Signal // replaces the process now; ignored once the policy has let it end

	host  *process.Host
	tell  func(wire.LocalComponent)
	hurry <-chan struct{}
	log   *slog.Logger

	// refused is told of each end by itself, and the last line that was printed; nil: nobody is.
	refused func(process, ended, line string)

	// exited is called when the process has exited by itself, with the number of exits in quick succession and
	// whether it will be started again. It may be nil.
	exited func(reason string, count int, again bool)

	port int // of the range, to be given back; 0: none

	stop chan struct{}  // closed by end
	life sync.WaitGroup // of run
}

// end stops the process for good and waits for it.
func (k *keeper) end() {
	close(k.stop)
	k.life.Wait()
}

func (k *keeper) run() {
	pause, exits := firstPause, 0
	for {
		began := time.Now()
		reason, failed, stopped := k.once()
		if stopped || time.Since(began) > calmAfter {
			pause, exits = firstPause, 0
		}
		if !stopped {
			exits++
			again := k.policy == manifest.RestartAlways || k.policy == manifest.RestartOnFailure && failed
			k.log.Warn("a process has ended", "process", k.name, "reason", reason, "again", again)
			if k.exited != nil {
				k.exited(reason, exits, again)
			}
			if !again {
				<-k.stop
				return
			}
			select {
			case <-k.stop:
			case <-k.restart:
				exits = 0
			case <-time.After(pause):
			}
			pause = min(2*pause, maxPause)
		}
		select {
		case <-k.stop:
			return
		default:
		}
	}
}

// once runs the process until it exits, or until it is stopped by end or for a restart.
func (k *keeper) once() (reason string, failed, stopped bool) {
	select {
	case <-k.restart: // this start serves a request that came during the last shutdown
	default:
	}
	p, err := k.host.Start(k.spec())
	if err != nil {
		return err.Error(), true, false
	}
	k.tell(wire.LocalComponent{Name: k.name, PID: p.PID, Alive: true})
	defer k.tell(wire.LocalComponent{Name: k.name})
	select {
	case <-p.Done():
		if k.refused != nil && p.Failed() && p.ExitCode() < 128 {
			k.refused(k.name, p.ExitDescription(), printable.LastLine(string(p.Tail()), longestLine))
		}
		return p.ExitDescription(), p.Failed(), false
	case <-k.stop:
	case <-k.restart:
	}
	p.Stop(k.hurry)
	return "", false, true
}

// endAll stops several at the same time.
func endAll(keepers []*keeper) {
	var all sync.WaitGroup
	for _, k := range keepers {
		all.Go(k.end)
	}
	all.Wait()
}
