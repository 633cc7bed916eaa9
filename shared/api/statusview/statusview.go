// Package statusview defines the status that the programs report to operators: the JSON responses that the scaler,
// the edge and the command line share, and the common part of a wire.ProcessStatus.
//
// Programs of different releases exchange these responses, so fields are only ever added. A program that passes a
// response on sends the text that it received, or changes it with Edit.
package statusview

import (
	"crypto/x509"
	"time"

	"github.com/slimfaas/slimfaas/shared/telemetry"
	"github.com/slimfaas/slimfaas/shared/tlsconf"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// New returns the name, version, clock and certificates of this process. internal holds the certificates for
// connections between the programs, and public that of an edge's public port. Either may be nil.
func New(name string, internal *tlsconf.Files, public *tlsconf.PublicCertificate) *wire.ProcessStatus {
	status := &wire.ProcessStatus{Name: name, Version: telemetry.Version, NowUnixMs: time.Now().UnixMilli()}
	addCertificate := func(use string, certificate *x509.Certificate) {
		status.Certificates = append(status.Certificates, &wire.CertificateStatus{
			Use:             use,
			NotBeforeUnixMs: certificate.NotBefore.UnixMilli(),
			NotAfterUnixMs:  certificate.NotAfter.UnixMilli(),
		})
	}
	if internal != nil {
		leaf, ca := internal.Certificates()
		addCertificate("internal", leaf)
		if ca != nil {
			addCertificate("CA", ca)
		}
	}
	if public != nil {
		addCertificate("public", public.Leaf())
	}
	return status
}
