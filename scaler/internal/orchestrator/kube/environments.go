package kube

import (
	"iter"
	"maps"
	"slices"

	batchv1 "k8s.io/api/batch/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/jobs"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/util/boundedmap"
)

const (
	kindCronJob = "CronJob"
	kindJob     = "Job"
)

// environments tracks the namespaces that are environments. It is part of a clusterCache, and stays empty if a single
// namespace is watched.
type environments struct {
	byNamespace map[string]*environment
	hasChanged  bool // since the sink was last told
	// unassignedPods is the last result of unassignedPodsOutside, or nil after a change.
	unassignedPods []string
	// usedIPs has the addresses that pods of any namespace have shown recently.
	usedIPs boundedmap.Map[string, struct{}]
}

// usedIPCount is how many addresses of pods are remembered at least.
const usedIPCount = 16384

type environment struct {
	// declarers holds the annotated objects that make the namespace an environment.
	declarers map[workloadRef]bool
	// lastPods holds the names of the pods that outlive the last declarer. When a namespace is deleted, its Deployments
	// may go first, and its pods must not become unassigned callers then.
	lastPods map[string]bool
	built    *orchestrator.Environment // nil after a change
}

// setDeclarer records whether an object makes its namespace an environment.
func (cluster *clusterCache) setDeclarer(r workloadRef, isDeclarer bool) {
	e := cluster.environments.byNamespace[r.namespace]
	if cluster.namespace != "" || isDeclarer == (e != nil && e.declarers[r]) {
		return
	}
	if e == nil {
		e = &environment{declarers: map[workloadRef]bool{}}
		cluster.environments.byNamespace[r.namespace] = e
	}
	e.declarers[r] = true
	e.lastPods = nil
	if !isDeclarer {
		delete(e.declarers, r)
	}
	if len(e.declarers) == 0 {
		e.lastPods = map[string]bool{}
		for name := range cluster.namespacePods[r.namespace] {
			e.lastPods[name] = true
		}
	}
	cluster.invalidateEnvironment(r.namespace)
}

// noteEnvironmentPod is called after a pod's entry in namespacePods has changed.
func (cluster *clusterCache) noteEnvironmentPod(pod objectName) {
	e := cluster.environments.byNamespace[pod.namespace]
	if e != nil && cluster.namespacePods[pod.namespace][pod.name] == nil {
		delete(e.lastPods, pod.name)
	}
	cluster.invalidateEnvironment(pod.namespace)
}

// invalidateEnvironment notes a change in a namespace, and forgets an environment of which nothing is left.
func (cluster *clusterCache) invalidateEnvironment(namespace string) {
	cluster.environments.unassignedPods = nil
	e := cluster.environments.byNamespace[namespace]
	if e == nil {
		return
	}
	e.built = nil
	cluster.environments.hasChanged = true
	if len(e.declarers)+len(e.lastPods) == 0 {
		delete(cluster.environments.byNamespace, namespace)
	}
}

// inheritEnvironments keeps the pods of the environments that have ended before or between two complete listings, and
// the addresses that pods have used. previous may be nil.
func (cluster *clusterCache) inheritEnvironments(previous *clusterCache) {
	if previous == nil {
		return
	}
	cluster.noteUsedIPs(slices.Collect(previous.environments.usedIPs.Keys()))
	for namespace, old := range previous.environments.byNamespace {
		if cluster.environments.byNamespace[namespace] != nil {
			continue
		}
		e := &environment{declarers: map[workloadRef]bool{}, lastPods: map[string]bool{}}
		for name := range cluster.namespacePods[namespace] {
			if old.lists(name) && previous.namespacePods[namespace][name] != nil {
				e.lastPods[name] = true
			}
		}
		cluster.environments.byNamespace[namespace] = e
		cluster.invalidateEnvironment(namespace)
	}
}

func (e *environment) lists(pod string) bool { return len(e.declarers) > 0 || e.lastPods[pod] }

func (cluster *clusterCache) buildEnvironment(namespace string, e *environment) *orchestrator.Environment {
	built := &orchestrator.Environment{
		Namespace:   namespace,
		IsEnding:    len(e.declarers) == 0,
		IsPreview:   cluster.isPreview(namespace),
		AwaitedPods: map[string]*orchestrator.Identity{},
	}
	pods := cluster.namespacePods[namespace]
	for _, name := range slices.Sorted(maps.Keys(pods)) {
		if !e.lists(name) {
			continue
		}
		built.Pods.Addresses = append(built.Pods.Addresses, pods[name].Addresses...)
		if pods[name].IsPending {
			built.AwaitedPods[name] = pods[name]
		}
	}
	return built
}

