// Command queue runs one node of the SlimFaas queue, which stores all durable state and hosts the message
// bus.
package main

import "github.com/slimfaas/slimfaas/queue/command"

func main() { command.Main() }
