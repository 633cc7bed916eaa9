package app

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// claimDelay lets the last calls for a name's former owner reach the queue before a claim is settled.
	claimDelay = time.Second
	// agentQueryTimeout keeps a slow agent from delaying `slimfaas doctor` and `slimfaas explain`.
	agentQueryTimeout = 500 * time.Millisecond
)

// settleClaims decides whether new services get the short names of services that are gone, until ctx is done.
func (a *App) settleClaims(ctx context.Context, keeper orchestrator.NameKeeper) {
	changed := notify.NewSignal()
	a.workloads.NotifyOnChange(changed)
	defer a.workloads.StopNotify(changed)
	for ctx.Err() == nil {
		pending := a.workloads.PendingClaims()
		if len(pending) == 0 {
			select {
			case <-changed:
			case <-ctx.Done():
			}
			continue
		}
		if !notify.Sleep(ctx, claimDelay) {
			return
		}
		for _, f := range pending {
			// Stored calls may be under the qualified name too, where a rename would strand them.
			isUnused, err := a.areNamesUnused(ctx, f.ClaimedName, f.Name)
			if err == nil {
				err = keeper.SettleClaim(ctx, f.Name, isUnused)
			}
			if err != nil {
				a.Log.Warn("cannot decide the name of a new function; retrying", "fn", f.Name, "err", err)
			}
		}
	}
}

// areNamesUnused reports whether the queue confirms that it stores nothing under the names, not even a pause.
func (a *App) areNamesUnused(ctx context.Context, names ...string) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, explainTimeout)
	defer cancel()
	usage, err := a.queue.NameUsage(ctx, names...)
	if err != nil {
		return false, err
	}
	paused := a.workloads.Snapshot().PausedKeys()
	return !slices.ContainsFunc(names, func(name string) bool {
		return usage[name].GetInUse() || slices.Contains(paused, name)
	}), nil
}

// releaseName serves an operator's release of a short name, and returns the project that has it now. It sets
// response.Found if the name was released, and response.Problem if that was refused. An error means that the
// operator should try again.
func (a *App) releaseName(ctx context.Context, name, to string, response *wire.ExplainResponse) (string, error) {
	response.Scaler = a.Name
	keeper, ok := a.Orchestrator.(orchestrator.NameKeeper)
	if !ok || a.ReplicasAreLocal {
		return "", nil
	}
	problem, err := a.checkRelease(ctx, name)
	if problem != "" || err != nil {
		response.Problem = problem
		return "", err
	}
	project, err := keeper.ReleaseName(ctx, name, to)
	if errors.Is(err, orchestrator.ErrUnreachable) {
		return "", err
	}
	response.Found = err == nil
	if err != nil && !errors.Is(err, orchestrator.ErrNotFound) {
		response.Problem = err.Error()
	}
	return project, nil
}

// checkRelease returns why the queue's content forbids releasing a name, or "".
func (a *App) checkRelease(ctx context.Context, name string) (problem string, err error) {
	if jobName, isJob := strings.CutPrefix(name, job.FunctionKeyPrefix); isJob {
		if hasWork, err := a.jobs.HasStoredWork(ctx, jobName); !hasWork {
			return "", err
		}
		return "unfinished runs or schedules are stored under it. While its owner has a container, let the runs finish " +
			"and delete the schedules with DELETE /job-schedules/" + jobName + "/ID. Then remove the container", nil
	}
	usage, err := a.queue.NameUsage(ctx, name)
	owner := a.workloads.Snapshot().Functions[name]
	switch {
	case err != nil:
		return "", err
	case usage[name].GetHasCalls() && (owner == nil || owner.IsAbsent):
		var suggest wire.Suggester // commands do not translate the names of Compose services
		return fmt.Sprintf("unfinished calls or dead letters are stored under it. Start its project to process "+
			"them, or cancel the calls with %s. If there are dead letters, run %s",
			suggest.Command("calls rm", name, "--all"), suggest.Command("dead-letters purge", name, "--all")), nil
	}
	return "", nil
}

// vanishedFunctions returns the functions that were removed while asleep, as far as the orchestrator reports them.
func (a *App) vanishedFunctions(ctx context.Context) []orchestrator.VanishedFunction {
	keeper, ok := a.Orchestrator.(orchestrator.NameKeeper)
	if !ok {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, agentQueryTimeout)
	defer cancel()
	functions, _ := keeper.Vanished(ctx) // they only add to another response
	return functions
}

// explainMissingFunction returns why there is no function of that name, or "" if no reason is known.
func (a *App) explainMissingFunction(ctx context.Context, name string) string {
	if _, namespace, _ := strings.CutLast(name, "."); slices.Contains(a.workloads.NamespaceWarnings()[namespace],
		workload.WithheldReason) {
		return "the namespace " + namespace + " is new, and " + workload.WithheldReason
	}
	if diagnoser, ok := a.Orchestrator.(orchestrator.Diagnoser); ok {
		return diagnoser.ExplainMissingFunction(name)
	}
	for _, f := range a.vanishedFunctions(ctx) {
		if name == f.Name || name == f.Alias {
			return f.Note
		}
	}
	return ""
}

// reportVanished adds the vanished functions to status, as notes and as sentences. It only counts those beyond
// maxNoteBytes.
func reportVanished(status *wire.ProcessStatus, functions []orchestrator.VanishedFunction) {
	add := func(name, detail, sentence string) {
		status.VanishedFunctions = append(status.VanishedFunctions, sentence)
		status.Notes = append(status.Notes,
			&wire.StatusNote{Kind: wire.NoteKind_NOTE_KIND_FUNCTION_VANISHED, Function: name, Detail: detail})
	}
	size := 0
	for i, f := range functions {
		size += len(f.Note)
		if size > maxNoteBytes {
			count := strconv.Itoa(len(functions) - i)
			add("", count, count+" more functions were removed while they were asleep.")
			return
		}
		add(f.Name, f.Remedy, f.Note+".")
	}
}
