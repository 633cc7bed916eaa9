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

// rollCalls is how often the leader asks before it concludes that a silent scaler is of an earlier release.
const rollCalls = 4

// Pause describes the pause of a function in an explanation.
type Pause struct {
	// Stopped is true once no replica is left, not even a terminating one.
	Stopped bool `json:"Stopped"`
}

// CheckPause returns why a function cannot be paused, or "" if it can. Only the leader answers.
func (l *Controller) CheckPause(ctx context.Context, function string) (refusal string, err error) {
	var scalers []string
	err = l.inTerm(ctx, reading{}, func(t *term) { refusal, scalers = t.pauseRefusal(function), t.scalerNames() })
	if err != nil || refusal != "" {
		return refusal, err
	}
	return l.findOlderPrograms(ctx, scalers)
}

func (t *term) pauseRefusal(name string) string {
	f, w := t.Workloads.View().Functions[name], t.work[name]
	if f == nil || w == nil || w.function == nil {
		return t.refuseWorkerName(name) // if empty, the caller is told that there is no such function
	}
	if w.function.Broken || w.function.Fixed {
		return w.decision.Reason
	}
	return f.NoScaleDown
}

// scalerNames lists the running scalers. On Kubernetes they have no sessions in the queue, so their pods are used.
func (t *term) scalerNames() []string {
	if len(t.facts.scalers) > 0 {
		return t.facts.scalers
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
func (l *Controller) findOlderPrograms(ctx context.Context, scalers []string) (refusal string, err error) {
	current := map[string]bool{l.Name: true}
	for range rollCalls {
		answers, err := l.Bus.RequestMany(ctx, wire.SubjectTableAsk, &wire.TableAsk{Scaler: l.Name}, askFor)
		if err != nil {
			return "", fmt.Errorf("asking which programs support pauses: %w", err)
		}
		for _, answer := range answers {
			var digest wire.TableDigest
			switch {
			case proto.Unmarshal(answer, &digest) != nil:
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
	return strings.Join(silent, ", ") + " does not answer, and may be a scaler of an earlier release that would wake it; " +
		"finish the upgrade first, or try again if that scaler is restarting", nil
}

// keepAwakeStage returns how far the operator's request to keep every function awake has come, and when that changes.
//
// The stored request outlives an uninstall, and must not bind the next installation. So it counts only if it was made
// while this process ran, or if the previous leader followed it. The function table that tells so is kept in memory
// only, and survives everything but a stop of all programs.
func (t *term) keepAwakeStage(now time.Time) (stage decide.KeepAwake, next time.Time) {
	request := t.facts.keepAwake
	switch {
	case t.facts.began.IsZero() && t.followsKeepAwake:
		return decide.WakeInOrder, time.Time{}
	case request == nil || !t.followsKeepAwake && request.since.Before(t.started):
		return decide.MaySleep, time.Time{}
	case now.Before(request.orderedUntil):
		return decide.WakeInOrder, request.orderedUntil
	}
	return decide.WakeNow, time.Time{}
}

// keepAwakeState returns what the function's record says about the request to keep every function awake.
func (w *work) keepAwakeState() wire.KeepAwake {
	switch {
	case w.function.KeepAwake == decide.MaySleep:
		return wire.KeepAwake_KEEP_AWAKE_UNSPECIFIED
	case w.function.Paused || w.decision.Kind == decide.Untouched:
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
