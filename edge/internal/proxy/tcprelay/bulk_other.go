//go:build !linux

package tcprelay

// copyBulk moves bytes for as long as they keep arriving.
func (r *relay) copyBulk(dst, src *end) error { return r.copyBuffered(dst, src) }
