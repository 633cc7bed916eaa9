package compose

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/composetest"
)

const year = 365 * 24 * time.Hour

func TestWhatHoldsNewContainerAfterEachCommand(t *testing.T) {
	t.Parallel()
	const (
		wakes     = ""
		notRun    = "migrate has not run; run in the project migration: docker compose up -d web"
		failed    = "migrate has failed; correct that, and run in the project migration: docker compose up -d web"
		needsCopy = "inline configs and secrets; run in the project config: docker compose up -d web"
		needsHook = "its pre_start hook; run in the project hook: docker compose up -d web"
	)
	for pattern, steps := range map[string][]struct{ name, want string }{
		"[25].*/migration": {
			{"failed up", failed},
			{"run of another command", failed},
			{"run after failure", wakes},
			{"no-start", notRun},
			{"failed run", notRun},
			{"run", wakes},
			{"run before no-start", wakes},
			{"next no-start", notRun},
			{"prune", wakes},
			{"retries", failed},
			{"prune after failure", failed},
			{"last no-start", notRun},
			{"updater", wakes},
			{"job template", wakes},
		},
		"*/dependents": {
			{"updater", wakes},
			{"no-start", "migrate has not run"},
		},
		"*/config": {
			{"no-start", needsCopy},
			{"copy", wakes},
			{"updater", needsCopy},
			{"next no-start", needsCopy},
			{"plain no-start", wakes},
		},
		"*/hook": {
			{"no-start", needsHook},
			{"copy", needsHook},
			{"next no-start", "only Compose can"},
			{"failed up", "docker compose up -d web"},
			{"plain no-start", wakes},
		},
		"*/orphan": {{"no-start", wakes}, {"docker run", wakes}},
	} {
		for _, restartsAgent := range []bool{false, true} {
			forEachRecording(t, pattern, func(t *testing.T, r *replay) {
				for _, step := range steps {
					r.finish(step.name)
					if restartsAgent {
						r.restartAgent()
					}
					if !r.newest("web").HasNeverRun {
						t.Fatalf("after %q, web has run, want a new container", step.name)
					}
					if got := r.holdAfter(GracePeriod); (got.Reason == "") != (step.want == wakes) {
						t.Errorf("after %q and the short wait, hold = %+v, want %q", step.name, got, step.want)
					}
					if got := r.holdAfter(year).Reason; !strings.Contains(got, step.want) {
						t.Errorf("a year after %q, hold = %q, want %q", step.name, got, step.want)
					}
				}
			})
		}
	}
}

func TestDeploymentMayBeInterruptedAfterAnyEvent(t *testing.T) {
	t.Parallel()
	for pattern, isLastPreparation := range map[string]func(*replay, Event) bool{
		"[25].*/migration": func(r *replay, _ Event) bool {
			migrate := r.newest("migrate")
			return migrate.Phase == Completed && migrate.isReplacement
		},
		"*/config": func(_ *replay, e Event) bool { return e.Action == "extract-to-dir" },
		"*/hook":   func(*replay, Event) bool { return false }, // another hook may follow
	} {
		forEachRecording(t, pattern, func(t *testing.T, r *replay) {
			r.finish("first up")
			old := r.newest("web").id
			isPrepared, heldCount := false, 0
			for e := range r.play("second up") {
				if got := r.Decide(r.now, old).Hold; got.Reason != "" {
					t.Errorf("after %s, the container that has run has the hold %+v, want none", e.Action, got)
				}
				isPrepared = isPrepared || isLastPreparation(r, e)
				if !r.newest("web").HasNeverRun {
					continue
				}
				heldCount++
				if got := r.holdAfter(year); got.IsIndefinite == isPrepared {
					t.Errorf("after %s, hold = %+v, want it to be indefinite: %v", e.Action, got, !isPrepared)
				}
			}
			if heldCount == 0 {
				t.Error("web was never new, want a replacement")
			}
		})
	}
}

