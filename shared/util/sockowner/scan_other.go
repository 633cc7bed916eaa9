//go:build !linux

package sockowner

var scan = scanWithLsof
