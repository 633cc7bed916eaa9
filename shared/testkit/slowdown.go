package testkit

import (
	"fmt"
	"os"
	"runtime"
	"time"
)

// maxSlowdown bounds how far Stretch extends a limit, so that a test that hangs still fails.
const maxSlowdown = 8

// Stretch returns a time limit that allows for the machine's current load: limit multiplied by the number of runnable
// threads per CPU. It returns limit itself while a CPU is free, in virtual time, and on systems other than Linux.
//
// Use it for upper bounds on real time, and call it after the measured step. With SLIMFAAS_FULL set, it returns
// limit itself, because full runs enforce their time thresholds.
func Stretch(limit time.Duration) time.Duration {
	if os.Getenv("SLIMFAAS_FULL") != "" {
		return limit
	}
	return stretchForLoad(limit)
}

func stretchForLoad(limit time.Duration) time.Duration {
	if isVirtualTime() {
		return limit
	}
	loadavg, _ := os.ReadFile("/proc/loadavg") // without it, the machine counts as idle
	return time.Duration(float64(limit) * slowdown(string(loadavg), runtime.NumCPU()))
}

// slowdown derives the factor for Stretch from the content of /proc/loadavg. The average over a minute lags behind a
// burst, so the number of threads that are runnable right now counts too.
func slowdown(loadavg string, cpuCount int) float64 {
	var lastMinute, ignored, runnable float64
	if _, err := fmt.Sscanf(loadavg, "%f %f %f %f/", &lastMinute, &ignored, &ignored, &runnable); err != nil {
		return 1
	}
	return min(max(max(lastMinute, runnable)/float64(cpuCount), 1), maxSlowdown)
}

// isVirtualTime reports whether the caller runs in a synctest bubble, whose clock starts in the year 2000.
func isVirtualTime() bool { return time.Now().Year() < 2020 }
