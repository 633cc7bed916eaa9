package function

import (
	"time"

	"github.com/slimfaas/slimfaas/shared/typed"
)

// Nearest returns the entry of words that is most similar to name, or "" if none is close.
//
// Deprecated: Use [typed.Nearest].
func Nearest(name string, words []string) string { return typed.ClosestMatch(name, words) }

// ParseSize parses a positive number of bytes, such as 500000, 64Mi or 1.5G.
//
// Deprecated: Use [typed.Size], which also accepts 0.
func ParseSize(text string) (int64, bool) {
	size, ok := typed.Size(text)
	return size, ok && size > 0
}

// TakesAsync reports whether a request without query and header fields on one of the function's hosts is an async call.
//
// Deprecated: Use [Specification.AsyncStatus], which also considers the query and the header.
func (s *Specification) TakesAsync(method, path string) bool {
	return s.AsyncStatus(method, path, "", nil) != 0
}

// Unclear is the former name of DiagnoseFunctionAnnotation.
//
// Deprecated: Use DiagnoseFunctionAnnotation.
func Unclear(annotations map[string]string) string {
	return DiagnoseFunctionAnnotation(annotations)
}

// OwnRetries is the former name of HasCustomRetries.
//
// Deprecated: Use HasCustomRetries.
func (c RetryConfiguration) OwnRetries(status int) bool {
	return c.HasCustomRetries(status)
}

// Done is the former name of IsSuccess.
//
// Deprecated: Use IsSuccess.
func (c RetryConfiguration) Done(status int) bool {
	return c.IsSuccess(status)
}

// Undone is the former name of ExplainUnsuccessfulStatus.
//
// Deprecated: Use ExplainUnsuccessfulStatus.
func Undone(section string, status int, location string) string {
	return ExplainUnsuccessfulStatus(section, status, location)
}

// Never is the former name of NoTimeout.
//
// Deprecated: Use NoTimeout.
const Never = NoTimeout

// Wait is the former name of RetryDelay.
//
// Deprecated: Use RetryDelay.
func (c RetryConfiguration) Wait(attempts int) (time.Duration, bool) {
	return c.RetryDelay(attempts)
}

// Retries is the former name of RetriesStatus.
//
// Deprecated: Use RetriesStatus.
func (c RetryConfiguration) Retries(status int) bool {
	return c.RetriesStatus(status)
}

// HostName is the former name of NormalizeHost.
//
// Deprecated: Use NormalizeHost.
func HostName(host string) string {
	return NormalizeHost(host)
}

// HostCovers is the former name of WildcardMatchesHost.
//
// Deprecated: Use WildcardMatchesHost.
func HostCovers(wildcard, host string) bool {
	return WildcardMatchesHost(wildcard, host)
}

// ReservedHost is the former name of IsReservedHost.
//
// Deprecated: Use IsReservedHost.
func ReservedHost(name string) bool {
	return IsReservedHost(name)
}

// PortLine is the former name of PortAnnotationExample.
//
// Deprecated: Use PortAnnotationExample.
func PortLine(failedPort int) string {
	return PortAnnotationExample(failedPort)
}

// NextScheduled is the former name of NextScheduleChange.
//
// Deprecated: Use NextScheduleChange.
func (s Specification) NextScheduled(now time.Time) (time.Time, bool) {
	return s.NextScheduleChange(now)
}
