package replica

import "github.com/slimfaas/slimfaas/shared/wire"

// GetByAlias finds a function by its second name, such as app.wiki for the service app of the Compose project wiki.
func (s *Set) GetByAlias(alias string) (*Function, bool) {
	value, _ := s.aliases.Load(alias)
	f, ok := value.(*Function)
	return f, ok
}

// updateAlias indexes f under the alias of its current record. The caller holds s.mu.
func (s *Set) updateAlias(f *Function, previous, current *wire.FunctionRecord) {
	if previous.GetAlias() != current.GetAlias() {
		s.aliases.CompareAndDelete(previous.GetAlias(), f)
	}
	if current.GetAlias() != "" {
		s.aliases.Store(current.GetAlias(), f)
	}
}

// IsOfOtherProject reports whether f belongs to a Compose project other than the given one. It is false if either is
// unknown.
func (f *Function) IsOfOtherProject(project string) bool {
	own := f.Record().GetProject()
	return project != "" && own != "" && own != project
}
