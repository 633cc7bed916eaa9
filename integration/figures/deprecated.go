package figures

import "io"

// Better is the former name of Direction.
//
// Deprecated: Use Direction.
type Better = Direction

// Larger is the former name of LargerIsBetter.
//
// Deprecated: Use LargerIsBetter.
const Larger = LargerIsBetter

// Smaller is the former name of SmallerIsBetter.
//
// Deprecated: Use SmallerIsBetter.
const Smaller = SmallerIsBetter

// Line is the former name of Print.
//
// Deprecated: Use Print.
func Line(w io.Writer, name, peerName string, ours, peer, ratio float64, threshold string, passed bool) {
	Print(w, name, peerName, ours, peer, ratio, threshold, passed)
}

// AgainstBase is the former name of PrintAgainstBase.
//
// Deprecated: Use PrintAgainstBase.
func AgainstBase(w io.Writer, name string, direction Better, ours, base []float64) {
	PrintAgainstBase(w, name, direction, ours, base)
}
