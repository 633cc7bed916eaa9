//go:build !linux && !darwin

package socket

// UnackedBytes returns 0, because this system does not tell how many bytes a peer has yet to acknowledge.
func UnackedBytes(uintptr) int { return 0 }
