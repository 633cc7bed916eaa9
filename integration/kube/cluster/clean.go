package cluster

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

// cleanUp stops everything that this or an earlier run started from the cluster's directory, and reverts its
// changes to the host. It lets the kubelet stop the pods, then removes the rest by force. It signals only
// processes whose PID and start time were recorded, and shims that use this containerd's socket.
func (c *Cluster) cleanUp(ctx context.Context) {
	all := c.readPIDFiles()
	stop := func(timeout time.Duration, names ...string) {
		for _, name := range names {
			all[name].stop(timeout)
		}
	}
	stop(2*time.Second, "kcm", "scheduler", "kwok")
	if all["kubelet"].isAlive() && all["apiserver"].isAlive() {
		bounded, cancel := context.WithTimeout(ctx, 20*time.Second)
		_ = c.Kubectl(bounded, "delete", "pods", "--all-namespaces", "--field-selector", "spec.nodeName="+nodeName,
			"--grace-period=1", "--wait")
		cancel()
	}
	stop(10*time.Second, "kubelet")
	if all["containerd"].isAlive() {
		c.removeContainers(ctx)
	}
	c.stopShims()
	stop(5*time.Second, "containerd", "proxy", "apiserver", "dns", "etcd")
	if bin := c.binDir; bin != "" && all["proxy"].startTicks != 0 {
		_ = runCommand(ctx, filepath.Join(bin, "kube-proxy"), "--cleanup")
	}
	c.restoreHost(ctx)
	for name := range all {
		_ = os.Remove(c.pidFile(name))
	}
	_ = os.RemoveAll(c.dir)
}

func (c *Cluster) runCtr(ctx context.Context, args ...string) string {
	return commandOutput(ctx, "ctr", append([]string{"--address", c.containerdSocket(), "-n", "k8s.io"}, args...)...)
}

func (c *Cluster) removeContainers(ctx context.Context) {
	for id := range strings.FieldsSeq(c.runCtr(ctx, "tasks", "ls", "-q")) {
		c.runCtr(ctx, "tasks", "kill", "-s", "SIGKILL", id)
	}
	Poll(5*time.Second, func() bool { return !strings.Contains(c.runCtr(ctx, "tasks", "ls"), "RUNNING") })
	for id := range strings.FieldsSeq(c.runCtr(ctx, "containers", "ls", "-q")) {
		c.runCtr(ctx, "tasks", "rm", "-f", id)
		c.runCtr(ctx, "containers", "rm", id)
	}
}

func (c *Cluster) stopShims() {
	commands, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, path := range commands {
		raw, err := os.ReadFile(path)
		if err != nil || !strings.Contains(string(raw), "containerd-shim") ||
			!strings.Contains(string(raw), c.containerdSocket()) {
			continue
		}
		var pid int
		if _, err := fmt.Sscanf(path, "/proc/%d/cmdline", &pid); err == nil {
			_ = syscall.Kill(pid, syscall.SIGTERM)
		}
	}
}

// restoreHost reverts the mounts, network namespaces, iptables rules, bridge, cgroups and sysctls.
func (c *Cluster) restoreHost(ctx context.Context) {
	raw, _ := os.ReadFile("/proc/mounts") // on error there is nothing to unmount
	var mounts []string
	for line := range strings.Lines(string(raw)) {
		if fields := strings.Fields(line); len(fields) > 1 && strings.HasPrefix(fields[1], c.dir+"/") {
			mounts = append(mounts, fields[1])
		}
	}
	slices.Sort(mounts)
	for _, mountPoint := range slices.Backward(mounts) {
		if syscall.Unmount(mountPoint, 0) != nil {
			_ = syscall.Unmount(mountPoint, syscall.MNT_DETACH)
		}
	}
	for line := range strings.Lines(commandOutput(ctx, "ip", "netns", "ls")) {
		if name, _, _ := strings.Cut(strings.TrimSpace(line), " "); strings.HasPrefix(name, "cni-") {
			_ = runCommand(ctx, "ip", "netns", "del", name)
		}
	}
	for _, direction := range []string{"-i", "-o"} {
		for runCommand(ctx, "iptables", "-D", "FORWARD", direction, bridge, "-m", "comment", "--comment", "slimfaas-e2e",
			"-j", "ACCEPT") == nil {
			// repeats until no such rule is left
		}
	}
	for _, tool := range []string{"iptables", "ip6tables"} {
		for _, table := range []string{"mangle", "nat", "filter"} {
			for _, hook := range []string{"INPUT", "OUTPUT"} {
				_ = runCommand(ctx, tool, "-t", table, "-D", hook, "-j", "KUBE-FIREWALL")
			}
			for _, chain := range []string{"KUBE-FIREWALL", "KUBE-IPTABLES-HINT", "KUBE-KUBELET-CANARY", "KUBE-PROXY-CANARY"} {
				if runCommand(ctx, tool, "-t", table, "-F", chain) == nil {
					_ = runCommand(ctx, tool, "-t", table, "-X", chain)
				}
			}
		}
	}
	_ = runCommand(ctx, "ip", "link", "del", bridge)
	groups, _ := filepath.Glob("/sys/fs/cgroup/*/kubepods")
	for _, group := range groups {
		removeCgroupTree(group)
	}
	c.removeCPUGroups()
	links, _ := filepath.Glob("/var/log/containers/*")
	for _, link := range links {
		if to, err := os.Readlink(link); err == nil && strings.HasPrefix(to, c.dir) {
			_ = os.Remove(link)
		}
	}
	results, _ := filepath.Glob("/var/lib/cni/results/" + bridge + "-*")
	loopback, _ := filepath.Glob("/var/lib/cni/results/cni-loopback-*")
	for _, path := range append(results, loopback...) {
		_ = os.Remove(path)
	}
	_ = os.Remove("/var/lib/kubelet/device-plugins/kubelet.sock")
	for _, dir := range []string{
		"/var/log/containers", "/var/lib/cni/results", "/var/lib/cni", "/var/lib/kubelet/device-plugins", "/var/lib/kubelet",
	} {
		_ = os.Remove(dir) // succeeds only if empty
	}
	saved, _ := os.ReadFile(filepath.Join(c.dir, "sysctl")) // no file means no sysctl was changed
	for line := range strings.Lines(string(saved)) {
		if key, value, found := strings.Cut(strings.TrimSpace(line), "="); found && slices.Contains(sysctls, key) {
			_ = os.WriteFile(sysctlFile(key), []byte(value), 0)
		}
	}
}

// removeCgroupTree removes a cgroup and its descendants.
func removeCgroupTree(dir string) {
	entries, _ := os.ReadDir(dir) // a missing cgroup has no children
	for _, entry := range entries {
		if entry.IsDir() {
			removeCgroupTree(filepath.Join(dir, entry.Name()))
		}
	}
	_ = syscall.Rmdir(dir)
}
