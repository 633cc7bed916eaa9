package function

import "slices"

// busyStatuses are the HTTP statuses which indicate that a function is overloaded or not ready, rather than
// that the request is at fault.
var busyStatuses = []int{408, 423, 425, 429, 503}

// IsBusy reports whether a response to an async call asks to postpone it. Without Retry-After, a status for which
// the function has its own retry settings does not. s is nil if the function's settings are unknown.
func (s *Specification) IsBusy(status int, hasRetryAfter bool) bool {
	if !slices.Contains(busyStatuses, status) {
		return false
	}
	if s == nil {
		return true
	}
	config := s.Configuration.DefaultAsync
	return !slices.Contains(config.HttpStatusSuccess, status) && (hasRetryAfter || !config.HasCustomRetries(status))
}
