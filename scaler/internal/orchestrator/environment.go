package orchestrator

// An Environment is a Kubernetes namespace that is annotated, or has an annotated workload or CronJob. It is
// immutable.
type Environment struct {
	Namespace string
	// IsEnding is true once nothing in it is annotated. It then has only the pods from before, until they have ended.
	IsEnding bool
	// IsPreview is true if an unassigned caller's short name must never mean it.
	IsPreview bool
	// Pods holds the addresses of all of its pods, including replicas and job runs.
	Pods Identity
	// AwaitedPods holds the pods that may already use an address that is not reported yet, by name.
	AwaitedPods map[string]*Identity
}

// An EnvironmentLister is an Orchestrator that keeps namespaces apart.
type EnvironmentLister interface {
	// Environments returns the environments by namespace, as of the last complete listing or later. One that has not
	// changed keeps its pointer.
	Environments() map[string]*Environment
	// UnassignedAddresses returns the IP addresses of nodes and of the running pods of no environment, and those that pods
	// have released recently. It walks all pods.
	UnassignedAddresses() (known, released []string)
	// UnassignedPods returns the IP addresses of the pods of no environment, outside SlimFaas's own namespace. It walks
	// all pods only after one has changed. The caller must not modify the result.
	UnassignedPods() []string
}

// An EnvironmentSink is a Sink that is told when the result of Environments or Followers changes.
type EnvironmentSink interface {
	EnvironmentsChanged()
}
