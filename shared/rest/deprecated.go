package rest

// Work records that work is starting, and restores GOMAXPROCS if it was lowered while the program was idle.
// It is the former name of MarkActive.
//
// Deprecated: Use MarkActive.
func Work() {
	MarkActive()
}

// Need keeps GOMAXPROCS at procs or more while the program is active, even on a machine with fewer CPUs. It
// is the former name of EnsureProcs.
//
// Deprecated: Use EnsureProcs.
func Need(procs int) {
	EnsureProcs(procs)
}

// Allow adjusts GOMAXPROCS to the load until stop is called. It is the former name of Start.
//
// Deprecated: Use Start.
func Allow() (stop func()) {
	return Start()
}
