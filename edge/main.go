// Edge is the HTTP proxy of SlimFaas. It forwards calls to functions, wakes functions that are scaled to
// zero, and accepts and delivers async calls and events. It keeps nothing on disk, so all edges are
// interchangeable.
package main

import "github.com/slimfaas/slimfaas/edge/command"

func main() { command.Main() }
