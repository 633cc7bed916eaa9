package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/shared/api/statusview"
)

// clusterCommand returns the `cluster` command, which lists the processes of an installation: the queue
// nodes, which store its state, the leading scaler, which decides replica counts, and the edges, which proxy
// calls.
func (cs commandSet) clusterCommand() *cobra.Command {
	c := &cobra.Command{
		Use:        "cluster",
		SuggestFor: []string{"info"},
		Short:      "Show the edges, queue nodes and leaders",
		Long: `Show the components of the installation: the edges, which proxy calls, the queue nodes, which store the
state, and the leading scaler, which sets replica counts.`,
		Example: cs.examples(
			"cluster",
			"cluster -n slimfaas  # on Kubernetes"),
		Args: ArgsBetween(0, 0, ""),
	}
	asJSON := JSONFlag(c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		return cs.withEdge(c, func(ctx context.Context, e *Edge) error {
			var resp json.RawMessage
			err := e.DoJSON(ctx, http.MethodGet, "/cluster", nil, &resp)
			switch {
			case isNotFound(err):
				return e.operatorOnlyError()
			case err != nil:
				return err
			case *asJSON:
				return PrintJSON(c.OutOrStdout(), resp)
			}
			var cluster statusview.Cluster
			if err := json.Unmarshal(resp, &cluster); err != nil {
				return fmt.Errorf("decoding the cluster status: %w", err)
			}
			var nodes, edges []string
			for _, member := range cluster.Queue.Members {
				if !member.IsVoter {
					member.Name += " (non-voter)"
				}
				nodes = append(nodes, member.Name)
			}
			for _, edge := range cluster.Edges {
				edges = append(edges, edge.Name)
			}
			const noLeader = "none; run `queue status` on a queue node (" + repositoryURL +
				"docs/operations/queue-recovery.md)"
			return PrintTable(c.OutOrStdout(), [][]string{
				{"endpoint", e.url},
				{"installation", cluster.Installation},
				{"queue nodes", strings.Join(nodes, ", ")},
				{"queue leader", cmp.Or(cluster.Queue.Leader, noLeader)},
				{"scaler leader", cmp.Or(cluster.Scaler.Leader, "none; functions do not scale to zero")},
				{"edges", cmp.Or(strings.Join(edges, ", "), "unknown: the queue has no leader")},
			})
		})
	}
	return c
}
