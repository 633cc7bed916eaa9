package function

import "cmp"

// AnnotationAdmission is how SlimFaas for .NET limits sync calls. It has no field in Specification, because it only
// sets the defaults of the sync limits and of Scale.Target.
const AnnotationAdmission = "SlimFaas/Admission"

// httpDemandQueueSeconds is the Target.QueueSeconds that stands for HttpDemand, which wants a slot for every waiting
// call at once.
const httpDemandQueueSeconds = 1

// admission is the part of SlimFaas/Admission that has an effect.
type admission struct {
	limitsSyncCalls  bool
	countsAsyncCalls bool // queued calls add replicas too
}

// readAdmission reads SlimFaas/Admission. No mistake in it stops the function.
func (a annotationSet) readAdmission() (result admission) {
	text, ok := a.text(AnnotationAdmission)
	if !ok {
		return result
	}
	a.diag.tolerateProblemsOf("it is ignored", func() {
		root, _ := parseJSONAnnotation(AnnotationAdmission, text, a.diag)
		syncCalls, _ := root.section("Sync")
		asyncCalls, _ := root.section("Async")
		shared, _ := root.section("Shared")
		mode := syncCalls.word("Mode", "Default", "Local", "Strict")
		result.limitsSyncCalls = mode != "Default"
		result.countsAsyncCalls = asyncCalls.boolean("UseMetrics", false) || mode == "Strict"
		if mode == "Strict" {
			a.diag.addAdvice("%s.Mode is Strict, but async calls and stream messages have slots of their own, so a replica "+
				"can get twice %s; if it gets both kinds, divide its capacity between that and %s",
				syncCalls.path, AnnotationNumberParallelRequestPerPod, AnnotationNumberParallelRequestPerPodSync)
		}
		syncCalls.warnIgnoredFields("DefaultSync.HttpTimeout of "+AnnotationConfiguration+" limits the wait",
			"MaxWaitSeconds")
		syncCalls.warnIgnoredFields("EDGE_PARKED_PER_FUNCTION limits the waiting calls", "MaxPendingPerGateway")
		refuseAdmissionByMetrics(shared)
		for _, s := range []section{syncCalls, asyncCalls, shared, root} {
			s.warnUnknownFields()
		}
	})
	return result
}

func refuseAdmissionByMetrics(shared section) {
	const expected = "no such field, because SlimFaas does not admit calls by metrics: set the capacity of a replica in " +
		AnnotationNumberParallelRequestPerPodSync + " and, for async calls, " + AnnotationNumberParallelRequestPerPod
	if query := shared.text("MaxConcurrencyQuery", ""); query != "" {
		shared.reportInvalid("MaxConcurrencyQuery", query, expected)
	}
	if rules, _ := shared.list("Rules"); len(rules) > 0 {
		shared.reportInvalid("Rules", rules, expected)
	}
	shared.knownFields["ScrapeMs"] = true // it applies only to those two
}

// applyAdmission sets those sync limits and targets of spec that the function's own annotations leave open.
// followsDemand is false for HttpDemand: Disabled.
func (a annotationSet) applyAdmission(spec *Specification, followsDemand bool) {
	declared := a.readAdmission()
	if declared == (admission{}) {
		return
	}
	if declared.limitsSyncCalls {
		if _, isSet := a.text(AnnotationNumberParallelRequestSync); !isSet {
			spec.NumberParallelRequestSync = spec.NumberParallelRequest
		}
		if _, isSet := a.text(AnnotationNumberParallelRequestPerPodSync); !isSet {
			spec.NumberParallelRequestPerPodSync = spec.NumberParallelRequestPerPod
		}
	}
	if !followsDemand || spec.Group != nil { // a member of an exclusive group has one replica
		return
	}
	if spec.Scale == nil {
		spec.Scale, _ = readScale("{}", a.diag)
	}
	target := &Target{Concurrency: float64(cmp.Or(spec.NumberParallelRequestPerPodSync, spec.NumberParallelRequestPerPod))}
	if declared.countsAsyncCalls {
		target.QueueSeconds = httpDemandQueueSeconds
	}
	spec.Scale.Target = cmp.Or(spec.Scale.Target, target)
}
