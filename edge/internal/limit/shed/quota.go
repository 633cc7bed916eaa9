package shed

import (
	"io/fs"
	"math"
	"path"
	"strconv"
	"strings"
)

// quota is how many processors the limits of this process's groups allow it, such as 0.5; infinite without a limit. GOMAXPROCS follows them,
// too, but in whole processors and never below 2. root is the file system of the machine.
func quota(root fs.FS) float64 {
	least := math.Inf(1)
	groups, err := fs.ReadFile(root, "proc/self/cgroup")
	if err != nil {
		return least
	}
	for line := range strings.Lines(string(groups)) {
		group, ok := strings.CutPrefix(strings.TrimSpace(line), "0::") // that of version 2, which all current systems have
		if !ok {
			continue
		}
		for ; ; group = path.Dir(group) {
			least = min(least, limit(root, path.Join("sys/fs/cgroup", group, "cpu.max")))
			if group == "/" || group == "." {
				break
			}
		}
	}
	return least
}

// limit reads a cpu.max: microseconds that may be used, or max, and those of a period.
func limit(root fs.FS, file string) float64 {
	content, err := fs.ReadFile(root, file)
	if err != nil {
		return math.Inf(1) // the root group has none
	}
	used, period, _ := strings.Cut(strings.TrimSpace(string(content)), " ")
	may, usedErr := strconv.ParseFloat(used, 64)
	of, periodErr := strconv.ParseFloat(period, 64)
	if usedErr != nil || periodErr != nil || may <= 0 || of <= 0 {
		return math.Inf(1)
	}
	return may / of
}
