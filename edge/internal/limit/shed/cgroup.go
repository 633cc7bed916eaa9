package shed

import (
	"io/fs"
	"math"
	"path"
	"strconv"
	"strings"
)

// cgroupCPULimit returns the number of CPUs that the process's cgroup and its ancestors allow, such as 0.5,
// or +Inf if there is no limit. GOMAXPROCS also follows these limits, but only in whole CPUs and never below
// 2. root is the machine's root file system.
func cgroupCPULimit(root fs.FS) float64 {
	lowestLimit := math.Inf(1)
	cgroupList, err := fs.ReadFile(root, "proc/self/cgroup")
	if err != nil {
		return lowestLimit
	}
	for line := range strings.Lines(string(cgroupList)) {
		cgroupPath, ok := strings.CutPrefix(strings.TrimSpace(line), "0::") // the cgroup v2 entry
		if !ok {
			continue
		}
		for ; ; cgroupPath = path.Dir(cgroupPath) {
			lowestLimit = min(lowestLimit, readCPUMax(root, path.Join("sys/fs/cgroup", cgroupPath, "cpu.max")))
			if cgroupPath == "/" || cgroupPath == "." {
				break
			}
		}
	}
	return lowestLimit
}

// readCPUMax returns the limit in a cpu.max file in CPUs, or +Inf if there is none. The file holds a quota
// (or "max") and a period, both in microseconds.
func readCPUMax(root fs.FS, file string) float64 {
	content, err := fs.ReadFile(root, file)
	if err != nil {
		return math.Inf(1) // the root cgroup has no such file
	}
	quotaText, periodText, _ := strings.Cut(strings.TrimSpace(string(content)), " ")
	quotaUs, quotaErr := strconv.ParseFloat(quotaText, 64)
	periodUs, periodErr := strconv.ParseFloat(periodText, 64)
	if quotaErr != nil || periodErr != nil || quotaUs <= 0 || periodUs <= 0 {
		return math.Inf(1)
	}
	return quotaUs / periodUs
}
