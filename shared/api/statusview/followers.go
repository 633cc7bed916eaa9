package statusview

// Follower is a Kubernetes workload that is no function, but sleeps and wakes with the functions of its namespace.
type Follower struct {
	Name  string `json:"Name"`  // name.namespace
	Kind  string `json:"Kind"`  // Deployment or StatefulSet
	State string `json:"State"` // Ready, Starting, Failing, Asleep or Stopped
	Ready int    `json:"Ready"` // ready replicas
	// Replicas is the count that it has, or returns to when it wakes.
	Replicas int    `json:"Replicas"`
	Reason   string `json:"Reason"` // explains State
}
