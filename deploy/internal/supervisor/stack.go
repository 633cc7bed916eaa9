// Package supervisor runs the whole local stack. It takes the state directory, ends what an earlier run left, starts every process,
// and ends them again in order.
package supervisor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	jobs "github.com/slimfaas/slimfaas/deploy/internal/supervisor/jobs"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/ports"
	process "github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
	replicas "github.com/slimfaas/slimfaas/deploy/internal/supervisor/replicas"
	"github.com/slimfaas/slimfaas/shared/keys"
	"github.com/slimfaas/slimfaas/shared/localapi"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/secret"
)

// tlsVariable, true or false, overrides the manifest's cluster.tls.
const tlsVariable = "SLIMFAAS_LOCAL_TLS"

// Options of a run. Ready is called once a call would succeed; Hurry is closed when everything shall end at once.
type Options struct {
	Manifest  *manifest.Manifest
	State     string // absolute
	Bin       string // the folder of edge, queue and scaler; empty: this program is all of them, by the name that it is started with
	Environ   []string
	NoRestart bool // the dead stay dead, functions too
	Clean     bool // forget everything before starting
	Hurry     <-chan struct{}
	Ready     func(url string)
	Log       *slog.Logger

	// Guests: others bring functions while the stack runs (wire.LocalPathJoin). It ends with the last of them, and takes the next free port
	// for its entry where somebody has the manifest's.
	Guests bool

	// DockerDir has the socket of scaler docker-driver. With it the stack is that of the all-in-one container: functions are containers,
	// callers are other machines, ports are those that each program has in a container of its own, and Output gets what the programs print.
	// Empty: a laptop.
	DockerDir string
	Output    io.Writer
}

// Run keeps the stack up until ctx ends, and returns when nothing of it is left.
func Run(ctx context.Context, o Options) (err error) {
	programs, err := findPrograms(o.Bin)
	if err != nil {
		return err
	}
	patience := time.Duration(0)
	if o.Guests { // the one before ends
		patience = holdWithin
	}
	s, err := hold(ctx, o.State, patience)
	if err != nil {
		return err
	}
	defer s.release()
	if err := prepare(s, o); err != nil {
		return err
	}
	block, err := ports.ReserveBlock(s.dir)
	if err != nil {
		return err
	}
	defer block.Release() //nolint:errcheck // of a lock that nothing was written to
	book, notes, err := chooseEntry(s, o, block)
	if err != nil {
		return err
	}
	if err := s.targets(book); err != nil {
		return err
	}
	token, err := secret.Read(s.path("secrets"), keys.Local)
	if err != nil {
		return err
	}
	host, err := process.NewHost(process.Options{StateDir: s.dir, PidDir: s.path("pids"), LogDir: s.path("logs"), Output: o.Output, Log: o.Log})
	if err != nil {
		return err
	}
	r := newRun(o, s, book, host, programs)
	r.notes = notes
	if o.DockerDir == "" {
		r.tellOfPage()
	}
	if r.plan.cluster.TLS {
		if err := r.plan.certify(); err != nil {
			return errors.Join(err, host.Close())
		}
	}
	err = r.serve(ctx, token)
	if closeErr := host.Close(); err == nil {
		err = closeErr
	}
	o.Log.Info("stopped")
	if o.Manifest.State.Ephemeral && err == nil {
		err = s.forget(false)
	}
	return err
}

// serve opens the API, and runs the stack until ctx ends.
func (r *run) serve(ctx context.Context, token string) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	r.life = ctx
	options := localapi.Options{
		Backend: r.fleet, Runs: r.runs, Consumers: r.fleet.Consumers, Restart: r.restart,
		Token: token, Name: r.o.Manifest.Name, URL: r.url, Log: r.o.Log,
	}
	if r.o.Guests {
		var err error
		if r.guests, err = newGuests(r.plan.state, cancel); err != nil {
			return err
		}
		options.Joins = r
	}
	listener, err := localapi.Listen(r.plan.state.dir, 0o600)
	if err != nil {
		return err
	}
	server := localapi.New(options)
	if err = r.run(ctx, cancel, func(ctx context.Context) error { return server.Run(ctx, listener) }); errors.Is(err, errNobody) {
		return nil
	}
	return err
}

