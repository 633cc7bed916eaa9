//go:build !windows

package main

import (
	edge "github.com/slimfaas/slimfaas/edge/command"
	queue "github.com/slimfaas/slimfaas/queue/command"
	scaler "github.com/slimfaas/slimfaas/scaler/command"
)

// mainByProgramName maps the name under which this executable is started (argv[0]) to the program that it then runs.
// Running SlimFaas on a developer's machine therefore needs only this one executable, which starts itself as the edge,
// the queue and the scaler.
var mainByProgramName = map[string]func(){"edge": edge.Main, "queue": queue.Main, "scaler": scaler.Main}
