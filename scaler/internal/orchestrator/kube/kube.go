package kube

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"

	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/klog/v2"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/events"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/jobs"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/lease"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podlog"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/job"
)

const (
	// ScaleQPS limits the requests per second for scaling. At client-go's default of 5, waking 500 functions
	// would take 100 s.
	ScaleQPS = 200
	// ScaleBurst is the burst size that goes with ScaleQPS.
	ScaleBurst = 400
	// Lease requests have their own rate limit, so that a burst of scale requests cannot delay a renewal
	// until the leadership is lost.
	leaseQPS, leaseBurst = 10, 20
	// Job requests have their own rate limit, so that starting a thousand Jobs does not delay the scale-up of
	// a function.
	jobQPS, jobBurst = 50, 100

	// allNamespaces is the wildcard in Options.Namespaces.
	allNamespaces = "*"
	// namespaceFile is where a pod reads its own namespace.
	namespaceFile = "/var/run/secrets/kubernetes.io/serviceaccount/namespace"
)

// Options configures a Driver.
type Options struct {
	// Kubeconfig is the path of a kubeconfig file. If it is empty, the driver uses the pod's service account,
	// or outside a cluster kubectl's default configuration.
	Kubeconfig string
	// OwnNamespace is the namespace of the SlimFaas installation, which holds its Lease and its pods. It defaults to
	// the pod's namespace, or else the kubeconfig's.
	OwnNamespace string
	// Namespaces are watched for functions. The default is OwnNamespace, and "*" means all namespaces.
	Namespaces []string
	// ServicePorts are the edge ports to allocate for Services. If there are none, no Service is routed.
	ServicePorts function.PortRanges
	// Jobs are the configured jobs, in addition to those defined by CronJobs.
	Jobs job.Configurations
	// JobProblems says what is ignored of the setting that Jobs come from.
	JobProblems []string
	Log         *slog.Logger // nil discards logs
}

// Driver implements orchestrator.Orchestrator and the optional interfaces in driver.go. It only connects its parts.
type Driver struct {
	scope          apiclient.Scope
	servicePorts   function.PortRanges
	client         *apiclient.Client // for watches and scaling
	leaseAPIClient *apiclient.Client // for the Lease and Secrets
	log            *slog.Logger

	informers     *apiclient.Informers
	permissions   *apiclient.Permissions
	events        *events.Recorder
	eventSender   events.Sender
	podLogs       podlog.Reader
	view          *clusterView
	deletionCosts *deletionCosts
	fence         epochFence
	scaler        *workloadScaler
	router        *serviceRouter
	maintainer    *maintainer
	jobs          *jobs.Runner
	followerSlots chan struct{} // has an element for each scale request in flight for a follower
}

var clientLoggerOnce sync.Once

// SetClientLogger sends the messages of client-go to log. That logger is global and has no lock, so call this before
// New. Only the first call has an effect.
func SetClientLogger(log *slog.Logger) {
	clientLoggerOnce.Do(func() { klog.SetSlogLogger(log.With("from", "client-go")) })
}

// New returns a Driver. It does not contact the API server.
func New(options Options) (*Driver, error) {
	log := options.Log
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	config, ownNamespace, err := loadConfig(options)
	if err != nil {
		return nil, err
	}
	watched, err := parseNamespaces(options.Namespaces, ownNamespace)
	if err != nil {
		return nil, err
	}
	api, err := newClients(config)
	if err != nil {
		return nil, err
	}
	scope := apiclient.Scope{
		Own:     ownNamespace,
		Watched: watched,
	}
	return newDriver(options, scope, api, log), nil
}

// clients holds a client for each kind of request that has its own rate limit.
type clients struct{ shared, jobs, events, slices, lease *apiclient.Client }

