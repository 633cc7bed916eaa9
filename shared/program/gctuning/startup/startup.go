// Package startup postpones a program's first garbage collection until its heap has reached 8 MiB, instead of Go's
// 4 MiB. Importing it has that effect.
//
// The libraries of the slimfaas executable allocate more than 4 MiB before main, and a collection takes a fifth of the
// CPU time of a short command. This package imports little, so that Go initializes it before most of them.
package startup

import (
	"runtime"
	"runtime/debug"
	"sync"
)

// Go's minimum heap size scales with GOGC.
const (
	defaultPercent = 100
	startupPercent = 200
)

// End restores the previous GC percentage. The first collection calls it. Further calls do nothing.
var End = begin()

func begin() (end func()) {
	previous := debug.SetGCPercent(startupPercent)
	end = sync.OnceFunc(func() { debug.SetGCPercent(previous) })
	if previous != defaultPercent { // the user has set GOGC
		end()
	}
	// The runtime has no hook for the end of a collection, but it runs the cleanup of a collected object.
	runtime.AddCleanup(new([16]byte), func(end func()) { end() }, end)
	return end
}
