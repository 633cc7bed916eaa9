package main

import (
	"errors"
	"os"
	"strings"
	"syscall"
	"testing"
)

func TestMissingCapabilities(t *testing.T) {
	for status, want := range map[string]string{
		"CapPrm:\t0\nCapEff:\t00000000a80425fb\nCapBnd:\t0\n": "", // Docker's default

		"CapEff:\t00000000000000c3\n": "FOWNER, KILL",
		"CapEff:\t0000000000000000\n": "CHOWN, DAC_OVERRIDE, FOWNER, KILL, SETGID, SETUID",
		"Name:\tallinone\n":           "",
	} {
		if got := missingCapabilities(status); got != want {
			t.Errorf("%q: got %q, want %q", status, got, want)
		}
	}
}

func TestOnlyUnwritableTempDirGetsTmpfsAdvice(t *testing.T) {
	for cause, wantAdvice := range map[os.PathError]bool{
		{Path: "/tmp/ports", Err: syscall.EROFS}:  true,
		{Path: "/tmp/ports", Err: syscall.EACCES}: true,
		{Path: "/tmp/ports", Err: syscall.ENOSPC}: false,
		{Path: "/data/logs", Err: syscall.EACCES}: false,
	} {
		err := withTempDirAdvice(&cause, 65532, "/tmp")
		if !errors.Is(err, cause.Err) || strings.Contains(err.Error(), "--tmpfs /tmp:uid=65532") != wantAdvice {
			t.Errorf("got %q, want advice: %t", err, wantAdvice)
		}
	}
}
