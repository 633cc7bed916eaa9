package function_test

import (
	"maps"
	"testing"

	"github.com/slimfaas/slimfaas/shared/function"
)

func TestAdmission(t *testing.T) {
	t.Parallel()
	const local = `{"Sync":{"Mode":"Local"}}`
	type result struct {
		total, perReplica int // the sync limits
		target            function.Target
	}
	limited := result{6, 2, function.Target{Concurrency: 2}}
	for name, tt := range map[string]struct {
		admission                string
		others                   map[string]string
		want                     result
		wantProblem, wantWarning string
	}{
		"default mode": {admission: `{"Sync":{"Mode":"Default"},"Async":{"UseMetrics":false}}`},
		"local":        {admission: local, want: limited},
		"strict": {
			admission:   `{"Sync":{"Mode":"strict"}}`,
			want:        result{6, 2, function.Target{Concurrency: 2, QueueSeconds: 1}},
			wantWarning: "slots of their own",
		},
		"only async calls": {
			admission: `{"Async":{"UseMetrics":true}}`,
			want:      result{target: function.Target{Concurrency: 2, QueueSeconds: 1}},
		},
		"demand is disabled": {
			admission: local,
			others:    map[string]string{function.AnnotationScale: `{"HttpDemand":"Disabled"}`},
			want:      result{total: 6, perReplica: 2},
		},
		"demand without admission": {others: map[string]string{function.AnnotationScale: `{"HttpDemand":"Static"}`}},
		"invalid demand": {
			admission:   local,
			others:      map[string]string{function.AnnotationScale: `{"HttpDemand":"Often"}`},
			want:        limited,
			wantProblem: "Auto or Static or Disabled",
		},
		"own limits take precedence": {
			admission: local,
			others: map[string]string{
				function.AnnotationNumberParallelRequestSync:       "0",
				function.AnnotationNumberParallelRequestPerPodSync: "4",
			},
			want: result{0, 4, function.Target{Concurrency: 4}},
		},
		"own target takes precedence": {
			admission: local,
			others:    map[string]string{function.AnnotationScale: `{"Target":{"RequestsPerSecond":5}}`},
			want:      result{6, 2, function.Target{RequestsPerSecond: 5}},
		},
		"exclusive group": {
			admission: local,
			others:    map[string]string{function.AnnotationExclusiveGroup: "gpu0"},
			want:      result{total: 6, perReplica: 2},
		},
		"rules": {
			admission:   `{"Sync":{"Mode":"Local"},"Shared":{"Rules":[{"Query":"q","StopAt":2,"ResumeAt":1}],"ScrapeMs":{}}}`,
			want:        limited,
			wantProblem: `SlimFaas/Admission.Shared.Rules=`,
		},
		"capacity query": {
			admission:   `{"Sync":{"Mode":"Local"},"Shared":{"MaxConcurrencyQuery":"slots","Rules":[]}}`,
			want:        limited,
			wantProblem: "set the capacity of a replica in SlimFaas/NumberParallelRequestPerPodSync",
		},
		"waiting limit": {
			admission:   `{"Sync":{"Mode":"Local","MaxWaitSeconds":5}}`,
			want:        limited,
			wantWarning: "DefaultSync.HttpTimeout",
		},
		"invalid mode": {admission: `{"Sync":{"Mode":"Tight"}}`, wantProblem: "Default or Local or Strict"},
		"invalid JSON": {admission: `{"Sync":`, wantProblem: "expected JSON"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			annotations := map[string]string{
				function.AnnotationAdmission:                   tt.admission,
				function.AnnotationNumberParallelRequest:       "6",
				function.AnnotationNumberParallelRequestPerPod: "2",
			}
			maps.Copy(annotations, tt.others)
			spec := checkReview(t, annotations, tt.wantProblem, tt.wantWarning)
			got := result{total: spec.NumberParallelRequestSync, perReplica: spec.NumberParallelRequestPerPodSync}
			if spec.Scale != nil && spec.Scale.Target != nil {
				got.target = *spec.Scale.Target
			}
			if got != tt.want {
				t.Errorf("sync limits and target = %+v, want %+v", got, tt.want)
			}
		})
	}
}
