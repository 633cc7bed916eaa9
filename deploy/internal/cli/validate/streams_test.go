package validate

import (
	"fmt"
	"strings"
	"testing"
)

func TestCheckFileReportsInvalidRetention(t *testing.T) {
	t.Parallel()
	r, err := check(t, []byte(`
services:
  billing:
    image: billing
    labels:
      SlimFaas/Function: "true"
      SlimFaas/SubscribeStream: orders
      SlimFaas/StreamMaxAge: tomorrow
      SlimFaas/StreamMaxLength: "0"
`))
	if err != nil {
		t.Fatal(err)
	}
	const prefix = "billing: "
	for _, want := range []string{
		prefix + `SlimFaas/StreamMaxAge="tomorrow": expected a duration`,
		prefix + `SlimFaas/StreamMaxLength="0": expected a whole number, at least 1`,
	} {
		if len(r.Findings) != 2 || !strings.Contains(fmt.Sprint(r.Findings), want) {
			t.Errorf("findings %v, want two, one with %q", r.Findings, want)
		}
	}
}
