package heap

// HoldFloor is the former name of EnsureHeadroom.
//
// Deprecated: Use EnsureHeadroom.
func HoldFloor() (release func()) {
	return EnsureHeadroom()
}
