package rest

import "time"

// processCPUTime is a stub that returns the wall clock. The process then seems to use a whole CPU, so it
// never counts as being at rest (idle), and this package never lowers GOMAXPROCS. That is harmless, because
// only the CLI is built for Windows.
func processCPUTime() time.Duration { return time.Duration(time.Now().UnixNano()) }
