// Package kube is the orchestrator driver for Kubernetes. It watches Deployments, StatefulSets, their pods,
// Services and autoscalers, and modifies workloads only through the scale subresource (ADR 23). Given the
// permissions, it also records Events and runs jobs.
//
// A session is one list-and-watch of all resources, which lasts until a watch fails. The view is the
// in-memory state that a session builds, and from which orchestrator.Workload values are derived.
package kube

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/klog/v2"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/notify"
)

const (
	// ScaleQPS limits the requests per second for scaling. At client-go's default of 5, waking 500 functions
	// would take 100 s.
	ScaleQPS = 200
	// ScaleBurst is the burst size that goes with ScaleQPS.
	ScaleBurst = 400
	// Lease requests have their own rate limit, so that a burst of wakes cannot cost the leadership.
	leaseQPS, leaseBurst = 10, 20
	// Job requests have their own rate limit, so that a thousand runs do not delay a wake.
	jobQPS, jobBurst = 50, 100
	// requestTimeout bounds every request except watches.
	requestTimeout = 10 * time.Second

	userAgent = "slimfaas-scaler"
	// allNamespaces is the wildcard in SCALER_NAMESPACES.
	allNamespaces = "*"
	// namespaceFile is where a pod reads its own namespace.
	namespaceFile = "/var/run/secrets/kubernetes.io/serviceaccount/namespace" //nolint:gosec // a path
)

// Options configures a Driver.
type Options struct {
	// Kubeconfig is the path of a kubeconfig file. If it is empty, the driver uses the pod's service account,
	// or outside a cluster kubectl's default configuration.
	Kubeconfig string
	// Own is the namespace of the SlimFaas installation, which holds its Lease and its pods. It defaults to
	// the pod's namespace, or else the kubeconfig's.
	Own string
	// Namespaces are watched for functions. The default is Own, and "*" means all namespaces.
	Namespaces []string
	// Jobs are the configured jobs, in addition to those defined by CronJobs.
	Jobs job.Configurations
	Log  *slog.Logger // nil discards logs
}

// Driver implements orchestrator.Orchestrator.
type Driver struct {
	ownNamespace   string
	namespaces     []string // a single empty string means all namespaces
	client         *client  // for watches and scaling
	leaseAPI       *client  // for the Lease and Secrets
	jobClient      *client
	eventClient    *client
	configuredJobs job.Configurations
	log            *slog.Logger
	listCount      atomic.Uint64

	mu                     sync.Mutex
	view                   *view           // nil until the first listing completes
	session                *session        // nil unless a session is synced
	published              map[ref]bool    // workloads that the sink may know
	epoch                  uint64          // highest leader epoch seen
	loggedPermissions      map[string]bool // see logMissingPermission
	permissionPollInterval time.Duration   // overridden by tests
	// forbiddenSince has an entry for each namespace that was once readable: the time since which listing it
	// has been forbidden, or zero. Only the Watch goroutine uses it.
	forbiddenSince map[string]time.Time
	markedPods     map[string]time.Time // when each pod got a low deletion cost, by namespace/name
	sleeping       sleepRecords
	reported       map[ref]reportedProblems // nil unless this scaler leads

	sleepChanged  notify.Signal // a sleep record may need saving, or its workload restoring
	pendingEvents chan *corev1.Event

	runMu            sync.Mutex
	activeRunSession *runSession // nil unless a run session is synced
}

var _ orchestrator.Orchestrator = (*Driver)(nil)

