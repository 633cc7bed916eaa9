package manifest

import (
	"slices"

	"github.com/slimfaas/slimfaas/shared/function"
)

// NeededMember returns the member of an exclusive group that the named function needs, among functions, or "". It
// fails if the function needs two.
func NeededMember(functions []Function, name string) (member string, group function.GroupID, err error) {
	return function.NeededMember(name, func(name string) (namespace string, spec *function.Specification) {
		if i := slices.IndexFunc(functions, func(f Function) bool { return f.Name == name }); i >= 0 {
			return "", &functions[i].Spec
		}
		return "", nil
	})
}

// checkGroupDependencies adds each function that needs two members of exclusive groups to m.Broken.
func (b *manifestBuilder) checkGroupDependencies(m *Manifest, functions *node) {
	if !slices.ContainsFunc(m.Functions, func(f Function) bool { return f.Spec.Group != nil }) {
		return
	}
	for _, f := range m.Functions {
		if _, _, err := NeededMember(m.Functions, f.Name); err != nil {
			m.Broken = append(m.Broken, b.problemAt(functions.get(f.Name), "functions."+f.Name, err.Error()))
		}
	}
}
