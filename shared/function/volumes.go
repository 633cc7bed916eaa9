package function

// VolumeProtection returns why SlimFaas never scales down a StatefulSet that has whenScaled: Delete and these
// annotations. It returns "" if the annotations allow scaling down.
func VolumeProtection(annotations map[string]string) string {
	set := annotationSet{annotations, &diagnostics{}}
	if set.boolean(AnnotationAllowVolumeDeletion, false) {
		return ""
	}
	return "SlimFaas never scales this StatefulSet down, because Kubernetes would delete its volumes " +
		"(persistentVolumeClaimRetentionPolicy.whenScaled: Delete); set whenScaled to Retain, or add " +
		AnnotationAllowVolumeDeletion + `: "true" if the data may be lost`
}
