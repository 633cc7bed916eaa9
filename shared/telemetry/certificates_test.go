package telemetry_test

import (
	"log/slog"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/slimfaas/slimfaas/shared/telemetry"
	"github.com/slimfaas/slimfaas/shared/tlsconf"
)

func TestCertificateGaugeFollowsARenewal(t *testing.T) {
	ca, err := tlsconf.NewAuthority(1000 * time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	var files *tlsconf.Files
	for _, validity := range []time.Duration{time.Hour, 100 * time.Hour} {
		notAfter := time.Now().Add(validity)
		if err := ca.Write(dir, ca.PEM(), notAfter, "edge"); err != nil {
			t.Fatal(err)
		}
		if files == nil {
			files, err = tlsconf.Open(dir, slog.New(slog.DiscardHandler), "edge")
		} else {
			_, err = files.Reload()
		}
		if err != nil {
			t.Fatal(err)
		}
		registry := prometheus.NewRegistry()
		registry.MustRegister(telemetry.CertificateCollector{Files: files})
		families, err := registry.Gather()
		if err != nil {
			t.Fatal(err)
		}
		expiries := families[0].GetMetric() // sorted by name and label
		for i, want := range []time.Time{ca.NotAfter(), notAfter} {
			if got := int64(expiries[i].GetGauge().GetValue()); got != want.Unix() {
				t.Errorf("expiry with %v = %d, want %d", expiries[i].GetLabel(), got, want.Unix())
			}
		}
	}
}