func TestHookHoldsItsServiceAtFirstSight(t *testing.T) {
	t.Parallel()
	forEachRecording(t, "*/hook", func(t *testing.T, r *replay) {
		for e := range r.play("first up") {
			if e.Action == "start" {
				if got := r.Decide(r.now, e.ID).Need.Reason; !strings.Contains(got, "pre_start") {
					t.Errorf("need of the hook = %q, want it to keep dependencies awake", got)
				}
				break
			}
		}
		if got, want := r.holdAfter(year).Reason, "hook of web has not finished"; !strings.Contains(got, want) {
			t.Errorf("hold = %q, want %q", got, want)
		}
	})
	forEachRecording(t, "*/hook", func(t *testing.T, r *replay) {
		r.finish("failed up")
		clear(r.startSteps)
		r.restartAgent()
		if got, want := r.holdAfter(year).Reason, "hook of web has failed"; !strings.Contains(got, want) {
			t.Errorf("hold = %q, want %q", got, want)
		}
	})
}

// By its source, Compose 5.5.0 creates the hook of 5.5.1 with AutoRemove instead of the label.
func TestUnlabelledHookDiffersFromDockerRun(t *testing.T) {
	t.Parallel()
	composetest.ForEach(t, "testdata/5.5.1/hook", func(t *testing.T, lines []composetest.Line) {
		isHook := func(l composetest.Line) bool { return l.Event.Actor.Attributes[LabelHook] != "" }
		for name, c := range map[string]struct {
			edit func(*Inspection)
			want Kind
		}{
			"the hook":                 {func(*Inspection) {}, Hook},
			"docker run -d --rm":       {func(in *Inspection) { in.HostConfig.VolumesFrom = nil }, Foreign},
			"with --volumes-from NAME": {func(in *Inspection) { in.HostConfig.VolumesFrom[0] = "hook-web-1" }, Foreign},
			"in the foreground":        {func(in *Inspection) { in.Config.AttachStdout = true }, Foreign},
		} {
			in := composetest.Convert[Inspection](t, lines[slices.IndexFunc(lines, isHook)].Inspection)
			delete(in.Config.Labels, LabelHook)
			in.HostConfig.AutoRemove = true
			c.edit(&in)
			if got := Read(&in).Kind; got != c.want {
				t.Errorf("%s: Kind = %v, want %v", name, got, c.want)
			}
		}
	})
}

func TestHookDoesNotHoldUpdatersCopy(t *testing.T) {
	t.Parallel()
	forEachRecording(t, "*/hook", func(t *testing.T, r *replay) {
		r.lines = slices.DeleteFunc(r.lines, func(l composetest.Line) bool { return l.Event.Action == "extract-to-dir" })
		r.finish("updater")
		if got := r.holdAfter(GracePeriod); got.Reason != "" {
			t.Errorf("hold of the copy = %+v, want none", got)
		}
		r.finish("next no-start")
		if got := r.holdAfter(year); !got.IsIndefinite {
			t.Errorf("hold of Compose's next container = %+v, want an indefinite one", got)
		}
	})
}

func TestRecordOutlastsStartThatWasNotWatched(t *testing.T) {
	t.Parallel()
	forEachRecording(t, "*/config", func(t *testing.T, r *replay) {
		r.finish("next no-start")
		for e := range r.play("plain up") {
			if e.Action == "create" {
				r.RecordDisconnect()
			}
		}
		r.finish("plain no-start")
		if got := r.holdAfter(year); !got.IsIndefinite {
			t.Errorf("hold = %+v, want an indefinite one", got)
		}
	})
}

