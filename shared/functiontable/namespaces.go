package functiontable

import "github.com/slimfaas/slimfaas/shared/environment"

// NamespaceRules returns the table's rules for short names.
func (t *Table) NamespaceRules() environment.Rules {
	if e, ok := t.Get(environment.RulesRecord); ok {
		return environment.RulesOf(e.Record)
	}
	return environment.Rules{}
}
