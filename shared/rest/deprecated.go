package rest

// Work is the former name of MarkActive.
//
// Deprecated: Use MarkActive.
func Work() {
	MarkActive()
}

// Need is the former name of EnsureProcs.
//
// Deprecated: Use EnsureProcs.
func Need(procs int) {
	EnsureProcs(procs)
}

// Allow is the former name of Start.
//
// Deprecated: Use Start.
func Allow() (stop func()) {
	return Start()
}
