//go:build !linux

package sockowner

import "context"

// NewFinder returns a Finder that calls listGroups before each scan.
func NewFinder(listGroups func(context.Context) ([]int, error)) *Finder {
	return &Finder{find: newScanningFinder(listGroups).find}
}
