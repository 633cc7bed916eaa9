// Package peers runs a real Kubernetes cluster on this machine for end-to-end tests.
//
// Its components are etcd, the API server, the controller manager, the scheduler, the kubelet, containerd,
// kube-proxy, cluster DNS, an in-memory image registry and, optionally, kwok for simulated nodes. They are
// built from the Go module proxy, except for containerd, runc, iptables and the CNI plugins, which come from
// the distribution. It requires root.
package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"
)

// The bridge and its addresses are fixed, so only one cluster can run at a time.
const (
	// HostIP is the host's address as seen by pods and the API server. NodePorts listen on it.
	HostIP = "10.244.0.1"
	// RegistryAddress is the address to push images to. The registry stands in for Docker Hub, so pods refer
	// to the images without this address, for example as slimfaas/edge:dev.
	RegistryAddress = HostIP + ":5050"

	bridgeName         = "kube0"
	serviceCIDR        = "10.96.0.0/16"
	apiServerServiceIP = "10.96.0.1"
	nodeName           = "node1"
	cniBinDir          = "/usr/lib/cni"

	// bridgeMAC is fixed, because a bridge otherwise borrows the address of one pod's link. When that pod goes, the
	// others lose their gateway until their ARP entries expire.
	bridgeMAC = "02:00:0a:f4:00:01"
)

// Options configures a cluster.
type Options struct {
	// Dir holds the cluster's data, logs and credentials. Down removes it.
	Dir string
	// Cache is the directory that keeps built components between runs.
	Cache string
	// Source is the directory of the Go modules from which the Kubernetes components are built.
	Source string
	// Prebuilt, if not empty, is a directory with coredns, kubelet and the kube-* programs. They are used
	// instead of the builds from Source.
	Prebuilt string
	// Nodes is the number of real nodes, named node1 and so on; 0 means 1. The control plane runs on node1.
	Nodes int
	// NetworkPolicies makes every node enforce NetworkPolicies.
	NetworkPolicies bool
	// Kwok starts kwok (Kubernetes WithOut Kubelet), which simulates the nodes that carry the
	// annotation kwok.x-k8s.io/node: fake.
	Kwok bool
	// StockLimits keeps the default API rate limit of the controller manager and the scheduler, which is 20
	// requests per second for the controllers. If false, both may send 1,000 requests per second.
	StockLimits bool
	// Progress receives a line for each step. It may be nil.
	Progress io.Writer
}

// Cluster is a running cluster. Call Down to stop it.
type Cluster struct {
	Options
	dir, binDir string
	startedAt   time.Time
	goroutines  sync.WaitGroup
	registry    *http.Server

	mu               sync.Mutex
	startedProcesses []process
	originalCgroup   string   // this process's cgroup before createCPUGroups moved it; empty if not moved
	lockFile         *os.File // held while this process owns the directory
}

func (c *Cluster) logPath(name string) string        { return filepath.Join(c.dir, "log", name+".log") }
func (c *Cluster) kubeconfigPath(name string) string { return filepath.Join(c.dir, name+".kubeconfig") }

// Kubeconfig returns the path of the administrator's kubeconfig.
func (c *Cluster) Kubeconfig() string { return c.kubeconfigPath("admin") }

func (c *Cluster) logProgress(format string, args ...any) {
	if c.Progress != nil {
		fmt.Fprintf(c.Progress, "%6.1fs %s\n", time.Since(c.startedAt).Seconds(), fmt.Sprintf(format, args...))
	}
}

// CheckPrerequisites returns an error that names the prerequisites this machine lacks and how to install them, or nil.
func CheckPrerequisites() error {
	if os.Geteuid() != 0 {
		return errors.New("a cluster needs root: containers, a bridge and iptables are made")
	}
	if packages := MissingPackages(); len(packages) > 0 {
		return fmt.Errorf(
			"a cluster needs more of this machine; install it with: apt-get install -y --no-install-recommends %s",
			strings.Join(packages, " "))
	}
	if _, err := exec.LookPath("kubectl"); err != nil {
		return errors.New("a cluster needs kubectl, and Debian's is too old: see https://kubernetes.io/docs/tasks/tools/")
	}
	return nil
}

