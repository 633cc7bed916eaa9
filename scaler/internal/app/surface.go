package app

import "github.com/slimfaas/slimfaas/shared/obs"

// ListSurface lists the scaler's metrics, for the generator of their reference page.
func ListSurface() []string {
	return obs.DescribeMetrics(obs.NewRegistry("scaler"), collector{}, obs.CertificateCollector{})
}
