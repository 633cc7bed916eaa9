package operate

import (
	"slices"
	"testing"

	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestMostAdvancedSuccessorComesFirst(t *testing.T) {
	t.Parallel()
	leader := &wire.NodeResponse{Cluster: &wire.ClusterResponse{Members: []*wire.Member{{Name: "down", Voter: true}}}}
	var statuses []nodeStatus
	for index, name := range []string{"behind", "ahead", "leaving"} {
		leader.Cluster.Members = append(leader.Cluster.Members, &wire.Member{Name: name, Voter: true})
		cluster := &wire.ClusterResponse{Node: name, AppliedIndex: uint64(index)}
		statuses = append(statuses, nodeStatus{response: &wire.NodeResponse{Cluster: cluster}})
	}
	got, want := listSuccessors(leader, statuses, []string{"leaving"}), []string{"ahead", "behind"}
	if !slices.Equal(got, want) {
		t.Errorf("successors = %v, want %v", got, want)
	}
}
