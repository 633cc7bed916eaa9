package figures

import (
	"strings"
	"testing"
)

func TestAgainstBase(t *testing.T) {
	for name, test := range map[string]struct {
		direction  Direction
		ours, base []float64
		want       string
	}{
		"equal throughput": {
			LargerIsBetter, []float64{990, 500, 1000}, []float64{1000, 500, 990},
			"figure x ours=990 peer=base:990 ratio=1.00 bar=0.95 ok\n",
		},
		"one slow round is ignored": {
			LargerIsBetter, []float64{100, 1000, 1000}, []float64{1000, 1000, 1000},
			"figure x ours=1000 peer=base:1000 ratio=1.00 bar=0.95 ok\n",
		},
		"lower throughput": {
			LargerIsBetter, []float64{900, 900, 900}, []float64{1000, 1000, 1000},
			"figure x ours=900 peer=base:1000 ratio=0.90 bar=0.95 short\n",
		},
		"a shorter time is better": {
			SmallerIsBetter, []float64{2, 2, 2}, []float64{3, 3, 3},
			"figure x ours=2.000 peer=base:3.000 ratio=1.50 bar=0.95 ok\n",
		},
		"a longer time is worse": {
			SmallerIsBetter, []float64{200, 200, 200}, []float64{150, 150, 150},
			"figure x ours=200 peer=base:150 ratio=0.75 bar=0.95 short\n",
		},
		"nothing was measured": {
			LargerIsBetter, nil, nil,
			"figure x ours=0.000 peer=base:0.000 ratio=0.00 bar=0.95 short\n",
		},
	} {
		t.Run(name, func(t *testing.T) {
			var out strings.Builder
			PrintAgainstBase(&out, "x", test.direction, test.ours, test.base)
			if line, _, _ := strings.Cut(out.String(), "       by round"); line != test.want {
				t.Errorf("printed %q, want %q", line, test.want)
			}
		})
	}
}
