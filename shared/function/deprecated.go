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

// Unclear explains why annotations that seem meant to declare a function do not, or returns "". It is the
// former name of DiagnoseFunctionAnnotation.
//
// Deprecated: Use DiagnoseFunctionAnnotation.
func Unclear(annotations map[string]string) string {
	return DiagnoseFunctionAnnotation(annotations)
}

// OwnRetries reports whether the user explicitly configured retries for this status. It is the former name of
// HasCustomRetries.
//
// Deprecated: Use HasCustomRetries.
func (c RetryConfiguration) OwnRetries(status int) bool {
	return c.HasCustomRetries(status)
}

// Done reports whether a response with this status means that the work was done. It is the former name of
// IsSuccess.
//
// Deprecated: Use IsSuccess.
func (c RetryConfiguration) Done(status int) bool {
	return c.IsSuccess(status)
}

// Undone explains why a status below 400 does not count as success, and how to change that. section is the
// relevant field of SlimFaas/Configuration, and location is the redirect target, if any. It is the former
// name of ExplainUnsuccessfulStatus.
//
// Deprecated: Use ExplainUnsuccessfulStatus.
func Undone(section string, status int, location string) string {
	return ExplainUnsuccessfulStatus(section, status, location)
}

// Never is the value of CallerIdleTimeout that disables the timeout. It is the former name of NoTimeout.
//
// Deprecated: Use NoTimeout.
const Never = NoTimeout

// Wait returns the delay before the next retry after the given number of attempts, or false if no retry is
// left. It is the former name of RetryDelay.
//
// Deprecated: Use RetryDelay.
func (c RetryConfiguration) Wait(attempts int) (time.Duration, bool) {
	return c.RetryDelay(attempts)
}

// Retries reports whether a response with this status is retried. It is the former name of RetriesStatus.
//
// Deprecated: Use RetriesStatus.
func (c RetryConfiguration) Retries(status int) bool {
	return c.RetriesStatus(status)
}

// HostName normalizes a Host header for comparison: it removes the port and a trailing dot, and converts to
// lower case. It is the former name of NormalizeHost.
//
// Deprecated: Use NormalizeHost.
func HostName(host string) string {
	return NormalizeHost(host)
}

// HostCovers reports whether a wildcard such as *.example.com matches host, which may itself be a wildcard.
// It is the former name of WildcardMatchesHost.
//
// Deprecated: Use WildcardMatchesHost.
func HostCovers(wildcard, host string) bool {
	return WildcardMatchesHost(wildcard, host)
}

// ReservedHost reports whether a normalized host name can never belong to a function: an IP address, a single
// label, or a cluster-internal name. It is the former name of IsReservedHost.
//
// Deprecated: Use IsReservedHost.
func ReservedHost(name string) bool {
	return IsReservedHost(name)
}

// PortLine returns an example SlimFaas/Port annotation for error messages, with a port other than failedPort.
// It is the former name of PortAnnotationExample.
//
// Deprecated: Use PortAnnotationExample.
func PortLine(failedPort int) string {
	return PortAnnotationExample(failedPort)
}

// NextScheduled returns the first instant after now at which the function's schedule may wake it or change
// its idle timeout, or false if there is none. It is the former name of NextScheduleChange.
//
// Deprecated: Use NextScheduleChange.
func (s Specification) NextScheduled(now time.Time) (time.Time, bool) {
	return s.NextScheduleChange(now)
}
