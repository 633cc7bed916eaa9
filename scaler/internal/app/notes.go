package app

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// statusNotes returns the leader's notes for `slimfaas doctor`, as far as they fit into maxNoteBytes.
func (a *App) statusNotes(ctx context.Context) (notes []*wire.StatusNote) {
	size := 0
	add := func(note *wire.StatusNote) {
		size += proto.Size(note)
		if size <= maxNoteBytes {
			notes = append(notes, note)
		}
	}
	addUnknown := func(function, job string, dependencies []string) {
		for _, name := range dependencies {
			if len(a.dependencyWarnings(name)) > 0 {
				add(&wire.StatusNote{Kind: wire.NoteKind_NOTE_KIND_UNKNOWN_DEPENDENCY, Function: function, Job: job, Detail: name})
			}
		}
	}
	startErrors := a.jobs.StartErrors()
	for _, name := range slices.Sorted(maps.Keys(startErrors)) {
		add(&wire.StatusNote{Kind: wire.NoteKind_NOTE_KIND_RUN_NOT_CREATED, Job: name, Detail: startErrors[name]})
	}
	waits := a.controller.GroupWaits(ctx)
	for _, name := range slices.Sorted(maps.Keys(waits)) {
		add(&wire.StatusNote{Kind: wire.NoteKind_NOTE_KIND_GROUP_WAIT, Function: name, Detail: waits[name]})
	}
	functions := a.workloads.Snapshot().Functions
	for _, name := range slices.Sorted(maps.Keys(functions)) {
		// Once woken, it is reported as not ready.
		if f := functions[name]; f.HeldByDeployment != "" && f.DesiredReplicas == 0 {
			add(&wire.StatusNote{
				Kind:     wire.NoteKind_NOTE_KIND_CANNOT_WAKE,
				Function: name,
				Detail:   f.HeldByDeployment,
			})
		}
		if !functions[name].KeptStoppedSince().IsZero() {
			add(&wire.StatusNote{Kind: wire.NoteKind_NOTE_KIND_STOPPED_BY_USER, Function: name})
		}
		if container := functions[name].RegularlyKilled; container != "" {
			add(&wire.StatusNote{Kind: wire.NoteKind_NOTE_KIND_KILLED_AT_STOPS, Function: name, Detail: container})
		}
		if cause, ok := servesOldRelease(functions[name].Replicas); ok {
			add(&wire.StatusNote{Kind: wire.NoteKind_NOTE_KIND_OLD_RELEASE, Function: name, Detail: cause})
		}
		if functions[name].WasRestored {
			add(&wire.StatusNote{Kind: wire.NoteKind_NOTE_KIND_RESTORED_AFTER_PRUNE, Function: name})
		}
		if functions[name].CompetesWithKEDA {
			add(&wire.StatusNote{Kind: wire.NoteKind_NOTE_KIND_KEDA_CONFLICT, Function: name})
		}
		addUnknown(name, "", functions[name].Spec.DependsOn)
	}
	decisions := a.controller.FollowerDecisions()
	for _, namespace := range slices.Sorted(maps.Keys(decisions)) {
		if stopped := decisions[namespace].Stopped; stopped != "" {
			add(&wire.StatusNote{Kind: wire.NoteKind_NOTE_KIND_FOLLOWERS_STOPPED, Namespace: namespace, Detail: stopped})
		}
	}
	byJob := a.jobs.DependenciesByJob()
	for _, name := range slices.Sorted(maps.Keys(byJob)) {
		addUnknown("", name, byJob[name])
	}
	return notes
}

// servesOldRelease reports whether old clones are the only ready replicas, and why a new one is not, if that is known.
func servesOldRelease(replicas []orchestrator.Replica) (cause string, ok bool) {
	for i := range replicas {
		switch r := &replicas[i]; {
		case r.IsOldClone:
			ok = ok || r.Phase == orchestrator.Ready
		case r.Phase == orchestrator.Ready:
			return "", false
		default:
			cause = cmp.Or(cause, r.Detail)
		}
	}
	return cause, ok
}
