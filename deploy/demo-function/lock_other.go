//go:build !unix

package main

import "errors"

func lockUntilExit(string) error { return errors.New("LOCK_FILE is not supported on this system") }
