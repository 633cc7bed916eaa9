package app

import (
	"slices"

	"github.com/slimfaas/slimfaas/scaler/internal/triggers"
	"github.com/slimfaas/slimfaas/shared/obs"
	"github.com/slimfaas/slimfaas/shared/procstatus"
	"github.com/slimfaas/slimfaas/shared/surface"
)

// DescribePublicAPI lists the scaler's public API for compatibility checks: its metrics, and the JSON responses that
// edges relay from it. Settings and commands are listed elsewhere.
func DescribePublicAPI() []string {
	return slices.Concat(
		surface.DescribeJSON("json GET /explain/{}", procstatus.Explanation{}),
		surface.DescribeJSON("json PUT /scale/{}", procstatus.Explanation{}),
		surface.DescribeJSON("json GET /explain/{}/{}", procstatus.JobExplanation{}),
		surface.DescribeJSON("json GET /debug/store", triggers.StoreStats{}),
		surface.DescribeJSON("json POST /debug/promql/eval", struct {
			Value float64 `json:"value"`
		}{}),
		obs.DescribeMetrics(obs.NewRegistry("scaler"), collector{}),
	)
}
