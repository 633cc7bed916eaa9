package cluster

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// The Kubernetes version that the components are built from.
const (
	kubernetesVersion = "1.34.4"
	kubernetesMinor   = "34"
)

// kubeallComponents are the components that are linked into a single binary, kubeall. Like BusyBox, it runs
// the component whose name it was invoked by, so each component gets a symbolic link to it.
var kubeallComponents = []string{
	"etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler", "kubelet", "kube-proxy",
}

// buildComponents builds the cluster's binaries, unless they are cached, and returns their directory. The
// cache is keyed by a hash of the files in c.Source, and by c.Prebuilt.
func (c *Cluster) buildComponents(ctx context.Context) (string, error) {
	sum, err := hashDir(c.Source)
	if err != nil {
		return "", fmt.Errorf("read the components' modules: %w", err)
	}
	cacheKey := sum[:16]
	if c.Prebuilt != "" {
		cacheKey += fmt.Sprintf("-%.8x", sha256.Sum256([]byte("all but etcd: "+c.Prebuilt)))
	}
	cacheDir := filepath.Join(c.Cache, cacheKey)
	if err := os.MkdirAll(cacheDir, 0o755); err != nil { // nothing in the cache is secret
		return "", fmt.Errorf("make the cache of components: %w", err)
	}
	if c.Prebuilt != "" {
		if err := linkPrebuilt(c.Prebuilt, cacheDir); err != nil {
			return "", err
		}
	}
	tempDir, err := os.MkdirTemp(cacheDir, "build") // another cluster may be building concurrently
	if err != nil {
		return "", fmt.Errorf("create the build directory: %w", err)
	}
	defer func() { _ = os.RemoveAll(tempDir) }()
	versionPackage := "k8s.io/component-base/version"
	for _, component := range []struct{ name, dir, pkg, ldflags string }{
		{"pause", "../cmd/pause", ".", "-s -w"},
		{"dns", "dns", ".", "-s -w"},
		{policyEnforcer, policyEnforcer, ".", "-s -w"},
		// kwok (Kubernetes WithOut Kubelet) simulates nodes. It is built only if c.Kwok is set.
		{"kwok", "kwok", "sigs.k8s.io/kwok/cmd/kwok", "-s -w"},
		// The API server serves streaming lists only on etcd 3.4.31, 3.5.13 or later, which conda-forge lacks.
		{"etcd", "kubeall", "go.etcd.io/etcd/server/v3", "-s -w"},
		{"kubeall", "kubeall", ".", strings.Join([]string{
			"-s -w -X " + versionPackage + ".gitVersion=v" + kubernetesVersion, versionPackage + ".gitMajor=1",
			versionPackage + ".gitMinor=" + kubernetesMinor,
			versionPackage + ".gitTreeState=clean", versionPackage + ".gitCommit=goproxy",
			versionPackage + ".buildDate=1970-01-01T00:00:00Z",
		}, " -X ")},
	} {
		if component.name == "kwok" && !c.Kwok {
			continue
		}
		if component.name == policyEnforcer && !c.NetworkPolicies {
			continue
		}
		if (component.name == "kubeall" && c.Prebuilt != "") || (component.name == "etcd" && c.Prebuilt == "") {
			continue
		}
		binary := filepath.Join(cacheDir, component.name)
		if _, err := os.Stat(binary); err == nil {
			continue
		}
		c.logProgress("building %s (once; the cluster's own components take some minutes)", component.name)
		buildCmd := exec.CommandContext(ctx, "go", "build", "-tags", "grpcnotrace", "-ldflags", component.ldflags, "-o",
			filepath.Join(tempDir, component.name), component.pkg)
		buildCmd.Dir = filepath.Join(c.Source, component.dir)
		buildCmd.Env = append(os.Environ(), "GOWORK=off", "GOFLAGS=-buildvcs=false -mod=mod -trimpath", "CGO_ENABLED=0")
		if out, err := buildCmd.CombinedOutput(); err != nil {
			return "", fmt.Errorf("build %s: %w: %s", component.name, err, out)
		}
		if err := os.Rename(filepath.Join(tempDir, component.name), binary); err != nil {
			return "", fmt.Errorf("move %s into the cache: %w", component.name, err)
		}
	}
	for _, name := range kubeallComponents {
		link := filepath.Join(cacheDir, name)
		if _, err := os.Lstat(link); err != nil {
			if err := os.Symlink("kubeall", link); err != nil && !errors.Is(err, os.ErrExist) {
				return "", fmt.Errorf("link %s to the multi-call binary: %w", name, err)
			}
		}
	}
	return cacheDir, nil
}

// linkPrebuilt links the programs in prebuiltDir, apart from etcd, into cacheDir under the names that their source
// builds have.
func linkPrebuilt(prebuiltDir, cacheDir string) error {
	programs := map[string]string{"dns": "coredns"}
	for _, name := range kubeallComponents {
		programs[name] = name
	}
	delete(programs, "etcd")
	for name, program := range programs {
		target, err := filepath.Abs(filepath.Join(prebuiltDir, program))
		if err == nil {
			_, err = os.Stat(target)
		}
		if err != nil {
			return fmt.Errorf("find the prebuilt %s (without -prebuilt, it is built from source): %w", program, err)
		}
		if err := os.Symlink(target, filepath.Join(cacheDir, name)); err != nil && !errors.Is(err, os.ErrExist) {
			return fmt.Errorf("link the prebuilt %s: %w", program, err)
		}
	}
	return nil
}

// hashDir returns a SHA-256 hash of the names and contents of all files under dir.
func hashDir(dir string) (string, error) {
	sum := sha256.New()
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		raw, err := os.ReadFile(path)
		if err == nil {
			relativePath, _ := filepath.Rel(dir, path)
			fmt.Fprintf(sum, "%s %d\n", relativePath, len(raw))
			sum.Write(raw)
		}
		return err
	})
	return hex.EncodeToString(sum.Sum(nil)), err
}
