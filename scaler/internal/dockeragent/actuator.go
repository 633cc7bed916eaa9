package dockeragent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/containerd/errdefs"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
	"github.com/slimfaas/slimfaas/shared/function"
)

// actuator sends the planners' actions to the engine, a few at a time. It is safe for concurrent use.
type actuator struct {
	engine       *engine.Client
	log          *slog.Logger
	requestSlots chan struct{} // semaphore for mutating engine requests
}

func newActuator(e *engine.Client, log *slog.Logger) *actuator {
	return &actuator{
		engine:       e,
		log:          log,
		requestSlots: make(chan struct{}, engine.MaxConcurrentRequests),
	}
}

// run waits for a slot, executes an action and logs its result. It returns the ID of the affected container, and the
// reason if the action has failed. Both are empty if ctx is done.
func (ac *actuator) run(
	ctx context.Context, functionName string, a plan.Action, target *containerInfo, spec *engine.ContainerSpec,
) (id, failureText string) {
	select {
	case ac.requestSlots <- struct{}{}:
	case <-ctx.Done():
		return "", ""
	}
	startedAt := time.Now()
	id, err := ac.execute(ctx, a, target, spec)
	<-ac.requestSlots
	if ctx.Err() != nil {
		return "", ""
	}
	log := ac.log.With("fn", functionName, "container", engine.ShortID(cmp.Or(id, a.ID)), "took", time.Since(startedAt))
	if err != nil {
		log.Warn("container action failed", "action", a.Kind.String(), "err", err)
		return id, fmt.Sprintf("Docker could not %v it: %v", a.Kind, err)
	}
	log.Info("container action completed", "action", a.Kind.String())
	return id, ""
}

// execute sends one action to the engine, and returns the ID of the affected container.
func (ac *actuator) execute(
	ctx context.Context, a plan.Action, target *containerInfo, spec *engine.ContainerSpec,
) (id string, err error) {
	if a.Kind == plan.CreateClone {
		id, err = ac.engine.CreateContainer(ctx, spec)
		if errdefs.IsNotFound(err) { // its image or a network
			err = fmt.Errorf("%w; %s", err, target.recreateAdvice())
		}
		return id, err
	}
	// As a last safeguard, touch only containers of functions, and remove only clones.
	if target == nil || !function.IsFunction(target.labels) || (a.Kind == plan.Remove && !target.state.IsClone) {
		return a.ID, errors.New("the container is not managed by SlimFaas")
	}
	switch a.Kind {
	case plan.Start:
		return a.ID, target.explainStartError(ac.engine.StartContainer(ctx, a.ID))
	case plan.Stop:
		if target.state.Status == plan.Paused { // a frozen process cannot handle its stop signal
			if err := ac.engine.UnpauseContainer(ctx, a.ID); err != nil {
				return a.ID, err
			}
		}
		return a.ID, ac.engine.StopContainer(ctx, a.ID, target.inspected.Config)
	case plan.Pause:
		return a.ID, ac.engine.PauseContainer(ctx, a.ID)
	case plan.Unpause:
		return a.ID, ac.engine.UnpauseContainer(ctx, a.ID)
	case plan.Remove:
		return a.ID, ac.engine.RemoveContainer(ctx, a.ID)
	case plan.CreateClone:
	}
	return a.ID, errors.New("no such action")
}
