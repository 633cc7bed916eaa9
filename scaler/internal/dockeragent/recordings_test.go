package dockeragent

import (
	"reflect"
	"slices"
	"testing"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/composetest"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/job"
)

func TestComposeGetsEveryFieldThatItReads(t *testing.T) {
	t.Parallel()
	composetest.ForEach(t, "compose/testdata/*/*", func(t *testing.T, lines []composetest.Line) {
		for _, line := range lines {
			if line.Inspection == nil {
				continue
			}
			want := composetest.Convert[compose.Inspection](t, line.Inspection)
			want.IsJob = job.IsJob(want.Config.Labels)
			if got := engine.ToComposeInspection(line.Inspection); !reflect.DeepEqual(*got, want) {
				t.Fatalf("engine.ToComposeInspection() = %+v, want %+v", *got, want)
			}
		}
	})
}

func TestHookIsNoFunction(t *testing.T) {
	t.Parallel()
	composetest.ForEach(t, "compose/testdata/5.8.1/hook", func(t *testing.T, lines []composetest.Line) {
		isHook := func(l composetest.Line) bool { return l.Event.Actor.Attributes[compose.LabelHook] != "" }
		hook := lines[slices.IndexFunc(lines, isHook)].Inspection
		if !function.IsFunction(hook.Config.Labels) {
			t.Fatalf("the hook has the labels %v, want those of its service", hook.Config.Labels)
		}
		d := newInertDriver(t)
		observe(d, hook)
		if got := d.publishedState.Workloads(); len(got) > 0 {
			t.Errorf("functions = %+v, want none", got)
		}
	})
}
