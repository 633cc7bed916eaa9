package cli

import (
	"fmt"
	"io"

	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/util/printable"
)

// followerRows returns the table of followers, starting with a header.
func followerRows(followers []statusview.Follower) [][]string {
	rows := [][]string{{"FOLLOWER", "STATE", "READY", "KIND", "WHY"}}
	for _, f := range followers {
		rows = append(rows, []string{f.Name, f.State, fmt.Sprintf("%d/%d", f.Ready, f.Replicas), f.Kind, f.Reason})
	}
	return rows
}

// printFollower is `explain` for a follower.
func printFollower(out io.Writer, f statusview.Follower, asJSON bool) error {
	if asJSON {
		return PrintJSON(out, f)
	}
	fmt.Fprintf(out, "%s is a follower: it has no route, and sleeps and wakes with the functions of its namespace.\n",
		printable.Escape(f.Name))
	var rows labeledRows
	rows.add("State", f.State)
	rows.add("Why", f.Reason)
	rows.add("Replicas", fmt.Sprintf("%d ready, of %d while it is awake", f.Ready, f.Replicas))
	rows.add("Kind", f.Kind)
	return PrintTable(out, rows)
}
