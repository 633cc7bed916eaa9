package data

import (
	"fmt"
	"strings"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
)

var tablePaths = map[table]string{tableSets: "sets", tableHashsets: "hashsets", tableFiles: "files"}

// VisitPayloads implements fsm.PayloadOwner.
func (s *State) VisitPayloads(visit fsm.PayloadVisitor) {
	for t := tableSets; t <= tableDeletedFiles; t++ {
		var item Item
		name := func() string { return describeItem(t, item.Key) }
		for r := range s.indexes[t].recordsFrom("") {
			item, _ = r.decodeItem()
			if item.Seq != 0 {
				visit(item.Seq, item.Parts, name)
			}
		}
	}
}

func describeItem(t table, key string) string {
	path, ok := tablePaths[t]
	if !ok {
		return "an incomplete or deleted file"
	}
	namespace, id, _ := strings.Cut(key, "\x00")
	if namespace != "" {
		return fmt.Sprintf("/data/%s/%s in namespace %s", path, id, namespace)
	}
	return fmt.Sprintf("/data/%s/%s", path, id)
}
