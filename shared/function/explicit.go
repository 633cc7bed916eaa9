package function

// IsExplicitlyPrivate reports whether a Private rule covers path, which is given as for NormalizePath. Unlike
// PathVisibility, it ignores the function's default. Such a path is closed to external publishers even if the
// subscription is public.
func (s *Specification) IsExplicitlyPrivate(path string) bool {
	if len(s.PathsStartWithVisibility) == 0 {
		return false
	}
	rulesOnly := Specification{DefaultVisibility: Public, PathsStartWithVisibility: s.PathsStartWithVisibility}
	return rulesOnly.PathVisibility(path) != Public
}
