package telemetry

import (
	"crypto/x509"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/slimfaas/slimfaas/shared/tlsconf"
)

var (
	certificateLabels    = []string{"use"}
	certificateExpiresAt = prometheus.NewDesc("slimfaas_certificate_expiration_timestamp_seconds",
		"Unix time at which the program's certificate for internal connections (use=internal) or its CA (use=CA) "+
			"expires. Absent without internal TLS.", certificateLabels, nil)
	certificateValidFrom = prometheus.NewDesc("slimfaas_certificate_not_before_timestamp_seconds",
		"Unix time from which that certificate is valid.", certificateLabels, nil)
)

// CertificateCollector exports the validity of the internal certificates that are in use at each scrape.
type CertificateCollector struct {
	Files *tlsconf.Files // nil if internal connections are unencrypted
}

// Describe implements prometheus.Collector.
func (CertificateCollector) Describe(descs chan<- *prometheus.Desc) {
	descs <- certificateExpiresAt
	descs <- certificateValidFrom
}

// Collect implements prometheus.Collector.
func (c CertificateCollector) Collect(metrics chan<- prometheus.Metric) {
	if c.Files == nil {
		return
	}
	leaf, ca := c.Files.Certificates()
	for use, certificate := range map[string]*x509.Certificate{"internal": leaf, "CA": ca} {
		if certificate == nil {
			continue
		}
		metrics <- prometheus.MustNewConstMetric(certificateExpiresAt, prometheus.GaugeValue,
			float64(certificate.NotAfter.Unix()), use)
		metrics <- prometheus.MustNewConstMetric(certificateValidFrom, prometheus.GaugeValue,
			float64(certificate.NotBefore.Unix()), use)
	}
}