func TestOnlyAWatchedDeploymentIsFreeOfInlineFiles(t *testing.T) {
	t.Parallel()
	forEachRecording(t, "*/config", func(t *testing.T, r *replay) {
		check := func() error { return r.CheckNoInlineFiles(r.newest("web").Key, r.newest("web").createdAt) }
		r.finish("copy")
		if check() == nil {
			t.Error("no error after a copy")
		}
		r.finish("plain up")
		r.restartAgent()
		if err := check(); err != nil {
			t.Errorf("after a deployment without a copy, and a restart: %v", err)
		}
		clear(r.creationSeenAt)
		if check() == nil {
			t.Error("no error for a container whose creation was not seen")
		}
	})
}

func TestCopyCountsAfterReconnect(t *testing.T) {
	t.Parallel()
	forEachRecording(t, "*/config", func(t *testing.T, r *replay) {
		r.finish("no-start")
		r.RecordDisconnect()
		r.Observe(r.now, r.newest("web").Container)
		r.finish("copy")
		if got := r.holdAfter(GracePeriod); got.Reason != "" {
			t.Errorf("hold = %+v, want none", got)
		}
	})
}

func TestOnlyItsOwnCommandSettlesPrunedFailure(t *testing.T) {
	t.Parallel()
	forEachRecording(t, "[25].*/migration", func(t *testing.T, r *replay) {
		r.finish("failed up")
		r.Remove(r.now, r.newest("migrate").id)
		r.finish("run of another command")
		if got := r.holdAfter(year); !got.HasFailed {
			t.Errorf("after another command, hold = %+v, want a failure", got)
		}
		r.finish("run after failure")
		if got := r.holdAfter(GracePeriod); got.Reason != "" {
			t.Errorf("after its own command, hold = %+v, want none", got)
		}
	})
}

func TestUpdatersCopyOfOneShotNeedNotRun(t *testing.T) {
	t.Parallel()
	forEachRecording(t, "[25].*/migration", func(t *testing.T, r *replay) {
		r.finish("no-start")
		r.newest("migrate").isUpdatersCopy = true
		if got := r.holdAfter(GracePeriod); got.Reason != "" {
			t.Errorf("hold = %+v, want none", got)
		}
	})
}

func TestCopyRenewsShortWait(t *testing.T) {
	t.Parallel()
	forEachRecording(t, "*/config", func(t *testing.T, r *replay) {
		r.finish("no-start")
		want := r.lines[0].At.Add(GracePeriod)
		r.finish("copy")
		if got := r.holdAfter(0).Until; !got.Equal(want) {
			t.Errorf("web is held until %v, want %v", got, want)
		}
	})
}

func TestMigrationHasNotFailedBetweenItsAttempts(t *testing.T) {
	t.Parallel()
	forEachRecording(t, "[25].*/migration", func(t *testing.T, r *replay) {
		r.finish("prune")
		for e := range r.play("retries") {
			if e.Action == "die" {
				break
			}
		}
		if got, want := r.holdAfter(0).Reason, "waits for migrate to complete"; !strings.Contains(got, want) {
			t.Errorf("hold = %q, want %q", got, want)
		}
	})
}

func TestRulesKeepNothingAwake(t *testing.T) {
	t.Parallel()
	forEachRecording(t, "[25].*/migration", func(t *testing.T, r *replay) {
		r.finish("no-start")
		db := r.newest("db").Key
		if got := r.NeedFor(r.now, db); got.Reason != reasonMayStart {
			t.Errorf("during the short wait, NeedFor(db) = %+v, want %q", got, reasonMayStart)
		}
		if got := r.NeedFor(r.now.Add(GracePeriod), db); got.Reason != "" {
			t.Errorf("after the short wait, NeedFor(db) = %+v, want none", got)
		}
	})
}

