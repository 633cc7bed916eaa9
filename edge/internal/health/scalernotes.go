package health

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// The kinds of note that come from the leading scaler.
const (
	UnknownDependency Kind = "unknown-dependency"
	GroupWait         Kind = "group-wait"
	KEDAConflict      Kind = "keda-conflict"
	CannotWake        Kind = "cannot-wake"
	StoppedByUser     Kind = "stopped-manually"
	KilledAtStops     Kind = "killed-at-stops"
	OldRelease        Kind = "old-release"
	Restored          Kind = "restored-after-prune"
)

// describeScalerNotes puts the leading scaler's notes into words. It skips the kinds of later releases.
func describeScalerNotes(in *Installation) (notes []Issue) {
	for _, p := range in.Processes {
		for _, n := range p.Status.GetNotes() {
			note := Issue{Severity: Note, Function: n.GetFunction(), Job: n.GetJob()}
			name := cmp.Or(n.GetFunction(), "Job "+n.GetJob())
			switch n.GetKind() {
			case wire.NoteKind_NOTE_KIND_UNKNOWN_DEPENDENCY:
				note.Kind = UnknownDependency
				note.Text = fmt.Sprintf("%s depends on %s, which is not a known function.", name, n.GetDetail())
				note.Reason = "SlimFaas neither wakes such a dependency nor waits for it."
				note.Remedy = "If the name is misspelt, correct it in DependsOn. " +
					in.Suggest.Command("ls", "") + " lists the functions."
			case wire.NoteKind_NOTE_KIND_GROUP_WAIT:
				note.Kind = GroupWait
				note.Text = name + " is waiting for its turn in an exclusive group."
				note.Reason = "It waits for " + n.GetDetail() + "."
				note.Remedy = "If that work never ends, close its client, or lower SCALER_DRAIN_TIMEOUT."
			case wire.NoteKind_NOTE_KIND_KEDA_CONFLICT:
				note.Kind = KEDAConflict
				note.Text = "Both KEDA and SlimFaas scale " + name + "."
				note.Reason = "Each can stop pods that the other needs, which cuts their calls."
				note.Remedy = `Set SlimFaas/Autoscaler to "external", and let KEDA wake the function, ` +
					"as in docs/guides/autoscaling.md#keda."
			case wire.NoteKind_NOTE_KIND_CANNOT_WAKE:
				note.Kind = CannotWake
				note.Text = name + " cannot wake, because its deployment is unfinished."
				note.Reason = formatDetail("Cause: ", n.GetDetail())
				note.Remedy = "Finish the deployment with that command."
			case wire.NoteKind_NOTE_KIND_STOPPED_BY_USER:
				note.Kind = StoppedByUser
				note.Text = name + " was stopped manually."
				note.Reason = "No request, async call, schedule or dependent starts it."
				note.Remedy = "Start it with " + function.HowToStartStopped + "."
			case wire.NoteKind_NOTE_KIND_KILLED_AT_STOPS:
				note.Kind = KilledAtStops
				note.Text = fmt.Sprintf("The container %s of %s regularly has to be killed.", n.GetDetail(), name)
				note.Reason = "It did not exit within its grace period at its last stops. It may lose what it has not " +
					"saved, and a request that arrives meanwhile waits."
				note.Remedy = "Many programs ignore the stop signal as PID 1, so give its service `init: true`. " +
					"If it needs more time, raise its `stop_grace_period`."
			case wire.NoteKind_NOTE_KIND_FOLLOWERS_STOPPED:
				note = describeStoppedFollowers(n, in.Suggest)
			case wire.NoteKind_NOTE_KIND_OLD_RELEASE:
				note.Kind = OldRelease
				note.Text = name + " is served by clones of its previous release, because the new one is not ready."
				note.Reason = formatDetail("Cause: ", cmp.Or(n.GetDetail(), "it is still starting"))
				note.Remedy = "If that lasts, deploy a working release. The old clones do not return after a sleep. " +
					"To stop them, use `slimfaas sleep` or `docker compose down`, because `docker compose stop` can miss them."
			case wire.NoteKind_NOTE_KIND_RESTORED_AFTER_PRUNE:
				note.Kind = Restored
				note.Text = "The container of " + name + " was created again after a prune."
				note.Reason = "It has the same image and volumes, but its files outside of volumes are lost."
				note.Remedy = "If it needs those files, put them in a volume. This note expires after a day."
			case wire.NoteKind_NOTE_KIND_RUN_NOT_CREATED:
				if isReportedAsWaiting(in.Schedules, n.GetJob()) {
					continue
				}
				note.Kind = RunWaiting
				note.Text = fmt.Sprintf("A run of job %s cannot start.", n.GetJob())
				note.Reason = formatDetail("Cause: ", n.GetDetail())
				note.Remedy = "Remove the cause, and the run starts by itself."
			default:
				continue
			}
			notes = append(notes, note)
		}
	}
	return notes
}

// isReportedAsWaiting reports whether the queue says that a run of the job has waited too long. report may be nil.
func isReportedAsWaiting(report *wire.ScheduleReport, job string) bool {
	reported := slices.Concat(report.GetWaiting(), report.GetFailing())
	return slices.ContainsFunc(reported, func(f *wire.ScheduleFailure) bool {
		return f.GetJob() == job && f.GetCause() == wire.ScheduleCause_SCHEDULE_CAUSE_NOT_STARTED
	})
}