// prepare makes the state directory ready for a start.
func prepare(s state, o Options) error {
	left, err := process.KillLeftovers(s.dir, s.path("pids"))
	if len(left) > 0 {
		o.Log.Warn("ended what an earlier run left", "processes", strings.Join(left, ", "))
	}
	if err != nil {
		return err
	}
	if o.Clean || o.Manifest.State.Ephemeral {
		if err := s.forget(o.Clean); err != nil {
			return err
		}
	}
	if err := s.matches(o.Manifest.Cluster.Nodes); err != nil {
		return err
	}
	if err := s.folders(o.Manifest.Cluster.Nodes); err != nil {
		return err
	}
	return keys.Make(s.path("secrets"))
}

// chooseEntry chooses all ports. Where somebody has that of the entry, guests get the next one and a word about it.
func chooseEntry(s state, o Options, block *ports.Block) (ports.Assignments, []string, error) {
	c := &o.Manifest.Cluster
	var first, busy *ports.BusyError
	for tried := 0; ; tried++ {
		book, err := choosePorts(s, o.Manifest, block, o.DockerDir != "")
		switch {
		case err == nil && first != nil:
			return book, []string{fmt.Sprintf("port %d is in use by %s, so this is port %d", first.Port, cmp.Or(first.Holder, "a process of another user"), c.EntrypointPort)}, nil
		case !o.Guests || !errors.As(err, &busy) || busy.Port < c.EntrypointPort || busy.Port >= c.EntrypointPort+c.Edges || tried == mostEntries:
			return book, nil, err
		case first == nil:
			first = busy
		}
		c.EntrypointPort = busy.Port + 1
	}
}

// mostEntries is how many ports for the entry may be taken by others.
const mostEntries = 50

// choosePorts keeps ours away from everything the manifest names.
func choosePorts(s state, m *manifest.Manifest, block *ports.Block, inContainer bool) (ports.Assignments, error) {
	foreign := map[int]bool{}
	for _, p := range m.Processes {
		foreign[p.Port] = true
		if p.Port > 0 {
			if holder := ports.DescribeListener(p.Port); holder != "" {
				return nil, &ports.BusyError{Port: p.Port, For: "process " + p.Name, Holder: holder}
			}
		}
	}
	for _, f := range m.Functions {
		foreign[f.Spec.Port] = true
		if _, port, err := net.SplitHostPort(strings.TrimPrefix(f.DebugURL, "http://")); err == nil {
			number, _ := strconv.Atoi(port) // checked by the manifest
			foreign[number] = true
		}
	}
	all := wants(m.Cluster)
	if inContainer {
		all = containerPorts(m.Cluster.EntrypointPort)
	}
	return block.Choose(s.path("ports.json"), all, func(port int) bool { return m.Ports.Contains(port) || foreign[port] })
}

// run is one stack that runs.
type run struct {
	o       Options
	url     string
	plan    plan
	host    *process.Host
	fleet   *replicas.Fleet
	runs    *jobs.Runs
	ranged  *ports.Range
	queues  []*keeper
	edges   []*keeper
	scalers []*keeper
	helpers []*keeper

	refusals *refusals
	life     context.Context // of the stack
	ready    chan struct{}   // closed when a call would succeed
	notes    []string        // what who joins wants to know
	guests   *guests         // nil: nobody can join

	mu     sync.Mutex // guards helpers while the stack runs, and what follows
	ending bool
}

func newRun(o Options, s state, book ports.Assignments, host *process.Host, programs map[string]string) *run {
	m := o.Manifest
	caller := map[string]string{}
	for _, line := range o.Environ {
		if name, value, ok := strings.Cut(line, "="); ok {
			caller[name] = value
		}
	}
	cluster := m.Cluster
	if on, err := strconv.ParseBool(caller[tlsVariable]); err == nil {
		cluster.TLS = on
	}
	r := &run{
		o: o, host: host, url: entryURL(m.Cluster.EntrypointPort, caller[certificateVariable]),
		plan:   plan{cluster: cluster, book: book, state: s, programs: programs, caller: caller, dockerDir: o.DockerDir, guests: o.Guests},
		ranged: ports.NewRange(m.Ports.From, m.Ports.To), ready: make(chan struct{}),
	}
	functions := m.Functions
	if o.DockerDir == "" {
		functions = make([]manifest.Function, len(m.Functions))
		for i, f := range m.Functions {
			functions[i] = f.WithHost()
		}
	}
	r.fleet = replicas.New(replicas.Options{
		Namespace: m.Name, Host: host, Ports: r.ranged, Environ: o.Environ, URL: r.url, NoRestart: o.NoRestart, Hurry: o.Hurry, Log: o.Log,
		Habits: replicas.ReadHabits(s.path(habitsFile), o.Log), Paused: s.paused,
	}, functions)
	r.runs = jobs.New(jobs.Options{
		Namespace: m.Name, Host: host, Ends: s.path("runs"), Environ: o.Environ, URL: r.url, Changes: o.Guests, Hurry: o.Hurry, Log: o.Log,
	}, m.Jobs)
	return r
}

