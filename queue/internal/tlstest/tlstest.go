// Package tlstest creates certificates for the queue's tests.
package tlstest

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/tlsconf"
)

// NewAuthority returns a CA that is valid for an hour.
func NewAuthority(t testing.TB) *tlsconf.Authority {
	t.Helper()
	ca, err := tlsconf.NewAuthority(time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	return ca
}
