// Command local runs a local stack in the foreground (`make run`). It starts and supervises SlimFaas' own
// programs (edge, queue and scaler) and the user's functions as processes on this machine.
package main

import (
	"context"
	"os"

	"github.com/slimfaas/slimfaas/deploy/internal/cli/local"
	"github.com/slimfaas/slimfaas/shared/program"
)

func main() {
	t := program.Terminal{Environ: os.Environ(), In: os.Stdin, Out: os.Stdout, Err: os.Stderr}
	os.Exit(local.Main(context.Background(), os.Args[1:], t))
}
