//go:build !linux

package upstream

import "errors"

// setResetAfterFIN always fails, because only Linux can delay a reset until the FIN is acknowledged.
func setResetAfterFIN(int) error { return errors.ErrUnsupported }
