package manifest

import (
	"slices"

	"github.com/slimfaas/slimfaas/shared/function"
)

// NeededMembers returns the members of exclusive groups that the named function needs, among functions. It fails
// if two of them are in one group.
func NeededMembers(functions []Function, name string) (map[function.GroupID]string, error) {
	return function.NeededMembers(name, func(name string) (namespace string, spec *function.Specification) {
		if i := slices.IndexFunc(functions, func(f Function) bool { return f.Name == name }); i >= 0 {
			return "", &functions[i].Spec
		}
		return "", nil
	})
}

// checkGroupDependencies adds each function that needs two members of one exclusive group to m.Broken.
func (b *manifestBuilder) checkGroupDependencies(m *Manifest, functions *node) {
	if !slices.ContainsFunc(m.Functions, func(f Function) bool { return f.Spec.Group != nil }) {
		return
	}
	for _, f := range m.Functions {
		if _, err := NeededMembers(m.Functions, f.Name); err != nil {
			m.Broken = append(m.Broken, b.problemAt(functions.get(f.Name), "functions."+f.Name, err.Error()))
		}
	}
}
