package functiontable

import (
	"testing"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// web waits for api, which waits for db.
func TestOnlyAStartingDependencyHoldsCallsBack(t *testing.T) {
	for name, c := range map[string]struct {
		db   *wire.FunctionRecord
		want bool
	}{
		"starting":             {&wire.FunctionRecord{DesiredReplicas: 1}, true},
		"waiting for its turn": {&wire.FunctionRecord{GroupHolder: "other"}, true},
		"crashing":             {&wire.FunctionRecord{DesiredReplicas: 1, LastFailedStart: &wire.FailedStart{}}, false},
		"not being started":    {&wire.FunctionRecord{}, false},
	} {
		functions := NewWithoutSpecs()
		add := func(name, dependsOn string, record *wire.FunctionRecord) {
			spec, _ := function.Parse(name, map[string]string{function.AnnotationDependsOn: dependsOn})
			record.Name = name
			record.Specification = function.Encode(spec)
			record.Version = &wire.Version{Epoch: 1, Seq: uint64(len(functions.All()) + 1)}
			functions.Apply(record)
		}
		add("web", "api,unknown", &wire.FunctionRecord{ReasonCode: string(function.CodeDependencies)})
		add("api", "db,web", &wire.FunctionRecord{ReasonCode: string(function.CodeDependencies)})
		add("db", "", c.db)
		if got := functions.IsStartingOrHeldBack("web"); got != c.want {
			t.Errorf("%s: held back: %t", name, got)
		}
	}
}
