package function

import "github.com/slimfaas/slimfaas/shared/typed"

// Nearest returns the entry of words that is most similar to name, or "" if none is close.
//
// Deprecated: Use [typed.Nearest].
func Nearest(name string, words []string) string { return typed.Nearest(name, words) }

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

// Unclear is the former name of [DiagnoseFunctionAnnotation].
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

// Undone is the former name of [ExplainUnsuccessfulStatus].
//
// Deprecated: Use ExplainUnsuccessfulStatus.
func Undone(section string, status int, location string) string {
	return ExplainUnsuccessfulStatus(section, status, location)
}

// Never is the former name of [NoTimeout].
//
// Deprecated: Use NoTimeout.
const Never = NoTimeout
