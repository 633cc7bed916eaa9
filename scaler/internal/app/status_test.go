package app

import (
	"fmt"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestConfigWarningsFitIntoABusMessage(t *testing.T) {
	t.Parallel()
	const functionCount = 5000
	byFunction := map[string][]string{}
	for i := range functionCount {
		byFunction[fmt.Sprint("f", i)] = []string{"SlimFaas/ReplicaMin is unknown"}
	}
	list := listConfigWarnings(nil, byFunction, map[string][]string{"backup": {"unknown"}})
	listed := len(list.GetWarnings())
	if listed == 0 || listed+int(list.GetOmitted()) != functionCount+1 || proto.Size(list) > wire.MaxInlineRecord {
		t.Errorf("%d listed and %d omitted in %d bytes", listed, list.GetOmitted(), proto.Size(list))
	}
}
