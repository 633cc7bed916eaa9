package replicas

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/notice"
	process "github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
	"github.com/slimfaas/slimfaas/shared/ledger/backoff"
	"github.com/slimfaas/slimfaas/shared/printable"
	"github.com/slimfaas/slimfaas/shared/wire"
)

var loopback = netip.AddrFrom4([4]byte{127, 0, 0, 1})

// lastOutput is how many of the last bytes of a process are kept. The error line among them is part of the reason when the process ends by itself.
const (
	lastOutput    = 16 << 10
	longestReason = 300
)

// run is the life of one replica until it is told to stop: start, look after, wait, start again.
func (f *Fleet) run(w *workload, r *replica) {
	defer f.gone(w, r)
	crashes := 0
	for {
		began := time.Now()
		end := f.live(w, r)
		if end.stopped {
			return
		}
		if end.taken.port != 0 {
			if f.yield(w, r, end.taken) {
				return
			}
			continue
		}
		var lived time.Duration // a process that was never ready has only waited for the startup timeout
		if end.ready {
			lived = time.Since(began)
		}
		crashes = backoff.Crashes(crashes, lived)
		wait := backoff.Pause(crashes)
		detail := fmt.Sprintf("%s; crash %d, again in %v", end.reason, crashes, wait)
		if f.o.NoRestart {
			detail = end.reason + "; stays dead (--no-restart)"
		}
		f.o.Log.Warn("a replica is down", "fn", w.f.Name, "replica", r.name, "reason", detail)
		f.change(w, r, func(published *wire.LocalReplica) {
			*published = wire.LocalReplica{
				Name:     r.name,
				Instance: published.Instance,
				State:    wire.LocalBackoff,
				Detail:   detail,
			}
		})
		timer := time.NewTimer(wait)
		if f.o.NoRestart {
			timer.Stop()
		}
		select {
		case <-r.stop:
			timer.Stop()
			return
		case <-timer.C:
		}
	}
}

// end is how the life of a process ended.
type end struct {
	reason  string
	ready   bool // it had been
	stopped bool // it was told to
	taken   taken
}

// live runs one process to its end.
func (f *Fleet) live(w *workload, r *replica) end {
	select {
	case <-r.stop:
		return end{stopped: true}
	default:
	}
	if t := f.sibling(w); t.port != 0 {
		return end{taken: t}
	}
	port, err := f.o.Ports.Allocate()
	if err != nil {
		return end{reason: err.Error()}
	}
	defer f.o.Ports.Release(port)
	ears, err := newEars()
	if err != nil {
		f.o.Log.Warn("nobody can tell where a function listens, so it is called at the port in PORT", "fn", w.f.Name, "err", err)
	}
	p, err := f.o.Host.Start(f.spec(w.f, r, port))
	if err != nil {
		return end{reason: err.Error()}
	}
	ears.process = p
	instance := f.instance(p.PID)
	f.started(r, p, wire.LocalReplica{Name: r.name, Instance: instance, PID: p.PID, State: wire.LocalStarting})
	l := f.follower(w, r, p.Started)
	l.ears, l.ended = ears, p.Done()
	l.site = site{
		given: port, said: w.f.Spec.Port, before: f.o.Habits.get(&w.f).Port, health: l.h.conf.Port, mute: l.h.conf.None || l.h.conf.Path == "" && !l.h.guess,
	}
	switch l.run() {
	case followStopped:
		f.awaitRequests(l.port, r.drain)
		f.end(w.f, r, p, l.url())
		return end{ready: l.h.was, stopped: true}
	case followHopeless:
		p.Stop(f.o.Hurry)
		reason := timeoutReason(l.h.conf.StartupTimeout, l.h.was, l.complaint)
		return end{reason: reason, ready: l.h.was}
	case followTaken:
		p.Stop(f.o.Hurry)
		return end{taken: l.taken}
	}
	printed := p.Tail()
	if p.Failed() || len(ears.own) == 0 {
		if t := f.inTheWay(&w.f, printed, !p.Failed()); t.port != 0 {
			f.shares(w, t)
			return end{taken: t}
		}
	}
	reason := p.ExitDescription()
	if said := printable.ErrorLine(string(printed), longestReason); said != "" {
		reason += fmt.Sprintf(" after %q", said)
	}
	return end{reason: reason, ready: l.h.was}
}

// timeoutReason explains why SlimFaas stopped a process that was not ready for too long.
func timeoutReason(timeout time.Duration, wasReady bool, lastFailure string) string {
	reason := fmt.Sprintf("start timed out: not ready for %v", timeout)
	if wasReady {
		reason = fmt.Sprintf("health check failed: not ready for %v", timeout)
	}
	if lastFailure != "" {
		reason += ": " + lastFailure
	}
	return reason + "; to allow more time, set health.startupTimeoutSeconds in the manifest"
}

// started states a process for whoever asks. Watchers hear of it with the next change.
func (f *Fleet) started(r *replica, p *process.Process, published wire.LocalReplica) {
	f.mu.Lock()
	defer f.mu.Unlock()
	r.published, r.process, r.shown = published, p, true
	if r.stopping {
		r.published.State = wire.LocalStopping
	}
}

