//go:build unix

package app

import (
	"os"
	"os/signal"
	"syscall"
)

func notifyDrainSignal(c chan<- os.Signal) { signal.Notify(c, syscall.SIGUSR1) }
