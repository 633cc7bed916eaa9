// Command local runs a local stack in the foreground (`make run`). It supervises all of the stack's
// processes, including the functions.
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
