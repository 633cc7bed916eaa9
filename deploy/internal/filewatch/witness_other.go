//go:build !linux

package filewatch

import "time"

// witness: this system does not say what a process writes. What is left is to see the same change after each start.
type witness struct{}

func newWitness(Options) witness { return witness{} }

func (*witness) look(time.Time) {}

func (*witness) sawLog(string) {}

func (*witness) of(string, time.Time, bool) evidence { return evidence{} }
