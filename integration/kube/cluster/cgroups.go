package cluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// cpuGroup is a top-level cgroup with a CPU weight in units of cpu.shares.
type cpuGroup struct {
	name           string
	cpuShares      int
	componentNames []string // unlisted components run in defaultCPUGroup
}

// cpuGroups divides the CPU as on a production node. On such a node, systemd gives 1024 shares each to
// system.slice and user.slice, and the kubelet gives the pods, taken together, 1024 shares per CPU. The
// control plane, which normally has its own machines, gets the same weight as the pods of a two-CPU node.
//
// Without these groups, every process would run in the root cgroup, where a single runc thread has the same
// weight as all pods together. Starting 20 pods within five seconds would then delay API requests by 160 to
// 900 ms.
var cpuGroups = []cpuGroup{
	// kcm is kube-controller-manager, and kwok simulates nodes.
	{
		name:           "slimfaas-e2e-control",
		cpuShares:      2048,
		componentNames: []string{"etcd", "apiserver", "kcm", "scheduler", "kwok"},
	},
	{name: "slimfaas-e2e-node", cpuShares: 1024, componentNames: []string{"containerd", "kubelet", "proxy", "dns"}},
	// Every new connection waits for an enforcer, and the kernel drops packets if that falls behind.
	{name: "slimfaas-e2e-network", cpuShares: 65536, componentNames: []string{policyEnforcer}},
	{name: defaultCPUGroup, cpuShares: 1024},
}

// defaultCPUGroup is the cgroup of this process and of the commands that it runs, such as the tests.
const defaultCPUGroup = "slimfaas-e2e-user"

// cpuHierarchy returns the root of the CPU controller, the name of its weight file, and a function that
// converts shares to that file's unit. It supports cgroup v1 and v2.
func cpuHierarchy() (root, weightFile string, sharesToWeight func(shares int) int) {
	const v1Root, v2Root = "/sys/fs/cgroup/cpu", "/sys/fs/cgroup"
	if _, err := os.Stat(filepath.Join(v1Root, "cpu.shares")); err == nil {
		return v1Root, "cpu.shares", func(shares int) int { return shares }
	}
	return v2Root, "cpu.weight", func(shares int) int { return 1 + (shares-2)*9999/262142 } // the kubelet's formula
}

// createCPUGroups creates cpuGroups and moves this process into defaultCPUGroup. If the groups cannot be
// created, the cluster runs without CPU weights.
func (c *Cluster) createCPUGroups() {
	root, weightFile, sharesToWeight := cpuHierarchy()
	if weightFile == "cpu.weight" {
		// cgroup v2 needs the CPU controller enabled for child groups. If this fails, so does writing the
		// weight below, which reports the error.
		_ = os.WriteFile(filepath.Join(root, "cgroup.subtree_control"), []byte("+cpu"), 0)
	}
	for _, group := range cpuGroups {
		dir := filepath.Join(root, group.name)
		err := os.MkdirAll(dir, 0o755) // cgroups are world-readable
		if err = errors.Join(err,
			os.WriteFile(filepath.Join(dir, weightFile), strconv.AppendInt(nil, int64(sharesToWeight(group.cpuShares)), 10),
				0)); err != nil {
			c.logProgress("running without CPU weights: %v", err)
			return
		}
	}
	c.originalCgroup = filepath.Join(root, currentCgroup(weightFile == "cpu.weight"))
	c.moveToCgroup(os.Getpid(), defaultCPUGroup)
}

// currentCgroup returns the path of this process's cgroup, relative to the root of the CPU controller.
func currentCgroup(isCgroupV2 bool) string {
	raw, _ := os.ReadFile("/proc/self/cgroup") // on error, fall back to the root cgroup
	for line := range strings.Lines(string(raw)) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(fields) == 3 &&
			(isCgroupV2 && fields[0] == "0" || !isCgroupV2 && strings.Contains(","+fields[1]+",", ",cpu,")) {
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
	for _, group := range cpuGroups {
		removeCgroupTree(filepath.Join(root, group.name))
	}
}

// cgroupForComponent returns the name of the group that a component runs in.
func cgroupForComponent(component string) string {
	component, _, _ = strings.Cut(component, "-") // drops the name of its node
	if strings.HasPrefix(component, "node") {
		component = "kubelet"
	}
	for _, group := range cpuGroups {
		if slices.Contains(group.componentNames, component) {
			return group.name
		}
	}
	return defaultCPUGroup
}
