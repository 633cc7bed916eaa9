package replicas

import "github.com/slimfaas/slimfaas/shared/function"

// IsUntrusted reports whether a function has SlimFaas/DefaultTrust: Untrusted.
func (f *Fleet) IsUntrusted(name string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	w := f.workloads[name]
	return w != nil && w.fn.Spec.DefaultTrust != function.Trusted
}
