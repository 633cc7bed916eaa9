package cluster

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"time"
)

// featureGatesFlag lets a HorizontalPodAutoscaler scale to zero replicas, which Kubernetes allows by default
// from release 1.37.
const featureGatesFlag = "--feature-gates=HPAScaleToZero=true"

// startControlPlane starts etcd, the API server, kube-controller-manager (named "kcm" in logs and PID files),
// the scheduler and, if requested, the node simulator kwok.
func (c *Cluster) startControlPlane(ctx context.Context) error {
	if err := c.writeCredentials(); err != nil {
		return err
	}
	etcdFlags := []string{
		"--name=e", "--data-dir=" + filepath.Join(c.dir, "etcd"), "--log-level=warn", "--unsafe-no-fsync",
		"--listen-client-urls=http://127.0.0.1:2379", "--advertise-client-urls=http://127.0.0.1:2379",
		"--listen-peer-urls=http://127.0.0.1:2380", "--initial-advertise-peer-urls=http://127.0.0.1:2380",
		"--initial-cluster=e=http://127.0.0.1:2380",
	}
	if err := c.startComponent("etcd", c.binaryPath("etcd"), etcdFlags...); err != nil {
		return err
	}
	if err := c.waitFor(ctx, 30*time.Second, "etcd is healthy",
		httpHealthCheck("http://127.0.0.1:2379/health")); err != nil {
		return err
	}
	if err := c.StartAPIServer(ctx); err != nil {
		return err
	}
	var rateLimitFlags []string
	// Unless the default API rate limits are wanted, raise them so that they do not slow down the tests.
	if !c.StockLimits {
		rateLimitFlags = []string{"--kube-api-qps=1000", "--kube-api-burst=2000"}
	}
	controllerManagerFlags := append([]string{
		"--kubeconfig=" + c.kubeconfigPath("kcm"), "--authentication-kubeconfig=" + c.kubeconfigPath("kcm"),
		"--authorization-kubeconfig=" + c.kubeconfigPath("kcm"),
		"--bind-address=127.0.0.1", "--use-service-account-credentials=true", featureGatesFlag,
		"--service-account-private-key-file=" + c.pkiPath("sa.key"),
		"--root-ca-file=" + c.pkiPath("ca.crt"), "--leader-elect=false",
	}, rateLimitFlags...)
	if rateLimitFlags != nil {
		controllerManagerFlags = append(controllerManagerFlags, "--concurrent-deployment-syncs=20",
			"--concurrent-replicaset-syncs=20")
	}
	if err := c.startComponent("kcm", c.binaryPath("kube-controller-manager"), controllerManagerFlags...); err != nil {
		return err
	}
	if err := c.startComponent("scheduler", c.binaryPath("kube-scheduler"), append([]string{
		"--kubeconfig=" + c.kubeconfigPath("scheduler"), "--authentication-kubeconfig=" + c.kubeconfigPath("scheduler"),
		"--authorization-kubeconfig=" + c.kubeconfigPath("scheduler"), "--bind-address=127.0.0.1", "--leader-elect=false",
	}, rateLimitFlags...)...); err != nil {
		return err
	}
	if err := c.waitFor(ctx, time.Minute, "the default service account is there", func(ctx context.Context) error {
		return c.Kubectl(ctx, "get", "serviceaccount", "default")
	}); err != nil {
		return err
	}
	if !c.Kwok {
		return nil
	}
	return c.startComponent("kwok", c.binaryPath("kwok"), "--config="+filepath.Join(c.Source, "kwok", "stages.yaml"),
		"--kubeconfig="+c.kubeconfigPath("kwok"),
		"--manage-all-nodes=false", "--node-lease-duration-seconds=40",
		"--manage-nodes-with-annotation-selector=kwok.x-k8s.io/node=fake",
		"--node-ip="+HostIP, "--cidr=10.250.0.0/16")
}

// StartAPIServer starts the API server, or restarts it after StopComponent, and waits until it is ready.
func (c *Cluster) StartAPIServer(ctx context.Context) error {
	if err := c.startComponent("apiserver", c.binaryPath("kube-apiserver"), "--etcd-servers=http://127.0.0.1:2379",
		"--bind-address="+HostIP, "--advertise-address="+HostIP, "--secure-port=6443",
		"--service-cluster-ip-range="+serviceCIDR,
		featureGatesFlag, "--authorization-mode=Node,RBAC", "--allow-privileged=true",
		"--token-auth-file="+c.pkiPath("tokens.csv"), "--client-ca-file="+c.pkiPath("ca.crt"),
		"--tls-cert-file="+c.pkiPath("apiserver.crt"), "--tls-private-key-file="+c.pkiPath("apiserver.key"),
		"--kubelet-client-certificate="+c.pkiPath("kubelet-client.crt"),
		"--kubelet-client-key="+c.pkiPath("kubelet-client.key"),
		"--kubelet-certificate-authority="+c.pkiPath("ca.crt"), "--kubelet-preferred-address-types=InternalIP",
		"--requestheader-client-ca-file="+c.pkiPath("ca.crt"), "--requestheader-allowed-names=front-proxy-client",
		"--requestheader-username-headers=X-Remote-User", "--requestheader-group-headers=X-Remote-Group",
		"--requestheader-extra-headers-prefix=X-Remote-Extra-",
		"--service-account-issuer=https://kubernetes.default.svc", "--service-account-key-file="+c.pkiPath("sa.pub"),
		"--service-account-signing-key-file="+c.pkiPath("sa.key")); err != nil {
		return err
	}
	return c.waitFor(ctx, time.Minute, "the API server is ready", func(ctx context.Context) error {
		return c.Kubectl(ctx, "get", "--raw", "/readyz")
	})
}

// StopComponent stops the named component, such as "apiserver" or "kubelet".
func (c *Cluster) StopComponent(name string) {
	if p, found := c.readPIDFiles()[name]; found {
		p.stop(10 * time.Second)
	}
}

// Kubectl runs kubectl as the administrator.
func (c *Cluster) Kubectl(ctx context.Context, args ...string) error {
	out, err := exec.CommandContext(ctx, "kubectl",
		append([]string{"--kubeconfig", c.Kubeconfig()}, args...)...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("kubectl: %w: %s", err, out)
	}
	return nil
}

func (c *Cluster) binaryPath(name string) string { return filepath.Join(c.binDir, name) }
func (c *Cluster) pkiPath(name string) string    { return filepath.Join(c.dir, "pki", name) }

var errUnhealthy = errors.New("not healthy yet")

func httpHealthCheck(url string) func(context.Context) error {
	return func(ctx context.Context) error {
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
		if err != nil {
			return err
		}
		resp, err := http.DefaultClient.Do(request)
		if err != nil {
			return err
		}
		_ = resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			return errUnhealthy
		}
		return nil
	}
}
