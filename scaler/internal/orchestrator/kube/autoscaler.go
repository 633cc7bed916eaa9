package kube

import (
	"fmt"
	"strings"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
)

// annotationAutoscaler says who sets a workload's replica count. Without it, that follows from the workload's
// HorizontalPodAutoscaler, which is not enough for KEDA: it deletes its HPA while a ScaledObject is paused.
const annotationAutoscaler = "SlimFaas/Autoscaler"

// The values of annotationAutoscaler.
const (
	autoscalerSlimFaas = "slimfaas" // SlimFaas scales to and from 0, even if the autoscaler does so too
	autoscalerExternal = "external" // SlimFaas never sets the count
)

// kedaConflictWarning is for autoscalerSlimFaas beside KEDA, whose operator moves the count between 0 and 1 itself.
const kedaConflictWarning = "both KEDA and SlimFaas scale it, so each can stop pods that the other needs; set " +
	annotationAutoscaler + ` to "external", and let KEDA wake it, as in docs/guides/autoscaling.md#keda`

func (o *workloadObject) autoscalerSetting() string {
	return strings.ToLower(o.annotations[annotationAutoscaler])
}

// applyAutoscaler records in w who scales it, given its annotationAutoscaler and its HPA, which may be nil.
func applyAutoscaler(w *orchestrator.Workload, setting string, hpa *hpaInfo) {
	if hpa != nil {
		w.ExternalAutoscaler = "HorizontalPodAutoscaler " + hpa.name
		w.AutoscalerMinReplicas = hpa.minReplicas
	}
	hasKEDA := hpa != nil && hpa.isManagedByKEDA
	switch {
	case setting == autoscalerSlimFaas:
		w.CompetesWithKEDA = hasKEDA
	case hasKEDA:
		w.ManagedBy = "managed by KEDA (" + w.ExternalAutoscaler + ")"
	case hpa != nil && hpa.minReplicas == 0:
		// Such an autoscaler stays active at 0, and would stop a function that a call has woken.
		w.ManagedBy = "managed by " + w.ExternalAutoscaler + ", which scales to 0 itself (minReplicas: 0)"
	case setting == autoscalerExternal:
		w.ManagedBy = "managed by another controller, because " + annotationAutoscaler + " is " + autoscalerExternal
	}
	w.ExternallyManaged = w.ManagedBy != ""

	if w.CompetesWithKEDA {
		w.DriverWarnings = append(w.DriverWarnings, kedaConflictWarning)
	}
	if setting != "" && setting != autoscalerSlimFaas && setting != autoscalerExternal {
		w.DriverWarnings = append(w.DriverWarnings, fmt.Sprintf("%s is ignored: it must be %q or %q, but is %q",
			annotationAutoscaler, autoscalerExternal, autoscalerSlimFaas, setting))
	}
}
