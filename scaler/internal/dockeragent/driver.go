package dockeragent

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/scaler/agent/agentstate"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/readiness"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/runs"
	"github.com/slimfaas/slimfaas/shared/job"
)

// Options configures a Driver. Only Log is required.
type Options struct {
	// Host is the engine's address, as in DOCKER_HOST. It defaults to that variable, and then to the standard socket.
	Host string
	// Namespace selects containers by their SlimFaas/Namespace label. It defaults to "default".
	Namespace string
	// Networks are those that the edges are on, in order of preference. The default is the networks of the agent's
	// own container, or all networks outside a container.
	Networks []string
	// StateDir holds the socket and the state files. If it is empty, no state is saved.
	StateDir string
	// Jobs are the configured jobs, in addition to those defined by containers.
	Jobs job.Configurations
	// JobProblems says what is ignored of the setting that Jobs come from.
	JobProblems []string
	Log         *slog.Logger
}

// Driver runs the functions of one engine. It implements agentapi.Backend.
//
// It passes events and requests to its parts, which the package comment lists, and starts the goroutines.
type Driver struct {
	opts            Options
	engine          *engine.Client
	publishedState  *agentstate.Functions // what scalers watch; written only under mu
	runs            *runs.Manager
	readiness       *readiness.Monitor
	initialSyncDone chan struct{} // closed after the first full sync
	wg              sync.WaitGroup

	// These have their own locks, or need none.
	own          *ownContainer
	inspector    *inspector
	refreshLocks *refreshLocks
	execs        *execTracker
	actuator     *actuator
	cleaner      *cleaner
	restorer     *restorer

	// Only the goroutine of Run uses these, and Serve after Run has returned.
	stateFile   *stateFile
	stopHistory stopHistory

	mu                sync.Mutex // guards the fields below; only saving names and owners blocks while it is held
	rootCtx           context.Context
	hasSynced         bool // the first full sync is complete
	engineUnreachable bool // the engine is unreachable, so no actions are started
	shuttingDown      bool

	inventory    *inventory
	naming       *naming
	addressBook  *addressBook
	deployments  *deployments
	dependencies *dependencies
	publisher    *publisher
	prunes       *prunes
}

// New returns a Driver. It does not contact the engine until Run or Serve is called.
func New(o Options) (*Driver, error) {
	o.Namespace = cmp.Or(o.Namespace, label.DefaultNamespace)
	engineClient, err := engine.New(o.Host)
	if err != nil {
		return nil, err
	}
	// Scalers remember the revision (version number) of each function across a restart of the agent. Counting
	// from the current time ensures that no revision is reused.
	lastRevision := uint64(time.Now().UnixMicro()) // positive until the year 294247
	own := newOwnContainer(engineClient, o.Log, o.Networks)
	d := &Driver{
		opts:              o,
		engine:            engineClient,
		publishedState:    agentstate.NewFunctions(o.Log, lastRevision),
		initialSyncDone:   make(chan struct{}),
		own:               own,
		inspector:         newInspector(o, engineClient, own),
		refreshLocks:      newRefreshLocks(),
		execs:             newExecTracker(engineClient),
		actuator:          newActuator(engineClient, o.Log),
		restorer:          &restorer{engine: engineClient, log: o.Log, namespace: o.Namespace},
		prunes:            newPrunes(),
		stateFile:         newStateFile(o),
		stopHistory:       stopHistory{},
		engineUnreachable: true,
		inventory:         newInventory(o.Namespace),
	}
	if d.naming, err = loadNaming(o); err != nil {
		return nil, err
	}
	if d.addressBook, err = loadAddressBook(o, d.inventory, d.naming); err != nil {
		return nil, err
	}
	d.deployments = newDeployments(d.inventory)
	d.dependencies = &dependencies{
		namespace:       o.Namespace,
		own:             d.own,
		inventory:       d.inventory,
		naming:          d.naming,
		deployments:     d.deployments,
		jobDependencies: map[compose.Key]*derivedDependencies{},
	}
	d.publisher = &publisher{
		mu:             &d.mu,
		log:            o.Log,
		publishedState: d.publishedState,
		own:            d.own,
		execs:          d.execs,
		inventory:      d.inventory,
		naming:         d.naming,
		dependencies:   d.dependencies,
		absences:       map[string]*absence{},
	}
	d.readiness = readiness.NewMonitor(engineClient, o.Log, &d.mu, &d.wg)
	d.runs = runs.NewManager(runs.Options{
		Engine:    engineClient,
		Agent:     d,
		Log:       o.Log,
		StateDir:  o.StateDir,
		Namespace: o.Namespace,
		Jobs:      o.Jobs,

		JobProblems: o.JobProblems,
	})
	d.cleaner = &cleaner{
		engine:    engineClient,
		log:       o.Log,
		namespace: o.Namespace,
		own:       d.own,
		runs:      d.runs,
	}
	return d, nil
}

// loadState restores the stop causes, by container ID, and the rest of savedState from the state file. The caller holds
// d.mu.
func (d *Driver) loadState() {
	saved := d.stateFile.load()
	d.deployments.restore(saved.Memory)
	d.inventory.restore(&saved)
}

// saveState writes the state file if its content has changed. It omits containers that the user appears to
// have stopped after userStopCutoff, because those stops may turn out to be part of a shutdown of Docker
// itself.
func (d *Driver) saveState(userStopCutoff time.Time) {
	d.mu.Lock()
	d.naming.flush()
	if d.hasSynced && !d.prunes.mayRestore() {
		d.deployments.Prune(time.Now())
		d.inventory.pruneRenames()
	}
	current := &savedState{
		ServerStartTimes: map[string]time.Time{},
		Memory:           d.deployments.Memory(),
		FormerNames:      d.inventory.renames.formerNames(),
	}
	for _, w := range d.inventory.workloads {
		current.addStopCauses(w, userStopCutoff)
	}
	d.mu.Unlock()
	d.stateFile.save(current)
}
