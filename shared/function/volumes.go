package function

// ExplainScaleDownBlockedByVolumes is called with the annotations of a StatefulSet whose volumes Kubernetes
// deletes on a scale-down (whenScaled: Delete). It returns a message saying that SlimFaas will not scale the
// StatefulSet down, or "" if the annotations allow the deletion.
func ExplainScaleDownBlockedByVolumes(annotations map[string]string) string {
	set := annotationSet{annotations, &diagnostics{}}
	if set.boolean(AnnotationAllowVolumeDeletion, false) {
		return ""
	}
	return "SlimFaas never scales this StatefulSet down, because Kubernetes would delete its volumes " +
		"(persistentVolumeClaimRetentionPolicy.whenScaled: Delete); set whenScaled to Retain, or add " +
		AnnotationAllowVolumeDeletion + `: "true" if the data may be lost`
}
