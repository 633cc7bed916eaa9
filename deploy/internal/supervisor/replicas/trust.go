package replicas

import (
	"cmp"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
)

// IsUntrusted reports whether a function has SlimFaas/DefaultTrust: Untrusted.
func (f *Fleet) IsUntrusted(name string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	w := f.workloads[name]
	return w != nil && w.fn.IsUntrusted()
}

// edgeURLFor returns the SLIMFAAS_URL of a function's replicas.
func (f *Fleet) edgeURLFor(fn manifest.Function) string {
	if fn.IsUntrusted() {
		return cmp.Or(fn.ProjectURL, f.opts.PublicURL)
	}
	return cmp.Or(fn.ProjectURL, f.opts.URL)
}
