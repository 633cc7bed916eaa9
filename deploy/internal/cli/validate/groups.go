package validate

import "github.com/slimfaas/slimfaas/shared/function"

// declaration is one set of function annotations in a file.
type declaration struct {
	line int
	name string
	spec *function.Specification
}

// checkGroupDependencies reports the functions that need two members of exclusive groups. It skips names that
// the file declares more than once, because those may be in different namespaces.
func (r *Report) checkGroupDependencies() {
	specs := map[string]*function.Specification{}
	for _, d := range r.declarations {
		if _, isRepeated := specs[d.name]; isRepeated {
			specs[d.name] = nil
		} else {
			specs[d.name] = d.spec
		}
	}
	lookup := func(name string) (string, *function.Specification) { return "", specs[name] }
	for _, d := range r.declarations {
		if _, _, err := function.NeededMember(d.name, lookup); err != nil {
			r.Findings = append(r.Findings, Finding{Line: d.line, Name: d.name, IsError: true, Text: err.Error()})
		}
	}
}
