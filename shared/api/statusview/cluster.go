package statusview

// Cluster is the response of /cluster.
type Cluster struct {
	Installation string        `json:"Installation"`
	Queue        ClusterQueue  `json:"Queue"`
	Scaler       ClusterScaler `json:"Scaler"`
	Edges        []ClusterEdge `json:"Edges"` // null if the queue's list of connected edges could not be read
}

// ClusterQueue is the state of the queue's Raft cluster.
type ClusterQueue struct {
	Node         string          `json:"Node"`   // the node that responded
	Leader       string          `json:"Leader"` // empty if unknown
	Term         uint64          `json:"Term"`
	AppliedIndex uint64          `json:"AppliedIndex"`
	CommitIndex  uint64          `json:"CommitIndex"`
	Members      []ClusterMember `json:"Members"`
}

// ClusterMember is one node of the queue.
type ClusterMember struct {
	Name        string `json:"Name"`
	RaftAddress string `json:"RaftAddress"`
	APIAddress  string `json:"ApiAddress"`
	IsVoter     bool   `json:"Voter"`
}

// ClusterScaler names the leading scaler.
type ClusterScaler struct {
	Leader string `json:"Leader"` // empty if no leading scaler is known
	Epoch  uint64 `json:"Epoch"`  // election term of the scaler that published the function table
}

// ClusterEdge is an edge that is connected to the queue.
type ClusterEdge struct {
	Name    string `json:"Name"`
	Session uint64 `json:"Session"` // ID of the edge's session in the queue
	Address string `json:"Address"`
}