// run starts everything, waits for ctx, and ends everything: edges first, so that no call comes in any more; then those who
// would scale; then the functions; the queue last, for edges and scalers close their sessions there.
func (r *run) run(ctx context.Context, cancel context.CancelCauseFunc, serve func(context.Context) error) error {
	// The API outlives what was asked: it ends after the scalers, which are its clients.
	serving, endServing := context.WithCancel(context.WithoutCancel(ctx))
	defer endServing()
	var work sync.WaitGroup
	work.Go(func() {
		if err := serve(serving); err != nil {
			cancel(err)
		}
	})
	if r.o.DockerDir == "" {
		if also, err := listenLoopback(r.plan.public(0)); err != nil {
			r.o.Log.Warn("localhost leads here by IPv4 only", "err", err)
		} else if also != nil {
			work.Go(func() { also.run(ctx, r.o.Log) })
		}
		r.passFormer(ctx, &work)
	}
	c := r.plan.cluster
	r.refusals = newRefusals(map[string]int{"queue": c.Nodes, "scaler": c.Scalers, "edge": c.Edges}, r.plan.state.path("logs"), cancel)
	if err := r.startAll(); err != nil {
		cancel(err)
	}
	work.Go(func() {
		r.awaitReady(ctx)
		r.wakeDependents(ctx, alwaysOn(r.o.Manifest.Functions), r.o.Environ)
	})
	if r.guests != nil {
		work.Go(func() { r.guests.wait(ctx) })
	}
	<-ctx.Done()
	r.o.Log.Info("stopping")
	endAll(r.edges)
	endAll(r.scalers)
	endServing()
	r.mu.Lock()
	r.ending = true
	r.mu.Unlock()
	work.Go(func() { endAll(r.helpers) })
	work.Go(r.runs.Stop)
	r.fleet.Stop()
	work.Wait()
	endAll(r.queues)
	if cause := context.Cause(ctx); !errors.Is(cause, context.Canceled) {
		return cause
	}
	return nil
}

// begin starts one of SlimFaas' own programs and keeps it running.
func (r *run) begin(spec process.Spec, grace time.Duration) *keeper {
	spec.Grace = grace
	k := r.newKeeper(spec.Name, manifest.RestartAlways, func() process.Spec { return spec })
	if r.o.DockerDir == "" {
		k.refused = r.refusals.add
	}
	k.life.Go(k.run)
	return k
}

func (r *run) newKeeper(name string, policy manifest.Restart, spec func() process.Spec) *keeper {
	if r.o.NoRestart {
		policy = manifest.RestartNever
	}
	return &keeper{
		name: name, spec: spec, policy: policy, restart: notify.New(),
		host: r.host, tell: r.fleet.SetComponent, hurry: r.o.Hurry, log: r.o.Log, stop: make(chan struct{}),
	}
}

func (r *run) startAll() error {
	c := r.plan.cluster
	for i := range c.Nodes {
		r.queues = append(r.queues, r.begin(r.plan.queue(i), queueGrace))
	}
	for i := range c.Scalers {
		r.scalers = append(r.scalers, r.begin(r.plan.scaler(i), scalerGrace))
	}
	for i := range c.Edges {
		r.edges = append(r.edges, r.begin(r.plan.edge(i), r.plan.edgeGrace()))
	}
	r.fleet.Start()
	for _, p := range r.o.Manifest.Processes {
		port := p.Port
		if p.AutoPort {
			var err error
			if port, err = r.ranged.Allocate(); err != nil {
				return fmt.Errorf("choosing a port for process %s: %w", p.Name, err)
			}
		}
		r.mu.Lock()
		r.helpers = append(r.helpers, r.startProcess(p, port))
		r.mu.Unlock()
	}
	return nil
}