func (cluster *clusterCache) buildEnvironments() map[string]*orchestrator.Environment {
	all := make(map[string]*orchestrator.Environment, len(cluster.environments.byNamespace))
	for namespace, e := range cluster.environments.byNamespace {
		if e.built == nil {
			e.built = cluster.buildEnvironment(namespace, e)
		}
		all[namespace] = e.built
	}
	return all
}

// unassignedAddresses yields the addresses of the pods that belong to no environment, each with its namespace.
func (cluster *clusterCache) unassignedAddresses() iter.Seq2[string, orchestrator.OwnAddress] {
	return func(yield func(string, orchestrator.OwnAddress) bool) {
		for namespace, pods := range cluster.namespacePods {
			e := cluster.environments.byNamespace[namespace]
			for name, pod := range pods {
				for _, address := range pod.Addresses {
					if (e == nil || !e.lists(name)) && !yield(namespace, address) {
						return
					}
				}
			}
		}
	}
}

// unassignedPodIPs returns the addresses of the pods that belong to no environment. It leaves out stopping pods, whose
// addresses are about to be reassigned.
func (cluster *clusterCache) unassignedPodIPs() (ips []string) {
	for _, address := range cluster.unassignedAddresses() {
		if address.ExpiresAt.IsZero() {
			ips = append(ips, address.IP)
		}
	}
	return ips
}

// unassignedPodsOutside is like unassignedPodIPs, without SlimFaas's own namespace. It includes stopping pods, because
// only another pod can get their addresses.
func (cluster *clusterCache) unassignedPodsOutside(ownNamespace string) []string {
	if cluster.environments.unassignedPods == nil {
		ips := []string{}
		for namespace, address := range cluster.unassignedAddresses() {
			if namespace != ownNamespace {
				ips = append(ips, address.IP)
			}
		}
		cluster.environments.unassignedPods = ips
	}
	return cluster.environments.unassignedPods
}

// noteUsedIPs remembers the addresses that a pod has, or has had.
func (cluster *clusterCache) noteUsedIPs(ips []string) {
	if cluster.namespace != "" {
		return
	}
	cluster.environments.usedIPs.Size = usedIPCount
	for _, ip := range ips {
		cluster.environments.usedIPs.Set(ip, struct{}{})
	}
}

// releasedIPs returns the addresses that pods have had recently, and that none has now.
func (cluster *clusterCache) releasedIPs() []string {
	return slices.DeleteFunc(slices.Collect(cluster.environments.usedIPs.Keys()), cluster.claims.IsClaimed)
}

// cronJobResources returns the CronJobs that may declare environments. The watch of jobs cannot tell: it runs only on
// the leader, and after its first function table. Where jobs are not allowed, a CronJob declares nothing.
func (s *watchSession) cronJobResources() (resources []watchedResource) {
	if s.scope.Single() != "" {
		return nil
	}
	namespaces := s.scope.Watched
	if namespaces[0] == "" && s.scope.Own != "" { // see jobNamespaces in package jobs
		namespaces = []string{"", s.scope.Own}
	}
	for _, namespace := range namespaces {
		resources = append(resources, watchedResource{
			ResourceClient: apiclient.ResourceClient{
				Client:    s.client.Batch,
				Resource:  "cronjobs",
				Namespace: namespace,
			},
			group:         "batch",
			exampleObject: &batchv1.CronJob{},
			trim:          trimCronJobToMetadata,
			put: func(o any) []workloadRef {
				c := o.(*batchv1.CronJob)
				s.sessionCache.setDeclarer(workloadRef{c.Namespace, kindCronJob, c.Name}, job.IsJob(c.Annotations))
				return nil
			},
			remove: func(namespace, name string) []workloadRef {
				s.sessionCache.setDeclarer(workloadRef{namespace, kindCronJob, name}, false)
				return nil
			},
		})
	}
	return resources
}

func trimCronJobToMetadata(object any) (any, error) {
	if c, ok := object.(*batchv1.CronJob); ok {
		c.Spec = batchv1.CronJobSpec{}
	}
	return jobs.TrimCronJob(object)
}