func newClients(config *rest.Config) (c clients, err error) {
	c.shared, err = apiclient.New(config, ScaleQPS, ScaleBurst, 0)
	if err != nil {
		return c, err
	}
	c.jobs, err = apiclient.New(config, jobQPS, jobBurst, 0)
	if err != nil {
		return c, err
	}
	c.events, err = apiclient.New(config, events.QPS, events.QPS, apiclient.RequestTimeout)
	if err != nil {
		return c, err
	}
	c.slices, err = apiclient.New(config, ScaleQPS, ScaleBurst, apiclient.ShortRequestTimeout)
	if err != nil {
		return c, err
	}
	c.lease, err = apiclient.New(config, leaseQPS, leaseBurst, lease.RequestTimeout)
	return c, err
}

// newDriver builds the parts, each after those that it uses.
func newDriver(options Options, scope apiclient.Scope, api clients, log *slog.Logger) *Driver {
	d := &Driver{
		scope:          scope,
		servicePorts:   options.ServicePorts,
		client:         api.shared,
		leaseAPIClient: api.lease,
		log:            log,
		informers:      &apiclient.Informers{},
		permissions:    apiclient.NewPermissions(log),
		events:         events.NewRecorder(log),
		eventSender: events.Sender{
			Client: api.events,
			Log:    log,
		},
		podLogs:       podlog.Reader{Client: api.jobs},
		deletionCosts: newDeletionCosts(api.shared, log),
		followerSlots: make(chan struct{}, maxFollowerRequests),
	}
	sleeping := newSleepTracker(d.events, log)
	d.view = newClusterView(sleeping, d.events)
	d.scaler = &workloadScaler{
		client:        api.shared,
		permissions:   d.permissions,
		view:          d.view,
		deletionCosts: d.deletionCosts,
		events:        d.events,
	}
	d.router = &serviceRouter{
		ownNamespace: scope.Own,
		servicePorts: options.ServicePorts,
		client:       api.slices,
		permissions:  d.permissions,
		view:         d.view,
		log:          log,
	}
	d.maintainer = &maintainer{
		view:     d.view,
		sleeping: sleeping,
		sleepStore: sleepStore{
			client:    api.shared,
			namespace: scope.Own,
		},
		scaler:      d.scaler,
		permissions: d.permissions,
		events:      d.events,
		log:         log,
	}
	d.jobs = jobs.NewRunner(jobs.Options{
		Scope:        scope,
		Client:       api.jobs,
		SharedClient: api.shared,
		Informers:    d.informers,
		Permissions:  d.permissions,
		Configured:   options.Jobs,
		Problems:     options.JobProblems,
		Log:          log,
	})
	return d
}

// loadConfig returns the client configuration and the namespace that this scaler runs in.
func loadConfig(options Options) (config *rest.Config, ownNamespace string, err error) {
	ownNamespace = options.OwnNamespace
	if options.Kubeconfig == "" {
		config, err = rest.InClusterConfig()
		if err == nil {
			if ownNamespace == "" {
				raw, err := os.ReadFile(namespaceFile)
				if err != nil {
					return nil, "", fmt.Errorf("read the namespace of this pod: %w", err)
				}
				ownNamespace = strings.TrimSpace(string(raw))
			}
			return config, ownNamespace, nil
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
	if ownNamespace == "" {
		ownNamespace, _, err = loader.Namespace()
		if err != nil {
			return nil, "", fmt.Errorf("read the namespace of the kubeconfig: %w", err)
		}
	}
	return config, ownNamespace, nil
}

// parseNamespaces trims and deduplicates the namespaces to watch. It returns ownNamespace if none is
// configured, and a single empty string for the wildcard.
func parseNamespaces(configured []string, ownNamespace string) ([]string, error) {
	var namespaces []string
	for _, name := range configured {
		name = strings.TrimSpace(name)
		if name != "" && !slices.Contains(namespaces, name) {
			namespaces = append(namespaces, name)
		}
	}
	switch {
	case len(namespaces) == 0:
		return []string{ownNamespace}, nil
	case slices.Contains(namespaces, allNamespaces) && len(namespaces) > 1:
		return nil, fmt.Errorf("namespaces %s: %q means all namespaces and cannot be combined with others",
			strings.Join(namespaces, ","), allNamespaces)
	case namespaces[0] == allNamespaces:
		return []string{""}, nil
	}
	return namespaces, nil
}
