package supervisor

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/ports"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/localapi"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// firstGuest is how long a stack waits for somebody to bring something.
	firstGuest = 5 * time.Second
	// hiddenWithin is how long edges may take to understand that a function has gone.
	hiddenWithin = 2 * time.Second
	// lookAgain is the pause between two looks at what somebody else does.
	lookAgain = 25 * time.Millisecond
)

// errNobody ends a stack that is there for its guests.
var errNobody = errors.New("nobody is here any more")

// guests are those who bring functions to a stack that runs. The stack lives as long as one of them is here.
type guests struct {
	end func(error) // of the stack

	mu    sync.Mutex
	names *register
	here  int
	over  bool            // the stack ends: nobody can join
	held  map[owner]*stay // names that are in use
}

// stay is one guest.
type stay struct {
	names   []owner
	leaving bool
}

func newGuests(s state, end func(error)) (*guests, error) {
	names, err := readRegister(s.path("names.json"))
	if err != nil {
		return nil, err
	}
	return &guests{end: end, names: names, held: map[owner]*stay{}}, nil
}

// wait ends the stack if nobody comes.
func (g *guests) wait(ctx context.Context) {
	notify.Pause(ctx, firstGuest)
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.here == 0 && !g.over {
		g.over = true
		g.end(errNobody)
	}
}

// enter counts a guest, unless the stack ends.
func (g *guests) enter() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.over {
		g.here++
	}
	return !g.over
}

// leave is the end of a guest. The stack ends with the last one, and then takes away what is here in its own order: stays is false.
func (g *guests) leave(s *stay) (stays bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if s != nil {
		s.leaving = true
	}
	g.here--
	if g.here == 0 && !g.over {
		g.over = true
		g.end(errNobody)
	}
	return !g.over
}

// free gives the names of a guest back, when nothing of that name runs any more.
func (g *guests) free(s *stay) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, name := range s.names {
		delete(g.held, name)
	}
}

// take gives what somebody brings its names. It waits for one who leaves, and refuses what is here already.
func (g *guests) take(ctx context.Context, folder string, parts *manifest.Parts) (*stay, map[string]map[string]string, error) {
	for {
		s, names, err := g.try(folder, parts)
		if s != nil || err != nil {
			return s, names, err
		}
		if !notify.Pause(ctx, lookAgain) {
			return nil, nil, fmt.Errorf("waiting for what leaves: %w", ctx.Err())
		}
	}
}

func (g *guests) try(folder string, parts *manifest.Parts) (*stay, map[string]map[string]string, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.names.tidy(func(o owner) bool { return g.held[o] != nil })
	s, names := &stay{}, map[string]map[string]string{functionKind: {}, jobKind: {}, processKind: {}}
	name := func(kind, as string) {
		here := g.names.name(kind, folder, as)
		names[kind][as] = here
		s.names = append(s.names, owner{Kind: kind, Name: here, Folder: folder, As: as})
	}
	for i := range parts.Functions {
		name(functionKind, parts.Functions[i].Name)
	}
	for i := range parts.Jobs {
		name(jobKind, parts.Jobs[i].Name)
	}
	for i := range parts.Processes {
		name(processKind, parts.Processes[i].Name)
	}
	for _, o := range s.names {
		if other := g.held[o]; other != nil && other.leaving {
			return nil, nil, nil
		} else if other != nil {
			return nil, nil, fmt.Errorf("the %s %s of %s %w: stop it with `slimfaas down`, or choose another name with --name",
				o.Kind, o.As, folder, localapi.ErrRuns)
		}
	}
	if err := g.names.write(); err != nil {
		return nil, nil, err
	}
	for _, o := range s.names {
		g.held[o] = s
	}
	parts.Rename(names[functionKind], names[jobKind], names[processKind])
	return s, names, nil
}

// Join implements localapi.Joins.
func (r *run) Join(ctx context.Context, brought wire.LocalJoin, tell func(wire.LocalJoined)) error {
	parts, err := manifest.ReadParts(brought.Parts, slices.Concat([]string{}, brought.Environ))
	if err != nil {
		return fmt.Errorf("%w: %w", localapi.ErrInvalid, err)
	}
	if !r.guests.enter() {
		return localapi.ErrStopping
	}
	obstacles := map[string]string{}
	if brought.ExactNames {
		obstacles = r.claimNames(ctx, brought, parts.Functions)
	}
	stay, names, err := r.guests.take(ctx, brought.Folder, &parts)
	if err != nil {
		r.guests.leave(nil)
		return err
	}
	defer r.guests.free(stay)
	r.o.Log.Info("somebody has joined", "folder", brought.Folder)
	helpers, err := r.add(parts)
	if err == nil {
		tell(wire.LocalJoined{
			Type: wire.LocalJoinedHere, Names: names[functionKind], Processes: names[processKind], Jobs: names[jobKind],
			Renamed: r.guests.explainRenames(names[functionKind], obstacles),
			URL:     r.url, Dashboard: r.internalURL(), Notes: slices.Concat(r.notes, r.pauseNotes(parts.Functions)),
		})
		if r.known(ctx, parts.Functions) {
			r.wakeDependents(ctx, parts.Functions, brought.Environ)
			tell(wire.LocalJoined{Type: wire.LocalJoinedReady})
		}
		select {
		case <-ctx.Done():
		case <-r.life.Done():
			if err = context.Cause(r.life); errors.Is(err, context.Canceled) {
				err = errors.New("somebody has told it to end")
			}
			err = fmt.Errorf("the stack ends: %w", err)
		}
	}
	r.o.Log.Info("somebody leaves", "folder", brought.Folder)
	if r.guests.leave(stay) && r.life.Err() == nil {
		r.remove(parts, helpers)
	}
	return err
}

