package cli

import (
	"fmt"
	"io"

	"github.com/slimfaas/slimfaas/shared/printable"
)

// withTroubles asks for the list of functions and for what is not well. An older edge answers the list alone, and so
// does every edge to somebody who is no operator.
const withTroubles = "/?troubles"

// trouble is something that is not well, in the edge's sentences.
type trouble struct {
	Tone string `json:"Tone"`
	Text string `json:"Text"`
	Why  string `json:"Why"`
	Do   string `json:"Do"`
}

// overview is the answer to withTroubles.
type overview struct {
	Functions []Function `json:"Functions"`
	Troubles  []trouble  `json:"Troubles"`
}

// print the table, and the troubles below it, where they stay in sight however long the table is.
func (o *overview) print(out io.Writer) error {
	if len(o.Functions) == 0 {
		fmt.Fprintln(out, `There is no function yet. The annotation SlimFaas/Function: "true" makes one.`)
	} else if err := Table(out, functionRows(o.Functions)); err != nil {
		return err
	}
	for _, t := range o.Troubles {
		fmt.Fprintf(out, "\n%s\n  %s\n  %s\n",
			printable.Escape(t.Text), printable.Escape(t.Why), printable.Escape(t.Do))
	}
	return nil
}
