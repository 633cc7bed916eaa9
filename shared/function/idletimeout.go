package function

// AnnotationIdleTimeout is a short name for AnnotationTimeoutSecondBeforeSetReplicasMin, which takes precedence.
const AnnotationIdleTimeout = "SlimFaas/IdleTimeout"

// idleTimeoutKey returns the name under which a change of the idle timeout takes effect.
func (a annotationSet) idleTimeoutKey() string {
	if _, isSet := a.text(AnnotationTimeoutSecondBeforeSetReplicasMin); isSet {
		return AnnotationTimeoutSecondBeforeSetReplicasMin
	}
	return AnnotationIdleTimeout
}

// readIdleTimeout returns the idle timeout in seconds. An invalid value under the short name does not stop the
// function, because deployed functions may have one.
func (a annotationSet) readIdleTimeout(defaultSeconds int) int {
	valid := atLeast(0, "seconds")
	seconds := a.whole(AnnotationTimeoutSecondBeforeSetReplicasMin, defaultSeconds, valid)
	text, isSet := a.text(AnnotationIdleTimeout)
	short, isValid := valid.parse(text)
	switch {
	case !isSet, isValid && short == seconds:
	case a.idleTimeoutKey() != AnnotationIdleTimeout:
		a.diag.addWarning("%s is ignored, because %s takes precedence; remove one of them",
			AnnotationIdleTimeout, AnnotationTimeoutSecondBeforeSetReplicasMin)
	case !isValid:
		a.diag.tolerate("the default applies", Problem{AnnotationIdleTimeout, abbreviate(text), valid.String()})
	default:
		return short
	}
	return seconds
}
