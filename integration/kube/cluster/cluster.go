// Package cluster runs a real single-node Kubernetes cluster on this machine for end-to-end tests.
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
	// Address is the host's address as seen by pods and the API server. NodePorts listen on it.
	Address = "10.244.0.1"
	// Registry is the address to push images to. Pods refer to them by their Docker Hub names.
	Registry = Address + ":5050"

	bridge         = "kube0"
	podCIDR        = "10.244.0.0/24"
	serviceCIDR    = "10.96.0.0/16"
	serviceAddress = "10.96.0.1"
	nodeName       = "node1"
	cniBinDir      = "/usr/lib/cni"
)

// Options configures a cluster.
type Options struct {
	// Dir holds the state of a run and is removed when the run ends.
	Dir string
	// Cache is the directory that keeps built components between runs.
	Cache string
	// Source is the directory of the components' Go modules.
	Source string
	// Kwok simulates nodes that carry the annotation kwok.x-k8s.io/node: fake.
	Kwok bool
	// StockLimits keeps the controllers' default limit of 20 API requests per second.
	StockLimits bool
	// Progress receives a line for each step. It may be nil.
	Progress io.Writer
}

// Cluster is a running cluster. Call Down to stop it.
type Cluster struct {
	Options
	dir, binDir string
	began       time.Time
	background  sync.WaitGroup
	registry    *http.Server

	mu             sync.Mutex
	running        []process
	originalCgroup string   // the cgroup this process started in; empty while it is still there
	lock           *os.File // held while this process owns the directory
}

func (c *Cluster) logPath(name string) string        { return filepath.Join(c.dir, "log", name+".log") }
func (c *Cluster) kubeconfigPath(name string) string { return filepath.Join(c.dir, name+".kubeconfig") }

// Kubeconfig returns the path of the administrator's kubeconfig.
func (c *Cluster) Kubeconfig() string { return c.kubeconfigPath("admin") }

func (c *Cluster) logProgress(format string, args ...any) {
	if c.Progress != nil {
		fmt.Fprintf(c.Progress, "%6.1fs %s\n", time.Since(c.began).Seconds(), fmt.Sprintf(format, args...))
	}
}

// Missing returns an error that names the prerequisites this machine lacks and how to install them, or nil.
func Missing() error {
	if os.Geteuid() != 0 {
		return errors.New("a cluster needs root: containers, a bridge and iptables are made")
	}
	if packages := MissingPackages(); len(packages) > 0 {
		return fmt.Errorf(
			"a cluster needs more of this machine; install it with: apt-get install -y --no-install-recommends %s",
			strings.Join(packages, " "))
	}
	return nil
}

// MissingPackages returns the Debian packages that still need to be installed. Any program on PATH counts as
// installed, because Debian's kubernetes-client conflicts with the kubectl packages from Google and
// Kubernetes.
func MissingPackages() []string {
	var packages []string
	for _, need := range []struct{ program, debianPackage string }{
		{"containerd", "containerd"}, {"runc", "runc"}, {"iptables", "iptables"}, {"ip", "iproute2"},
		{"kubectl", "kubernetes-client"},
	} {
		if _, err := exec.LookPath(need.program); err != nil {
			packages = append(packages, need.debianPackage)
		}
	}
	if _, err := os.Stat(filepath.Join(cniBinDir, "bridge")); err != nil {
		packages = append(packages, "containernetworking-plugins")
	}
	return packages
}

// Up starts a cluster, after cleaning up what an earlier run left in the same directory. It fails if another
// cluster is running there.
func Up(ctx context.Context, options Options) (up *Cluster, err error) {
	if err := Missing(); err != nil {
		return nil, err
	}
	c := &Cluster{Options: options, dir: options.Dir, began: time.Now()}
	if c.binDir, err = c.buildComponents(ctx); err != nil {
		return nil, err
	}
	if err := c.lockDir(); err != nil {
		return nil, err
	}
	c.cleanUp(ctx)
	for _, dir := range []string{"pid", "log", "etcd"} {
		if err := os.MkdirAll(filepath.Join(c.dir, dir), 0o755); err != nil { // the kubelet's pods read below it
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
		c.createBridge, c.serveImages, c.startControlPlane, c.startNode, c.createStorage,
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
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil { // a descriptor is a small number
		return errors.Join(fmt.Errorf("a cluster is already running in %s; stop it first: %w", c.dir, err), f.Close())
	}
	c.lock = f
	return nil
}

// Down stops the cluster and reverts its changes to the host.
func (c *Cluster) Down(ctx context.Context) error {
	defer func() {
		_ = os.Remove(c.lock.Name())
		_ = c.lock.Close()
	}()
	c.cleanUp(ctx)
	if c.registry != nil {
		_ = c.registry.Close()
	}
	c.background.Wait()
	c.logProgress("down")
	if err := os.RemoveAll(c.dir); err != nil {
		return fmt.Errorf("remove the cluster directory: %w", err)
	}
	return nil
}

// Logs returns up to the given number of bytes from the end of each component's log.
func (c *Cluster) Logs(bytes int) string {
	var b strings.Builder
	entries, _ := os.ReadDir(filepath.Join(c.dir, "log")) // a missing directory has no logs
	for _, entry := range entries {
		raw, err := os.ReadFile(filepath.Join(c.dir, "log", entry.Name()))
		if err == nil {
			fmt.Fprintf(&b, "== %s\n%s\n", entry.Name(), raw[max(len(raw)-bytes, 0):])
		}
	}
	return b.String()
}

// createBridge creates the pod network. The API server, the registry and the kubelet listen on the bridge's
// address.
func (c *Cluster) createBridge(ctx context.Context) error {
	_ = runCommand(ctx, "ip", "link", "del", bridge) // left by an earlier run
	for _, args := range [][]string{
		{"ip", "link", "add", bridge, "type", "bridge"}, {"ip", "addr", "add", Address + "/24", "dev", bridge},
		{"ip", "link", "set", bridge, "up"},
		// If dockerd is running, it drops forwarded packets by default.
		{"iptables", "-I", "FORWARD", "-i", bridge, "-m", "comment", "--comment", "slimfaas-e2e", "-j", "ACCEPT"},
		{"iptables", "-I", "FORWARD", "-o", bridge, "-m", "comment", "--comment", "slimfaas-e2e", "-j", "ACCEPT"},
	} {
		if err := runCommand(ctx, args[0], args[1:]...); err != nil {
			return err
		}
	}
	return nil
}