// MissingPackages returns the Debian packages that still need to be installed. It looks for programs on PATH
// instead of asking dpkg, so that those from Docker's own packages, which conflict with Debian's, are accepted too.
func MissingPackages() []string {
	var packages []string
	for _, prerequisite := range []struct{ program, debianPackage string }{
		{"containerd", "containerd"}, {"runc", "runc"}, {"iptables", "iptables"}, {"ip", "iproute2"},
	} {
		if _, err := exec.LookPath(prerequisite.program); err != nil {
			packages = append(packages, prerequisite.debianPackage)
		}
	}
	if _, err := os.Stat(filepath.Join(cniBinDir, "bridge")); err != nil {
		packages = append(packages, "containernetworking-plugins")
	}
	return packages
}

// Up starts a cluster, after cleaning up what an earlier run left in the same directory. It fails if another
// cluster is running there.
func Up(ctx context.Context, options Options) (_ *Cluster, err error) {
	if err := CheckPrerequisites(); err != nil {
		return nil, err
	}
	if options.Nodes < 0 || options.Nodes > maxNodes {
		return nil, fmt.Errorf("a cluster has 1 to %d nodes, not %d", maxNodes, options.Nodes)
	}
	c := &Cluster{Options: options, dir: options.Dir, startedAt: time.Now()}
	if c.binDir, err = c.buildComponents(ctx); err != nil {
		return nil, err
	}
	if err := c.lockDir(); err != nil {
		return nil, err
	}
	c.cleanUp(ctx)
	for _, dir := range []string{"pid", "log", "etcd"} {
		if err := os.MkdirAll(filepath.Join(c.dir, dir), 0o755); err != nil { // pods read files below c.dir
			return nil, fmt.Errorf("create the cluster directory: %w", err)
		}
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, c.Down(context.WithoutCancel(ctx)))
		}
	}()
	c.createCPUGroups()
	for _, step := range []func(context.Context) error{
		c.createBridge, c.startRegistry, c.startControlPlane, c.startNode, c.startWorkers, c.enforcePolicies,
		c.createStorage,
	} {
		if err := step(ctx); err != nil {
			return nil, err
		}
	}
	c.logProgress("up")
	return c, nil
}

// lockDir takes an exclusive lock on the cluster's directory. It is released by Down or when the process
// exits.
func (c *Cluster) lockDir() error {
	f, err := os.OpenFile(c.dir+".lock", os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return fmt.Errorf("open the cluster's lock file: %w", err)
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return errors.Join(fmt.Errorf("a cluster is already running in %s; stop it first: %w", c.dir, err), f.Close())
	}
	c.lockFile = f
	return nil
}

// Down stops the cluster and reverts its changes to the host.
func (c *Cluster) Down(ctx context.Context) error {
	defer func() {
		_ = os.Remove(c.lockFile.Name())
		_ = c.lockFile.Close()
	}()
	c.cleanUp(ctx)
	if c.registry != nil {
		_ = c.registry.Close()
	}
	c.goroutines.Wait()
	c.logProgress("down")
	if err := os.RemoveAll(c.dir); err != nil {
		return fmt.Errorf("remove the cluster directory: %w", err)
	}
	return nil
}

// LogTails returns the last maxBytesPerLog bytes of each component's log.
func (c *Cluster) LogTails(maxBytesPerLog int) string {
	var b strings.Builder
	entries, _ := os.ReadDir(filepath.Join(c.dir, "log")) // a missing directory has no logs
	for _, entry := range entries {
		raw, err := os.ReadFile(filepath.Join(c.dir, "log", entry.Name()))
		if err == nil {
			fmt.Fprintf(&b, "== %s\n%s\n", entry.Name(), raw[max(len(raw)-maxBytesPerLog, 0):])
		}
	}
	return b.String()
}

// createBridge creates the pod network. The API server, the registry and the kubelet listen on the bridge's
// address.
func (c *Cluster) createBridge(ctx context.Context) error {
	_ = runCommand(ctx, "ip", "link", "del", bridgeName) // left by an earlier run
	for _, args := range [][]string{
		{"ip", "link", "add", bridgeName, "address", bridgeMAC, "type", "bridge"},
		{"ip", "addr", "add", HostIP + "/24", "dev", bridgeName},
		{"ip", "link", "set", bridgeName, "up"},
		// Accept the pods' traffic explicitly, because dockerd, if it is running, makes the host drop
		// forwarded packets by default.
		{"iptables", "-I", "FORWARD", "-i", bridgeName, "-m", "comment", "--comment", "slimfaas-e2e", "-j", "ACCEPT"},
		{"iptables", "-I", "FORWARD", "-o", bridgeName, "-m", "comment", "--comment", "slimfaas-e2e", "-j", "ACCEPT"},
	} {
		if err := runCommand(ctx, args[0], args[1:]...); err != nil {
			return err
		}
	}
	return nil
}
