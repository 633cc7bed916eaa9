package replica

import "github.com/slimfaas/slimfaas/shared/function"

// GroupHolder returns the member of an exclusive group that keeps the function, or one of its dependencies, from
// running. It is empty if there is none.
func (f *Function) GroupHolder() string { return f.Record().GetGroupHolder() }

// GroupHolderFor is like GroupHolder, but hides the name of a private function from an external caller.
func (f *Function) GroupHolderFor(isInternalCaller bool) string {
	name := f.GroupHolder()
	if name == "" || isInternalCaller {
		return name
	}
	if holder, ok := f.set.Get(name); ok && holder.Spec().DefaultVisibility == function.Public {
		return name
	}
	return "another function"
}
