package decide

import "github.com/slimfaas/slimfaas/shared/function"

// undoEndedOverride returns an awake function without a scaling rule to its usual replica count after an operator's
// override. Nothing else would, until the function sleeps. The decision keeps the override's code, so that it is
// repeated until the surplus replicas have drained.
func (f *Function) undoEndedOverride(d *Decision) {
	usualCount := f.Spec.ActiveReplicas()
	if !f.FollowedOverride || f.DesiredReplicas == usualCount || f.ExternalAutoscaler != "" || f.StayAwakeReason != "" {
		return
	}
	d.Replicas = usualCount
	d.Kind = Autoscale
	d.Reason = "the replica count that an operator asked for has expired"
	d.Code = function.CodeOverride
}

// FollowsOverride reports whether d applies or undoes an operator's replica count above zero.
func (d *Decision) FollowsOverride() bool { return d.Code == function.CodeOverride }
