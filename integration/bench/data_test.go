//go:build bench

package bench

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"testing"
)

// TestBenchQueueData: values of 1 KiB written and read per second by 64 callers, beside async calls of the same size.
// Each round has a new stack, on which the three take turns.
func TestBenchQueueData(t *testing.T) {
	if *against != "" {
		t.Skip("the other commit may keep no data")
	}
	const callers, ids = 64, 100_000
	got := map[string]samples{}
	for round := range *rounds {
		t.Run(fmt.Sprint("round-", round+1), func(t *testing.T) {
			o := startOurs(t)
			ways := map[string]func(c *wire1, caller, n int) error{
				"accept": func(c *wire1, _, n int) error { return c.post("/async-function/sink/x", payload(n)) },
				"write": func(c *wire1, caller, n int) error {
					id := strconv.Itoa((n*callers + caller) % ids)
					return c.exchange(http.MethodPost, "/data/sets/"+id, payload(n), http.StatusOK)
				},
				"read": func(c *wire1, _, _ int) error {
					return c.exchange(http.MethodGet, "/data/sets/one", nil, http.StatusOK)
				},
			}
			if status, _, err := o.Do(0, http.MethodPost, "/data/sets/one", nil, payload(0)); status != http.StatusOK {
				t.Fatal(status, err)
			}
			order := []string{"accept", "write", "read"}
			if round%2 == 1 {
				order = []string{"read", "write", "accept"}
			}
			for _, way := range order {
				got[way] = append(got[way], o.measureData(t, callers, ways[way]))
			}
		})
	}
	rows := [][]string{{"what", "a second", "p50 ms", "p99 ms", "servers µs/call"}}
	for _, way := range []string{"accept", "write", "read"} {
		m := got[way].middle()
		rows = append(rows, []string{way, fmt.Sprintf("%.0f", m.rate), ms(m.p50), ms(m.p99), us(m.servers)})
	}
	table(rows)
	roundsAtLeast("data_writes_64", "async-accepts", got["write"], got["accept"], 0.5)
}

func (o *ours) measureData(t *testing.T, callers int, call func(c *wire1, caller, n int) error) sample {
	t.Helper()
	return o.counted(t, share(warmUp, *length), func() sample {
		return drive(t, callers, warmUp, *length, func(number int) (caller, func()) {
			c := dial(t, o.edge)
			return func(_ context.Context, n int) error { return call(c, number, n) }, c.close
		})
	})
}