// New returns a Driver. It does not contact the API server.
func New(options Options) (*Driver, error) {
	log := options.Log
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	klog.SetSlogLogger(log.With("from", "client-go"))
	config, own, err := loadConfig(options)
	if err != nil {
		return nil, err
	}
	d := &Driver{
		ownNamespace:           own,
		log:                    log,
		configuredJobs:         options.Jobs,
		permissionPollInterval: defaultPermissionPollInterval,
		published:              map[ref]bool{},
		loggedPermissions:      map[string]bool{},
		forbiddenSince:         map[string]time.Time{},
		markedPods:             map[string]time.Time{},
		sleeping:               sleepRecords{},
		sleepChanged:           notify.New(),
		pendingEvents:          make(chan *corev1.Event, maxPendingEvents),
	}
	d.namespaces, err = parseNamespaces(options.Namespaces, own)
	if err != nil {
		return nil, err
	}
	d.client, err = newClient(config, ScaleQPS, ScaleBurst, 0)
	if err != nil {
		return nil, err
	}
	d.jobClient, err = newClient(config, jobQPS, jobBurst, 0)
	if err != nil {
		return nil, err
	}
	d.eventClient, err = newClient(config, eventQPS, eventQPS, requestTimeout)
	if err != nil {
		return nil, err
	}
	d.leaseAPI, err = newClient(config, leaseQPS, leaseBurst, leaseTimeout)
	if err != nil {
		return nil, err
	}
	return d, nil
}

// loadConfig returns the client configuration and the namespace that this scaler runs in.
func loadConfig(options Options) (config *rest.Config, own string, err error) {
	own = options.Own
	if options.Kubeconfig == "" {
		config, err = rest.InClusterConfig()
		if err == nil {
			if own == "" {
				raw, err := os.ReadFile(namespaceFile)
				if err != nil {
					return nil, "", fmt.Errorf("read the namespace of this pod: %w", err)
				}
				own = strings.TrimSpace(string(raw))
			}
			return config, own, nil
		}
		if !errors.Is(err, rest.ErrNotInCluster) {
			return nil, "", fmt.Errorf("read the service account of this pod: %w", err)
		}
	}
	rules := clientcmd.NewDefaultClientConfigLoadingRules()
	rules.ExplicitPath = options.Kubeconfig
	loader := clientcmd.NewNonInteractiveDeferredLoadingClientConfig(rules, &clientcmd.ConfigOverrides{})
	config, err = loader.ClientConfig()
	if err != nil {
		return nil, "", fmt.Errorf("find the API server: neither a pod's service account nor a kubeconfig: %w", err)
	}
	if own == "" {
		own, _, err = loader.Namespace()
		if err != nil {
			return nil, "", fmt.Errorf("read the namespace of the kubeconfig: %w", err)
		}
	}
	return config, own, nil
}

// parseNamespaces trims and deduplicates the namespaces to watch. It returns own for none, and a single empty
// string for the wildcard.
func parseNamespaces(wanted []string, own string) ([]string, error) {
	var all []string
	for _, name := range wanted {
		name = strings.TrimSpace(name)
		if name != "" && !slices.Contains(all, name) {
			all = append(all, name)
		}
	}
	switch {
	case len(all) == 0:
		return []string{own}, nil
	case slices.Contains(all, allNamespaces) && len(all) > 1:
		return nil, fmt.Errorf("namespaces %s: %q stands for all of them and goes with no other",
			strings.Join(all, ","), allNamespaces)
	case all[0] == allNamespaces:
		return []string{""}, nil
	}
	return all, nil
}

// Namespace returns the namespace that this scaler runs in.
func (d *Driver) Namespace() string { return d.ownNamespace }

// Watched returns the namespaces of the functions, or "*" for all.
func (d *Driver) Watched() []string {
	if len(d.namespaces) == 1 && d.namespaces[0] == "" {
		return []string{allNamespaces}
	}
	return d.namespaces
}

// Lists returns the number of full listings requested from the API server so far.
func (d *Driver) Lists() uint64 { return d.listCount.Load() }

// singleNamespace returns the watched namespace if there is exactly one, and otherwise "".
func (d *Driver) singleNamespace() string {
	if len(d.namespaces) == 1 {
		return d.namespaces[0]
	}
	return ""
}
