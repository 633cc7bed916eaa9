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
	lowest := math.Inf(1)
	groups, err := fs.ReadFile(root, "proc/self/cgroup")
	if err != nil {
		return lowest
	}
	for line := range strings.Lines(string(groups)) {
		group, ok := strings.CutPrefix(strings.TrimSpace(line), "0::") // the cgroup v2 entry
		if !ok {
			continue
		}
		for ; ; group = path.Dir(group) {
			lowest = min(lowest, readCPUMax(root, path.Join("sys/fs/cgroup", group, "cpu.max")))
			if group == "/" || group == "." {
				break
			}
		}
	}
	return lowest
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
