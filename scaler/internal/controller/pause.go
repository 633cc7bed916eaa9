package controller

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/scaler/internal/drain"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// supportCheckAttempts is how often the leader asks before it concludes that a silent scaler runs an earlier
// release.
const supportCheckAttempts = 4

// Pause describes the pause of a function in an explanation.
type Pause struct {
	// Stopped is true once no replica is left, not even a terminating one.
	Stopped bool `json:"Stopped"`
}

// CheckPause returns why a function cannot be paused, or "" if it can. It returns ErrNotLeading on a standby
// scaler.
func (c *Controller) CheckPause(ctx context.Context, function string) (refusal string, err error) {
	var scalers []string
	err = c.runInTerm(ctx, queueSnapshot{}, func(t *term) { refusal, scalers = t.pauseRefusal(function), t.scalerNames() })
	if err != nil || refusal != "" {
		return refusal, err
	}
	return c.findOlderPrograms(ctx, scalers)
}

func (t *term) pauseRefusal(name string) string {
	f, st := t.Workloads.View().Functions[name], t.states[name]
	if f == nil || st == nil || st.input == nil {
		return t.refuseWorkerName(name) // if empty, the caller reports an unknown function
	}
	if st.input.Broken || st.input.Fixed {
		return st.decision.Reason
	}
	return f.NoScaleDown
}

// scalerNames lists the running scalers. On Kubernetes they have no sessions in the queue, so their pods are used.
func (t *term) scalerNames() []string {
	if len(t.queueState.scalers) > 0 {
		return t.queueState.scalers
	}
	var names []string
	for name, alive := range t.Workloads.View().Components {
		if alive && strings.Contains(name, "scaler") {
			names = append(names, name)
		}
	}
	return names
}

// findOlderPrograms returns a refusal if a program would ignore a pause. Edges and queue nodes of earlier releases
// answer without SupportsPause, and their scalers do not answer at all.
func (c *Controller) findOlderPrograms(ctx context.Context, scalers []string) (refusal string, err error) {
	current := map[string]bool{c.Name: true}
	for range supportCheckAttempts {
		responses, err := c.Bus.RequestMany(ctx, wire.SubjectTableAsk, &wire.TableAsk{Scaler: c.Name}, tableAskWindow)
		if err != nil {
			return "", fmt.Errorf("asking which programs support pauses: %w", err)
		}
		for _, response := range responses {
			var digest wire.TableDigest
			switch {
			case proto.Unmarshal(response, &digest) != nil:
			case !digest.GetSupportsPause():
				return digest.GetSender() + " is of an earlier release and would ignore the pause; finish the upgrade first", nil
			case digest.GetLeader() != "":
				current[digest.GetLeader()] = true
			}
		}
		if len(current) >= len(scalers) {
			return "", nil
		}
	}
	silent := slices.DeleteFunc(slices.Sorted(slices.Values(scalers)), func(name string) bool { return current[name] })
	return strings.Join(silent,
		", ") + " does not answer, and may be a scaler of an earlier release that would wake it; " +
		"finish the upgrade first, or try again if that scaler is restarting", nil
}

// keepAwakeStage returns the stage of an operator's request to keep every function awake, and when the stage
// next changes.
//
// The stored request outlives an uninstall and must not affect the next installation. It therefore applies
// only if it was made while this process was running, or if the previous leader followed it. The latter is
// read from the function table, which is kept only in memory and is lost when all programs stop.
func (t *term) keepAwakeStage(now time.Time) (stage decide.KeepAwake, next time.Time) {
	request := t.queueState.keepAwake
	switch {
	case t.queueState.readAt.IsZero() && t.followsKeepAwake:
		return decide.WakeInOrder, time.Time{}
	case request == nil || !t.followsKeepAwake && request.since.Before(t.started):
		return decide.MaySleep, time.Time{}
	case now.Before(request.orderedUntil):
		return decide.WakeInOrder, request.orderedUntil
	}
	return decide.WakeNow, time.Time{}
}

// keepAwakeState returns the function's keep-awake status for its record.
func (st *functionState) keepAwakeState() wire.KeepAwake {
	switch {
	case st.input.KeepAwake == decide.MaySleep:
		return wire.KeepAwake_KEEP_AWAKE_UNSPECIFIED
	case st.input.Paused || st.decision.Kind == decide.Untouched:
		return wire.KeepAwake_KEEP_AWAKE_SKIPPED
	}
	return wire.KeepAwake_KEEP_AWAKE_KEPT
}

// allReplicas lists every replica of f, so that a paused function takes no new calls even before its drain begins.
func allReplicas(f *workload.Function) []drain.Victim {
	var all []drain.Victim
	for i := range f.Replicas {
		all = append(all, drain.Victim{Name: f.Replicas[i].Name, Instance: f.Replicas[i].Instance})
	}
	return all
}