// follower begins to look after a replica as its function is asked for its health now.
func (f *Fleet) follower(w *workload, r *replica, since time.Time) *follower {
	h := &health{conf: w.f.Health, guess: w.f.Guessed, late: !w.f.Spec.ProbeEarly, since: since}
	if h.guess {
		switch f.o.Habits.get(&w.f).Health {
		case noHealth:
			h.conf, h.guess = openPort(h.conf), false
		case hasHealth:
			h.known = true
		}
	}
	return &follower{f: f, w: w, r: r, h: h}
}

// url is where the process is called, or would be.
func (l *follower) url() string {
	if l.port == 0 {
		return "http://" + net.JoinHostPort(loopback.String(), strconv.Itoa(l.site.wanted()))
	}
	return "http://" + net.JoinHostPort(l.host, strconv.Itoa(l.port))
}

// end stops a process as its function asks: the hook, SIGTERM, SIGKILL.
func (f *Fleet) end(fn manifest.Function, r *replica, p *process.Process, base string) {
	if fn.Shutdown.Path != "" {
		// Not below any caller's context: the replica ends for its own sake, bounded by the hook's time and Hurry.
		ctx, cancel := context.WithCancel(context.Background())
		var hook sync.WaitGroup
		asked := make(chan struct{})
		hook.Go(func() {
			defer close(asked)
			if err := post(ctx, base+fn.Shutdown.Path, fn.Shutdown.Timeout); err != nil {
				f.o.Log.Warn("the shutdown hook did not answer well", "replica", r.name, "err", err)
			}
		})
		select {
		case <-asked:
		case <-p.Done():
		case <-f.o.Hurry:
		}
		cancel()
		hook.Wait()
	}
	p.Stop(f.o.Hurry)
}

// runDebug follows the one replica of a function that somebody else runs.
func (f *Fleet) runDebug(w *workload, r *replica) {
	defer f.gone(w, r)
	u, err := url.Parse(w.f.DebugURL)
	if err != nil { // checked by the manifest
		f.o.Log.Error("a debugUrl cannot be read", "fn", w.f.Name, "err", err)
		return
	}
	port, _ := strconv.Atoi(u.Port()) // checked by the manifest
	f.change(w, r, func(published *wire.LocalReplica) {
		*published = wire.LocalReplica{
			Name: r.name, Instance: "debug", Host: u.Hostname(), Port: port,
			State: wire.LocalStarting, Health: &w.f.Health,
		}
	})
	l := f.follower(w, r, time.Now())
	l.host, l.port = u.Hostname(), port
	l.run()
}

// spec is the process of a replica: templates filled in, environment put together.
func (f *Fleet) spec(fn manifest.Function, r *replica, port int) process.Spec {
	argv := make([]string, len(fn.Command))
	for i, word := range fn.Command {
		argv[i] = manifest.Expand(word, port, r.index)
	}
	number := strconv.Itoa(port)
	inherits := f.o.Environ
	if fn.Inherits != nil {
		inherits = fn.Inherits
	}
	own, warnings := fn.LoadEnvironment(slices.Concat(inherits, []string{"PORT=" + number, "SLIMFAAS_URL=" + f.o.URL}))
	f.o.Host.NotifyChanged(notice.Function(fn.Name), warnings)
	env := environment(inherits,
		map[string]string{"ASPNETCORE_URLS": "http://" + net.JoinHostPort(loopback.String(), number), "SLIMFAAS_URL": f.o.URL},
		expandAll(own, port, r.index),
		map[string]string{"PORT": number, "SLIMFAAS_PORT": number, "SLIMFAAS_REPLICA_INDEX": strconv.Itoa(r.index), "SLIMFAAS_FUNCTION": fn.Name},
	)
	return process.Spec{
		Name: r.name, Argv: argv, Dir: manifest.Expand(fn.Dir, port, r.index), Env: env, TailBytes: lastOutput,
		Owner: notice.Function(fn.Name), Grace: fn.Shutdown.Timeout, OpenStdin: true,
	}
}

func expandAll(in map[string]string, port, replica int) map[string]string {
	out := make(map[string]string, len(in))
	for k, v := range in {
		out[k] = manifest.Expand(v, port, replica)
	}
	return out
}

// environment lays maps over an environment; each name is there once, for C libraries take the first they find. Without
// a word of either about it, Python prints at once: else it keeps what a program has printed, and loses that when the
// program is stopped.
func environment(base []string, over ...map[string]string) []string {
	all := map[string]string{"PYTHONUNBUFFERED": "1"}
	for _, line := range base {
		if name, value, ok := strings.Cut(line, "="); ok {
			all[name] = value
		}
	}
	for _, m := range over {
		maps.Copy(all, m)
	}
	out := make([]string, 0, len(all))
	for _, name := range slices.Sorted(maps.Keys(all)) {
		out = append(out, name+"="+all[name])
	}
	return out
}
