package integration

import (
	"errors"
	"fmt"
	"time"
)

// errNotYet is returned by a polled check whose condition does not hold yet.
var errNotYet = errors.New("not yet")

// checkStatus returns err if it is not nil, or else an error if the response status got differs from want.
func checkStatus(got, want int, body []byte, err error) error {
	switch {
	case err != nil:
		return err
	case got != want:
		return fmt.Errorf("returned %d, want %d: %.300s", got, want, body)
	}
	return nil
}

// Sleep pauses in order to shape load, such as a client's think time or the duration of a fault. Do not use
// it to wait for the system to reach a state; use Cluster.Eventually for that.
func Sleep(d time.Duration) { <-time.After(d) }
