package cluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// cpuGroup is a top-level cgroup with a CPU weight in units of cpu.shares.
type cpuGroup struct {
	name       string
	cpuShares  int
	components []string // anything not listed in a group runs in userGroup
}

// cpuGroups divides the CPU as on a production node. There systemd gives 1024 shares each to system.slice and
// user.slice, and the kubelet gives all pods 1024 per CPU. The control plane, which normally has its own
// machines, gets as much as the pods.
//
// With everything in the root cgroup, each runc thread weighs as much as all pods together. Starting 20 pods
// within five seconds then delays API requests by 160 to 900 ms.
var cpuGroups = []cpuGroup{
	{name: "slimfaas-e2e-control", cpuShares: 2048, components: []string{"etcd", "apiserver", "kcm", "scheduler", "kwok"}},
	{name: "slimfaas-e2e-node", cpuShares: 1024, components: []string{"containerd", "kubelet", "proxy", "dns"}},
	{name: userGroup, cpuShares: 1024},
}

const userGroup = "slimfaas-e2e-user"

// cpuHierarchy returns the root of the CPU controller, the name of its weight file, and a function that
// converts shares to that file's unit. It supports cgroup v1 and v2.
func cpuHierarchy() (root, file string, weight func(shares int) int) {
	const v1Root, v2Root = "/sys/fs/cgroup/cpu", "/sys/fs/cgroup"
	if _, err := os.Stat(filepath.Join(v1Root, "cpu.shares")); err == nil {
		return v1Root, "cpu.shares", func(shares int) int { return shares }
	}
	return v2Root, "cpu.weight", func(shares int) int { return 1 + (shares-2)*9999/262142 } // the kubelet's formula
}

// createCPUGroups creates cpuGroups and moves this process into userGroup. If that fails, the cluster runs
// without CPU weights.
func (c *Cluster) createCPUGroups() {
	root, file, weight := cpuHierarchy()
	if file == "cpu.weight" {
		// a failure is reported when the weight is written below
		_ = os.WriteFile(filepath.Join(root, "cgroup.subtree_control"), []byte("+cpu"), 0)
	}
	for _, s := range cpuGroups {
		dir := filepath.Join(root, s.name)
		err := os.MkdirAll(dir, 0o755) // cgroups are world-readable
		if err = errors.Join(err,
			os.WriteFile(filepath.Join(dir, file), strconv.AppendInt(nil, int64(weight(s.cpuShares)), 10), 0)); err != nil {
			c.logProgress("running without CPU weights: %v", err)
			return
		}
	}
	c.originalCgroup = filepath.Join(root, currentCgroup(file == "cpu.weight"))
	c.moveToCgroup(os.Getpid(), userGroup)
}

// currentCgroup returns this process's cgroup relative to the root. unified selects cgroup v2.
func currentCgroup(unified bool) string {
	raw, _ := os.ReadFile("/proc/self/cgroup") // on error, fall back to the root cgroup
	for line := range strings.Lines(string(raw)) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(fields) == 3 && (unified && fields[0] == "0" || !unified && strings.Contains(","+fields[1]+",", ",cpu,")) {
			return fields[2]
		}
	}
	return "/"
}

// moveToCgroup moves a process into the named group, if the groups were created.
func (c *Cluster) moveToCgroup(pid int, name string) {
	if c.originalCgroup == "" {
		return
	}
	root, _, _ := cpuHierarchy()
	if err := os.WriteFile(filepath.Join(root, name, "cgroup.procs"), fmt.Appendln(nil, pid), 0); err != nil {
		c.logProgress("process %d stays in its cgroup: %v", pid, err)
	}
}

// removeCPUGroups moves this process back to its original cgroup and removes the groups, including those of
// an earlier run.
func (c *Cluster) removeCPUGroups() {
	if c.originalCgroup != "" {
		_ = os.WriteFile(filepath.Join(c.originalCgroup, "cgroup.procs"), fmt.Appendln(nil, os.Getpid()), 0)
		c.originalCgroup = ""
	}
	root, _, _ := cpuHierarchy()
	for _, s := range cpuGroups {
		removeCgroupTree(filepath.Join(root, s.name))
	}
}

// cgroupForComponent returns the name of the group that a component runs in.
func cgroupForComponent(component string) string {
	for _, s := range cpuGroups {
		for _, p := range s.components {
			if p == component {
				return s.name
			}
		}
	}
	return userGroup
}
