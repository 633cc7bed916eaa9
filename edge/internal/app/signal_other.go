//go:build !unix

package app

import "os"

// notifyDrainSignal does nothing, because this system has no SIGUSR1.
func notifyDrainSignal(chan<- os.Signal) {}