// pauseNotes tells a guest which of its functions will not start.
func (r *run) pauseNotes(functions []manifest.Function) (notes []string) {
	for i := range functions {
		if name := functions[i].Name; r.plan.state.paused(name) {
			notes = append(notes, name+" is paused, and does not start until you run `slimfaas resume "+name+"`")
		}
	}
	return notes
}

// add takes in all parts or none.
func (r *run) add(parts manifest.Parts) (helpers []*keeper, err error) {
	for i, f := range parts.Functions {
		parts.Functions[i] = f.WithHost()
	}
	given := make([]int, len(parts.Processes))
	for i, p := range parts.Processes {
		if holder := ports.DescribeListener(p.Port); p.Port > 0 && holder != "" {
			return nil, &ports.BusyError{Port: p.Port, For: "process " + p.Name, Holder: holder}
		}
		given[i] = p.Port
		if p.AutoPort {
			if given[i], err = r.ranged.Allocate(); err != nil {
				return nil, fmt.Errorf("choosing a port for process %s: %w", p.Name, err)
			}
		}
	}
	if err := r.fleet.Add(parts.Functions); err != nil {
		return nil, err
	}
	for _, f := range parts.Functions { // who brings an application wants to see it run
		if f.DebugURL == "" && len(f.Spec.DependsOn) == 0 && !r.plan.state.paused(f.Name) { // Join wakes the others
			_, _ = r.fleet.Wake(wire.LocalWake{Function: f.Name}) // it is there, and has no other revision
		}
	}
	if err := r.runs.Add(parts.Jobs); err != nil {
		r.remove(manifest.Parts{Functions: parts.Functions}, nil)
		return nil, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ending {
		return nil, localapi.ErrStopping
	}
	for i, p := range parts.Processes {
		k := r.startProcess(p, given[i])
		if p.AutoPort {
			k.port = given[i]
		}
		helpers = append(helpers, k)
	}
	r.helpers = append(r.helpers, helpers...)
	return helpers, nil
}

// remove takes away what somebody has brought, in the order in which the whole stack ends.
func (r *run) remove(parts manifest.Parts, helpers []*keeper) {
	var functions, jobs []string
	for i := range parts.Functions {
		functions = append(functions, parts.Functions[i].Name)
	}
	for i := range parts.Jobs {
		jobs = append(jobs, parts.Jobs[i].Name)
	}
	r.mu.Lock()
	if r.ending { // whoever ends the stack ends them
		helpers = nil
	}
	r.helpers = slices.DeleteFunc(r.helpers, func(k *keeper) bool { return slices.Contains(helpers, k) })
	r.mu.Unlock()
	var work sync.WaitGroup
	work.Go(func() { r.runs.Remove(jobs) })
	r.fleet.Remove(functions, func() {
		ctx, cancel := context.WithTimeout(r.life, hiddenWithin)
		defer cancel()
		public := slices.DeleteFunc(slices.Clone(parts.Functions), func(f manifest.Function) bool {
			return f.Spec.DefaultVisibility == function.Private // nobody here can ask for these
		})
		r.until(ctx, func(missing int) bool { return missing == len(public) }, public)
		work.Wait() // `slimfaas up` exits when the functions are gone, so the jobs go first
	})
	endAll(helpers)
	for _, k := range helpers {
		r.ranged.Release(k.port)
	}
}

// known waits until the stack is ready and every edge knows the functions.
func (r *run) known(ctx context.Context, functions []manifest.Function) bool {
	select {
	case <-ctx.Done():
		return false
	case <-r.life.Done():
		return false
	case <-r.ready:
	}
	limited, cancel := context.WithTimeout(ctx, notKnown)
	defer cancel()
	if !r.until(limited, func(missing int) bool { return missing == 0 }, functions) && ctx.Err() == nil {
		r.o.Log.Warn("some functions that have joined are not known to the edge yet")
	}
	return ctx.Err() == nil
}

// until waits for a number of functions that some edge does not know.
func (r *run) until(ctx context.Context, enough func(missing int) bool, functions []manifest.Function) bool {
	client := &http.Client{Timeout: readyLimit, Transport: &http.Transport{DisableKeepAlives: true}}
	for !enough(len(r.unknown(ctx, client, functions))) {
		if !notify.Pause(ctx, lookAgain) {
			return false
		}
	}
	return true
}
