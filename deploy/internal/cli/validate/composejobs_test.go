package validate

import (
	"fmt"
	"strings"
	"testing"
)

func TestJobWithoutRestartIsStillRetried(t *testing.T) {
	for service, want := range map[string]bool{
		`restart: "no", labels: [SlimFaas/Job=true]`:                          true,
		`restart: "no", labels: [SlimFaas/Job=true, SlimFaas/BackoffLimit=0]`: false,
		`restart: "no", labels: [SlimFaas/Function=true]`:                     false,
		`labels: [SlimFaas/Job=true]`:                                         false,
	} {
		report, err := CheckFile(t.Context(), []byte("services: {report: {image: x, "+service+"}}"), Source{Path: "-"})
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(report.Findings); strings.Contains(got, "BackoffLimit") != want {
			t.Errorf("%s: %s", service, got)
		}
	}
}
