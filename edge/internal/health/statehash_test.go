package health

import (
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestStateMismatchNamesTheNode(t *testing.T) {
	t.Parallel()
	type hashes = map[uint64]uint64
	status := func(h hashes) *wire.ProcessStatus { return &wire.ProcessStatus{StateHashes: h} }
	good := status(hashes{7: 70, 8: 80})
	for name, c := range map[string]struct {
		second, third *wire.ProcessStatus
		want          string
	}{
		"equal":                {good, good, ""},
		"at other entries":     {status(hashes{8: 80, 9: 90}), status(hashes{3: 30}), ""},
		"silent":               {nil, status(nil), ""},
		"other version":        {good, &wire.ProcessStatus{Version: "v2", StateHashes: hashes{8: 1}}, ""},
		"one differs":          {good, status(hashes{8: 1}), "on q2 differs"},
		"one differs and lags": {status(hashes{6: 1, 7: 2}), good, "on q1 differs"},
		"no majority":          {nil, status(hashes{8: 1}), "between q0 and q2"},
		"all differ":           {status(hashes{8: 2}), status(hashes{8: 1}), "between q0, q1 and q2"},
	} {
		issues := checkQueue(&Installation{Processes: []Process{
			{Program: QueueNode, Name: "q0", Status: good},
			{Program: QueueNode, Name: "q1", Status: c.second},
			{Program: QueueNode, Name: "q2", Status: c.third},
		}}, time.Time{}).Issues
		if (len(issues) > 0) != (c.want != "") {
			t.Errorf("%s: got %+v, want %q", name, issues, c.want)
		}
		for _, issue := range issues {
			advisesRejoin := strings.Contains(issue.Remedy, "rejoin")
			if !strings.Contains(issue.Text, c.want) || advisesRejoin != strings.HasPrefix(c.want, "on ") {
				t.Errorf("%s: got %+v, want %q", name, issue, c.want)
			}
		}
	}
}
