package testkit

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/prometheus/procfs"
)

// Percentile returns the p-th percentile of samples by the nearest-rank method, or zero if there are none.
func Percentile[T cmp.Ordered](samples []T, p int) T {
	if len(samples) == 0 {
		var zero T
		return zero
	}
	sorted := slices.Sorted(slices.Values(samples))
	return sorted[max((len(sorted)*p+99)/100-1, 0)]
}

// CPUTime returns the user and system time that the processes have used so far. It needs Linux. A process that
// cannot be read is left out of the sum and reported in the error.
func CPUTime(pids ...int) (time.Duration, error) {
	var total time.Duration
	var errs []error
	for _, pid := range pids {
		var stat procfs.ProcStat
		proc, err := procfs.NewProc(pid)
		if err == nil {
			stat, err = proc.Stat()
		}
		errs = append(errs, err)
		total += time.Duration(stat.CPUTime() * float64(time.Second))
	}
	return total, errors.Join(errs...)
}
