package app

import "github.com/slimfaas/slimfaas/shared/telemetry"

// ListSurface lists the scaler's metrics, for the generator of their reference page.
func ListSurface() []string {
	return telemetry.DescribeMetrics(telemetry.NewRegistry("scaler"), collector{}, telemetry.CertificateCollector{})
}
