package heap

// HoldFloor lets the program allocate at least 32 MiB between garbage collections, until release is called.
// It is the former name of EnsureHeadroom.
//
// Deprecated: Use EnsureHeadroom.
func HoldFloor() (release func()) {
	return EnsureHeadroom()
}