func TestOnlyStopOfServiceBySomeoneElseIsStep(t *testing.T) {
	t.Parallel()
	for _, isOwnStop := range []bool{false, true} {
		forEachRecording(t, "[25].*/orphan", func(t *testing.T, r *replay) {
			r.finish("no-start")
			want := r.holdAfter(0).Until
			for e := range r.play("stopped run") { // a docker run, a reload signal, and the stop of a compose run
				if got := r.holdAfter(0); got.Until.After(want) {
					t.Errorf("after %s, hold = %+v, want it to end at %v", e.Action, got, want)
				}
			}
			worker := r.newest("worker").id
			if isOwnStop {
				r.RecordAgentStop(worker)
			}
			var killedAt time.Time
			for e := range r.play("remove orphans") {
				if e.ID == worker && e.Action == "kill" {
					killedAt = r.now.Add(30 * time.Second)
					break
				}
			}
			for r.lines[0].At.Before(killedAt.Add(-GracePeriod)) { // Compose may replace web meanwhile
				r.now = r.lines[0].At
				r.apply(r.lines[0])
				r.lines = r.lines[1:]
			}
			r.now = killedAt
			if got := r.holdAfter(GracePeriod - time.Second); (got.Reason == "") != isOwnStop {
				t.Errorf("at the end of the stop, hold = %+v, want one: %v", got, !isOwnStop)
			}
			if got := r.holdAfter(GracePeriod); got.Reason != "" {
				t.Errorf("after the stop timeout and the short wait, hold = %+v, want none", got)
			}
		})
	}
}

func TestCompose1HoldsOldContainerOnlyDuringReplacement(t *testing.T) {
	t.Parallel()
	forEachRecording(t, "1.*/migration", func(t *testing.T, r *replay) {
		for e := range r.play("stop") {
			if r.MayBeReplaced(r.now, r.newest("db").id) {
				t.Errorf("after %s of a new service, MayBeReplaced(db) = true, want false", e.Action)
			}
		}
		for e := range r.play("second up") {
			if e.Action == "die" { // of the migration
				break
			}
		}
		if got, want := r.holdAfter(0).Reason, "may be about to replace it"; !strings.Contains(got, want) {
			t.Errorf("hold = %q, want %q", got, want)
		}
	})
}

func TestOnlyUpdaterMakesCopies(t *testing.T) {
	t.Parallel()
	composetest.ForEach(t, "testdata/*/*", func(t *testing.T, lines []composetest.Line) {
		step, creatingSteps := "", map[string]string{} // by container ID
		for _, line := range slices.Backward(lines) {
			step = cmp.Or(line.Step, step)
			if line.Event.Action == "create" {
				creatingSteps[line.Event.Actor.ID] = step
			}
		}
		for _, line := range lines {
			in := composetest.Convert[Inspection](t, line.Inspection)
			if got, want := Read(&in).isUpdatersCopy, creatingSteps[in.ID] == "updater"; got != want {
				t.Fatalf("isUpdatersCopy of %s with the image %s = %v, want %v", in.Name, in.Config.Image, got, want)
			}
		}
	})
}

func TestChosenOrSharedHostnameMarksNoCopy(t *testing.T) {
	t.Parallel()
	const otherID = "71fe9259b6e3"
	for mode, hostname := range map[string]string{"bridge": "db", "host": otherID, "container:" + otherID: otherID} {
		in := Inspection{ID: "a297d60de6df"}
		in.Config.Hostname = hostname
		in.HostConfig.NetworkMode = mode
		if Read(&in).isUpdatersCopy {
			t.Errorf("isUpdatersCopy with the network mode %s and the hostname %s = true, want false", mode, hostname)
		}
	}
}

func TestOldestRecordsAreForgotten(t *testing.T) {
	t.Parallel()
	tracker := NewTracker(Memory{})
	for i := range maxRecords + 1 {
		tracker.rememberHook(Key{strconv.Itoa(i), "web"}, time.Unix(int64(i), 0))
	}
	tracker.Prune(time.Time{})
	records := tracker.Memory().StartSteps
	if len(records) != maxRecords {
		t.Errorf("%d records are left, want %d", len(records), maxRecords)
	}
	if oldest, ok := records[Key{"0", "web"}]; ok {
		t.Errorf("the oldest record is %+v, want it forgotten", oldest)
	}
}
