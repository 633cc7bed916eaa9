package rest

import "time"

// processCPUTime returns the wall clock, so that the program never counts as idle. Only the CLI is built for
// Windows.
func processCPUTime() time.Duration { return time.Duration(time.Now().UnixNano()) }
