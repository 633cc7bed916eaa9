package cli

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"sync/atomic"

	"github.com/spf13/cobra"
)

// tailHint explains the flag -n of `logs` if it has a number that was probably meant as in `docker logs -n`. A number
// is also a valid namespace, so the hint appears only if nothing was found there.
type tailHint struct {
	number      string // empty if -n has none
	out, errOut io.Writer
	hasFound    atomic.Bool
}

func newTailHint(c *cobra.Command) *tailHint {
	h := &tailHint{out: c.OutOrStdout(), errOut: c.ErrOrStderr()}
	namespace, _ := c.Flags().GetString("namespace") // empty if the program lacks the flag
	if _, err := strconv.ParseUint(namespace, 10, 32); err == nil {
		h.number = namespace
		c.SetOut(h)
	}
	return h
}

// Write passes the command's output on.
func (h *tailHint) Write(text []byte) (int, error) {
	h.hasFound.Store(true)
	return h.out.Write(text)
}

// observe returns a Connect that notes whether SlimFaas was reached.
func (h *tailHint) observe(connect Connect) Connect {
	return func(ctx context.Context) (*Edge, error) {
		edge, err := connect(ctx)
		if err == nil {
			h.hasFound.Store(true)
		}
		return edge, err
	}
}

// addTo adds the hint to the command's error, or prints it if there is no error.
func (h *tailHint) addTo(err error) error {
	if h.number == "" || h.hasFound.Load() {
		return err
	}
	hint := fmt.Sprintf("-n selects a Kubernetes namespace; to show the last %s lines, use --tail %[1]s", h.number)
	if err != nil {
		return fmt.Errorf("%s (%w)", hint, err)
	}
	fmt.Fprintln(h.errOut, hint) // kubectl succeeds if no pod matches
	return nil
}
