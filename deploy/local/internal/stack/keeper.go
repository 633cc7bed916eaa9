package stack

import (
	"log/slog"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/deploy/local/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/local/internal/proc"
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
	spec    proc.Spec
	restart manifest.Restart

	host  *proc.Host
	tell  func(wire.LocalComponent)
	hurry <-chan struct{}
	log   *slog.Logger

	// refused is told of each end by itself, and the last line that was printed; nil: nobody is.
	refused func(process, ended, line string)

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
	pause := firstPause
	for {
		began := time.Now()
		reason, failed, stopped := k.once()
		if stopped {
			return
		}
		if time.Since(began) > calmAfter {
			pause = firstPause
		}
		again := k.restart == manifest.RestartAlways || k.restart == manifest.RestartOnFailure && failed
		k.log.Warn("a process has ended", "process", k.spec.Name, "reason", reason, "again", again)
		if !again {
			<-k.stop
			return
		}
		timer := time.NewTimer(pause)
		select {
		case <-k.stop:
			timer.Stop()
			return
		case <-timer.C:
		}
		pause = min(2*pause, maxPause)
	}
}

// once runs the process to its end.
func (k *keeper) once() (reason string, failed, stopped bool) {
	p, err := k.host.Start(k.spec)
	if err != nil {
		return err.Error(), true, false
	}
	k.tell(wire.LocalComponent{Name: k.spec.Name, PID: p.PID, Alive: true})
	defer k.tell(wire.LocalComponent{Name: k.spec.Name})
	select {
	case <-p.Done():
		if k.refused != nil && p.Failed() && p.ExitCode() < 128 {
			k.refused(k.spec.Name, p.Ended(), printable.LastLine(string(p.Tail()), longestLine))
		}
		return p.Ended(), p.Failed(), false
	case <-k.stop:
		p.Stop(k.hurry)
		return "", false, true
	}
}

// endAll stops several at the same time.
func endAll(keepers []*keeper) {
	var all sync.WaitGroup
	for _, k := range keepers {
		all.Go(k.end)
	}
	all.Wait()
}
