package apiclient

// Scope holds the namespaces that a scaler works in.
type Scope struct {
	Own     string   // the namespace that the scaler runs in
	Watched []string // a single empty string means all namespaces
}

// WatchesAll reports whether all namespaces are watched.
func (s Scope) WatchesAll() bool { return s.Watched[0] == "" }

// Single returns the watched namespace if there is exactly one, and otherwise "".
func (s Scope) Single() string {
	if len(s.Watched) == 1 {
		return s.Watched[0]
	}
	return ""
}
