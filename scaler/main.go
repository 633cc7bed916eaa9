// Command scaler tracks the functions and their replicas, decides how many replicas each should have, and
// asks the orchestrator to scale them. Several scalers run at once and one of them leads. Any of them can
// wake a sleeping function.
package main

import "github.com/slimfaas/slimfaas/scaler/command"

func main() { command.Main() }
